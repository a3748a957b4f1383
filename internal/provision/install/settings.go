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
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// trySettings asks this host's PostgreSQL, pgBackRest and systemd about each value from cluster.yml, and looks for the files
// that the values name.
func (j *join) trySettings(ctx context.Context) error {
	var errs []error
	for _, v := range j.values() {
		if why := j.Cluster.WhyIdle(j.Host(), v); why != "" { // an earlier release has made the bundle
			errs = append(errs, v.Refused(why))
			continue
		}
		refusal := j.trySetting(ctx, v)
		if refusal == nil {
			refusal = j.checkPaths(ctx, v)
		}
		if refusal != nil {
			said := strings.ReplaceAll(refusal.Error(), v.Text, plan.Hide(v.Key(), v.Text))
			errs = append(errs, v.Refused("is refused on this host: "+said))
		}
	}
	return errors.Join(errs...)
}

// values are the host's settings, with their lines in cluster.yml.
func (j *join) values() []plan.Value {
	all := j.Settings().All()
	for i := range min(len(all), len(j.Lines)) {
		all[i].Line = j.Lines[i]
	}
	return all
}

// Only a server can check a rule's options. So this asks one in single-user mode, on a data directory that it then deletes.
// Its arguments are the binaries' directory, the rules' file, and options for the server.
const rulesTrial = `bin=$1 rules=$2; shift 2; data=$(mktemp -d); trap 'rm -rf "$data"' EXIT
"$bin/initdb" --no-sync --no-locale --auth=reject --wal-segsize=1 "$data" >/dev/null
echo 'SELECT line_number AS refused FROM pg_hba_file_rules WHERE type IS NULL' |
	"$bin/postgres" --single -D "$data" -c exit_on_error=on -c hba_file="$rules" "$@" postgres`

var (
	refusedLine = regexp.MustCompile(`refused = "(\d+)"`)
	// includedNames matches a rule's @file, which checkPaths looks for.
	includedNames = regexp.MustCompile(`([\s,])@[^\s,]+`)
)

// tryRules refuses a new rule with which PostgreSQL would not start. It leaves out the reason, which may quote a secret.
func (j *join) tryRules(ctx context.Context, dir string) error {
	installed, _ := nolink.Read(filepath.Join(j.facts.DataDir, "pg_hba.conf")) // a new member has none
	rules := slices.DeleteFunc(j.values(), func(v plan.Value) bool {
		return v.Section != plan.HBA || slices.Contains(strings.Split(string(installed), "\n"), strings.TrimSpace(v.Text))
	})
	if len(rules) == 0 {
		return nil
	}
	var text []byte
	for _, v := range rules {
		text = fmt.Appendln(text, includedNames.ReplaceAllString(strings.TrimSpace(v.Text), "${1}all"))
	}
	file, err := j.writeTrial(dir, "/pg_hba.conf", text)
	if err != nil {
		return err
	}
	args := []string{"-ec", rulesTrial, "sh", j.facts.BinDir, file}
	if validators := j.Settings().PostgreSQL.Parameters.Get("oauth_validator_libraries"); validators != "" {
		args = append(args, "-c", "oauth_validator_libraries="+validators)
	}
	said, err := run(ctx, j.host.postgres, "sh", args...)
	if err != nil {
		return fmt.Errorf("try the rules of pg_hba: %w", err)
	}
	for _, found := range refusedLine.FindAllStringSubmatch(said, -1) {
		line, _ := strconv.Atoi(found[1]) // it has only digits
		err = errors.Join(err, rules[min(line, len(rules))-1].Refused("has a rule whose method or options PostgreSQL refuses"))
	}
	return err
}

// writeTrial returns the path of a file below dir that the user postgres can read.
func (j *join) writeTrial(dir, name string, text []byte) (string, error) {
	t := tree{root: dir, postgres: j.host.postgres}
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chmod(dir, 0o755)); err != nil {
		return "", err
	}
	return t.path(name), t.write(plan.File{Path: name, Text: text, Access: plan.PostgresGroup})
}

func (j *join) trySetting(ctx context.Context, v plan.Value) (err error) {
	switch {
	case v.Section == plan.Watchdog:
		return j.tryWatchdog(ctx, v)
	case v.Section == plan.Parameters && j.exceedsMemory(v):
		return fmt.Errorf("it has only %d MB of memory, so PostgreSQL would not start again", j.facts.MemoryMB)
	case v.Section == plan.Parameters:
		_, err = run(ctx, j.host.postgres, filepath.Join(j.facts.BinDir, "postgres"), "-C", "port", "-D", "/",
			"-c", "config_file=/dev/null", "-c", v.Name+"="+v.Text)
	case v.Section == plan.PgBackRest:
		return j.tryOption(ctx, v)
	case v.Section == plan.Timer && v.Name == "OnCalendar":
		var said string
		if said, err = run(ctx, nil, "systemd-analyze", "calendar", "--", v.Text); strings.Contains(said, "Next elapse: never") {
			return errors.New("that time never comes, so it would start no backup")
		}
	case v.Section == plan.Timer:
		_, err = run(ctx, nil, "systemd-analyze", "timespan", "--", v.Text)
	}
	return err
}

// exceedsMemory is for shared_buffers, which PostgreSQL allocates at its start. A bare number counts pages of 8 kB.
func (j *join) exceedsMemory(v plan.Value) bool {
	size, _ := pgconf.ParseBytes(v.Text) // PostgreSQL is asked about anything else
	if _, unit, _ := pgconf.CutSize(v.Text); unit == 0 {
		size = min(size, 1<<40) * 8192
	}
	return strings.EqualFold(v.Name, "shared_buffers") && size>>20 >= int64(j.facts.MemoryMB)
}

// tryWatchdog doesn't open the device, because that would start it. In the mode automatic, a host may lack the usual device.
func (j *join) tryWatchdog(ctx context.Context, v plan.Value) error {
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
func (j *join) tryOption(ctx context.Context, v plan.Value) error {
	text := string(rendered(j.Bundle, j.facts, plan.PgBackRestFile(j.Cluster.Name)))
	return checkOption(v.Name, text, func(text string, words ...string) (string, error) {
		file, err := j.writeTrial(trialDir, "/options/trial.conf", []byte(text))
		if err != nil {
			return "", err
		}
		return j.askHelp(ctx, filepath.Dir(file), words...)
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
