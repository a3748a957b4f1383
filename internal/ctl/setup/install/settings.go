package install

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/ctl/setup/document"
	"github.com/pgregent/regent/internal/ctl/setup/render"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// trySettings asks this host's PostgreSQL, pgBackRest and systemd about each value from cluster.yml.
func (j *join) trySettings(ctx context.Context) (err error) {
	preloads := []string{"shared_preload_libraries", "session_preload_libraries"}
	for i, v := range j.Settings().All() {
		if i < len(j.Lines) {
			v.Line = j.Lines[i]
		}
		var refusal error
		switch {
		case v.Section == spec.Parameters && slices.Contains(preloads, strings.ToLower(v.Name)):
			if missing, _ := j.missingLibraries(v.Text); len(missing) > 0 {
				refusal = fmt.Errorf("install %s first", strings.Join(missing, ", "))
			}
		case v.Key() == spec.Watchdog+".mode" && strings.HasPrefix(strings.ToLower(v.Text), "require"):
			refusal = j.tryWatchdog(ctx)
		case v.Section == spec.Parameters:
			_, refusal = run(ctx, j.host.postgres, filepath.Join(j.facts.BinDir, "postgres"), "-C", "port", "-D", "/",
				"-c", "config_file=/dev/null", "-c", v.Name+"="+v.Text)
		case v.Section == spec.PgBackRest:
			refusal = j.tryOption(ctx, v)
		case v.Section == spec.Timer && v.Name == "OnCalendar":
			_, refusal = run(ctx, nil, "systemd-analyze", "calendar", "--", v.Text)
		case v.Section == spec.Timer:
			_, refusal = run(ctx, nil, "systemd-analyze", "timespan", "--", v.Text)
		}
		if refusal != nil {
			said := strings.ReplaceAll(refusal.Error(), v.Text, document.Hide(v.Key(), v.Text))
			err = errors.Join(err, v.Refused("is refused on this host: "+said))
		}
	}
	return err
}

// missingLibraries looks where PostgreSQL has its own libraries. known is false if it can't tell.
func (j *join) missingLibraries(list string) (missing []string, known bool) {
	for _, dir := range []string{"../lib", "../lib/postgresql", "../lib64/pgsql"} {
		has := func(name string) bool {
			return strings.Contains(name, "/") || exists(filepath.Join(j.facts.BinDir, dir, strings.TrimSuffix(name, ".so")+".so"))
		}
		if has("plpgsql") && !j.Settings().PostgreSQL.Parameters.Has("dynamic_library_path") {
			return slices.DeleteFunc(pgconf.LibraryList(list), func(name string) bool { return name == "" || has(name) }), true
		}
	}
	return nil, false
}

// tryWatchdog doesn't open the device, because that would start it.
func (j *join) tryWatchdog(ctx context.Context) error {
	device := "/dev/watchdog"
	for _, v := range j.Settings().Watchdog {
		if v.Name == "device" {
			device = v.Text
		}
	}
	if _, err := run(ctx, j.host.postgres, "test", "-w", device); err != nil {
		return fmt.Errorf("the user postgres cannot write to %s, so this member could not lead", device)
	}
	return nil
}

// tryOption uses the command help, which checks the options of another command without running it. It gets all options,
// because one may depend on another. pgBackRest only warns of one that it ignores.
func (j *join) tryOption(ctx context.Context, v spec.Value) error {
	t, err := j.stage(j.facts)
	if err != nil {
		return err
	}
	complaint := regexp.MustCompile(`(WARN|ERROR): .*'` + regexp.QuoteMeta(v.Name) + `'.*`)
	for _, command := range []string{"backup", "restore", "archive-push", "archive-get"} {
		said, err := j.pgbackrest(ctx, "--config-include-path="+t.path(render.PgBackRestDir), "help", command, "io-timeout")
		if found := complaint.FindString(fmt.Sprintln(said, err)); found != "" {
			return errors.New(found)
		}
	}
	return nil
}

// checkRetention keeps a new host with the default from deleting backups that the others were edited to keep.
func (j *join) checkRetention() error {
	const option, byDefault = "repo1-retention-full", 7
	if j.before != nil || j.repository.full <= byDefault || j.Settings().PgBackRest.Has(option) {
		return nil
	}
	return fmt.Errorf("%s has %d full backups, and this host's first backup would delete all but %d. "+
		"Add the number to keep to cluster.yml, and run `regent init` again:\n\npgbackrest:\n  %s: NUMBER",
		j.Cluster.Backups.To, j.repository.full, byDefault, option)
}
