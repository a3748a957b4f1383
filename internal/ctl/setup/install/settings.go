package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/ctl/setup/document"
	"github.com/pgregent/regent/internal/ctl/setup/render"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// trySettings asks this host's PostgreSQL, pgBackRest and systemd about each value from cluster.yml, and looks for the files
// that the values name.
func (j *join) trySettings(ctx context.Context) error {
	var errs []error
	for i, v := range j.Settings().All() {
		if i < len(j.Lines) {
			v.Line = j.Lines[i]
		}
		if why := j.Cluster.WhyIdle(j.Host(), v); why != "" { // an earlier release has made the bundle
			errs = append(errs, v.Refused(why))
			continue
		}
		refusal := j.trySetting(ctx, v)
		if refusal == nil {
			refusal = j.checkPaths(ctx, v)
		}
		if refusal != nil {
			said := strings.ReplaceAll(refusal.Error(), v.Text, document.Hide(v.Key(), v.Text))
			errs = append(errs, v.Refused("is refused on this host: "+said))
		}
	}
	return errors.Join(errs...)
}

func (j *join) trySetting(ctx context.Context, v spec.Value) (err error) {
	switch {
	case v.Section == spec.Watchdog:
		return j.tryWatchdog(ctx, v)
	case v.Section == spec.Parameters && j.exceedsMemory(v):
		return fmt.Errorf("it has only %d MB of memory, so PostgreSQL would not start again", j.facts.MemoryMB)
	case v.Section == spec.Parameters:
		_, err = run(ctx, j.host.postgres, filepath.Join(j.facts.BinDir, "postgres"), "-C", "port", "-D", "/",
			"-c", "config_file=/dev/null", "-c", v.Name+"="+v.Text)
	case v.Section == spec.PgBackRest:
		return j.tryOption(ctx, v)
	case v.Section == spec.Timer && v.Name == "OnCalendar":
		var said string
		if said, err = run(ctx, nil, "systemd-analyze", "calendar", "--", v.Text); strings.Contains(said, "Next elapse: never") {
			return errors.New("that time never comes, so it would start no backup")
		}
	case v.Section == spec.Timer:
		_, err = run(ctx, nil, "systemd-analyze", "timespan", "--", v.Text)
	}
	return err
}

// exceedsMemory is for shared_buffers, which PostgreSQL allocates at its start. A bare number counts pages of 8 kB.
func (j *join) exceedsMemory(v spec.Value) bool {
	size, _ := pgconf.ParseBytes(v.Text) // PostgreSQL is asked about anything else
	if _, unit, _ := pgconf.CutSize(v.Text); unit == 0 {
		size = min(size, 1<<40) * 8192
	}
	return strings.EqualFold(v.Name, "shared_buffers") && size>>20 >= int64(j.facts.MemoryMB)
}

// tryWatchdog doesn't open the device, because that would start it. In the mode automatic, a host may lack the usual device.
func (j *join) tryWatchdog(ctx context.Context, v spec.Value) error {
	const usual = "/dev/watchdog"
	all := j.Settings().Watchdog
	device, mode := cmp.Or(all.Get("device"), usual), strings.ToLower(all.Get("mode"))
	result := "this member could not lead"
	switch {
	case v.Name == "mode" && strings.HasPrefix(mode, "require"):
	case v.Name == "device" && device != usual && (mode == "" || strings.HasPrefix(mode, "auto")):
		result = "this member would have no watchdog"
	default:
		return nil
	}
	if !j.may(ctx, "w", device) {
		return fmt.Errorf("the user postgres cannot write to %s, so %s", device, result)
	}
	return nil
}

// tryOption shows pgBackRest all options, because one may depend on another.
func (j *join) tryOption(ctx context.Context, v spec.Value) error {
	text := string(rendered(j.Bundle, j.facts, render.PgBackRestFile(j.Cluster.Name)))
	return checkOption(v.Name, text, func(text string, words ...string) (string, error) {
		t, file := tree{root: trialDir, postgres: j.host.postgres}, "/options/trial.conf"
		if err := errors.Join(os.MkdirAll(trialDir, 0o700), os.Chmod(trialDir, 0o755)); err != nil {
			return "", err
		}
		if err := t.write(render.File{Path: file, Text: []byte(text), Access: render.PostgresGroup}); err != nil {
			return "", err
		}
		return j.askHelp(ctx, filepath.Dir(t.path(file)), words...)
	})
}

// askHelp runs the command help, which checks the options of another command without running it. The result has the warnings
// too, which some versions print to stderr. A refusal is a result as well.
func (j *join) askHelp(ctx context.Context, dir string, words ...string) (string, error) {
	said, err := run(ctx, j.host.postgres, "sh", slices.Concat([]string{"-c", `exec pgbackrest "$@" 2>&1`, "sh",
		"--stanza=" + j.Cluster.Stanza(), "--config-include-path=" + dir, "help"}, words)...)
	if strings.Contains(said, "ERROR: ") {
		return said, nil
	}
	return said, err
}

var (
	// isSet is how the help for an option shows that the command would get a value for it.
	isSet      = regexp.MustCompile(`(?m)^current:`)
	repoPrefix = regexp.MustCompile(`^repo\d+-`)
)

// checkOption refuses an option of a file that has no effect on any of the commands that a member runs. pgBackRest warns of an
// unknown one. It silently ignores one that is for another command, or that needs another option.
func checkOption(name, file string, help func(file string, words ...string) (string, error)) error {
	commands := []string{"backup", "archive-push", "archive-get", "restore"}
	complaint, readable := regexp.MustCompile(`(WARN|ERROR): .*'`+regexp.QuoteMeta(name)+`'.*`), true
	for _, command := range commands {
		said, err := help(file, command, "repo1-path")
		if err != nil {
			return err
		}
		if found := complaint.FindString(said); found != "" {
			return errors.New(found + suggestOption(name, file, commands, help))
		}
		readable = readable && isSet.MatchString(said)
	}
	if !readable || name == "compress" { // another option is wrong; pgBackRest turns compress into compress-type
		return nil
	}
	if repo := repoPrefix.FindString(name); repo != "" && repo != "repo1-" {
		if !regexp.MustCompile(`(?m)^` + repo + `(path|type|host)=`).MatchString(file) {
			return fmt.Errorf("there is no such repository: set %spath, or write repo1-", repo)
		}
		// Some versions show only the values of the first repository.
		file = strings.NewReplacer("\n"+repo, "\nrepo1-", "\nrepo1-", "\n"+repo).Replace(file)
		name = "repo1-" + strings.TrimPrefix(name, repo)
	}
	for _, command := range commands {
		if said, err := help(file, command, name); err != nil || isSet.MatchString(said) {
			return err
		}
	}
	return errors.New("it has no effect on backups, restores or the archive. It is for another command of pgBackRest or " +
		"another type of repository, or it needs another option to be set")
}

// suggestOption returns a hint for a misspelt option, or "".
func suggestOption(name, file string, commands []string, help func(string, ...string) (string, error)) string {
	var names []string
	for _, command := range commands {
		said, _ := help(file, command) // it costs only the hint
		for _, found := range regexp.MustCompile(`(?m)^  --(\S+)`).FindAllStringSubmatch(said, -1) {
			names = append(names, strings.Replace(found[1], "repo-", cmp.Or(repoPrefix.FindString(name), "repo1-"), 1))
		}
	}
	if near := config.Closest(name, names); near != "" && near != name {
		return " — did you mean `" + near + "`?"
	}
	return ""
}
