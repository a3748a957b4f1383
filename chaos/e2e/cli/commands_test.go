package cli

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// One cluster serves all these commands; go test -v prints the transcript.
func TestAnOperatorsSession(t *testing.T) {
	l := prepare(t, sandbox.Options{TTL: 30 * time.Second, LoopWait: time.Second, RetryTimeout: 5 * time.Second})
	for _, n := range l.Nodes() {
		text, err := os.ReadFile(n.ConfigFile())
		l.Must(err)
		const line = "        shared_buffers:"
		l.Must(os.WriteFile(n.ConfigFile(),
			[]byte(strings.Replace(string(text), line, "        archive_mode: 'on'\n        archive_command: /bin/true\n"+line, 1)), 0o600))
	}
	l.powerOn()
	l.comesToSay("streaming…streaming", "list")
	l.queries()
	if testset.Extra(t, "completion") { // the gate installs only bash
		l.completes()
	}
	l.prompts()
	l.diagnoses()
	l.removesAMember()
	l.removesALivingCluster()
}

// shows reports whether the output has these words, in which … stands for anything.
func shows(out, want string) bool {
	return regexp.MustCompile("(?s)" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")).MatchString(out)
}

// says runs a command, which must exit with that code and print want.
func (l *live) says(code int, want string, args ...string) string {
	l.T.Helper()
	out, err := l.typed(l.Leader, "", args...)
	got := 0
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		got, err = exit.ExitCode(), nil
	}
	l.T.Logf("$ regent %s\n%s[exit %d]", strings.Join(args, " "), out, got)
	if err != nil || got != code || !shows(out, want) {
		l.T.Fatalf("want exit %d and %q (%v)", code, want, err)
	}
	return out
}

// comesToSay repeats a command until it prints want.
func (l *live) comesToSay(want string, args ...string) {
	l.T.Helper()
	out := ""
	defer func() { l.T.Logf("$ regent %s\n%s", strings.Join(args, " "), out) }()
	l.Await(want, func() bool {
		out, _ = l.typed(l.Leader, "", args...) // only the output matters
		return shows(out, want)
	})
}

func (l *live) queries() {
	l.says(0, "INSERT 0 2\n", "query", "-c", "CREATE TABLE t (id int, name text); INSERT INTO t VALUES (1, 'é'), (2, NULL)")
	l.says(1, "SQLSTATE: 22012…division by zero", "query", "-c", "DELETE FROM t; SELECT 1/0")
	l.says(1, "rolled back", "query", "-c", "BEGIN; DELETE FROM t")
	l.says(1, "use psql", "query", "-c", "COPY t FROM STDIN")
	l.says(0, "1,é\n2,\n", "query", "-c", "COPY t TO STDOUT CSV")
	l.says(0, "id\tname\n1\té\n2\tNone\n", "query", "-c", "TABLE t")
	l.says(0, `[{"r": true, "n": 1.10}]`, "query", "-r", "replica", "--format", "json", "-c", "SELECT pg_is_in_recovery() r, 1.10 n")
	l.says(1, `"nowhere" does not exist`, "query", "-d", "nowhere", "-c", "SELECT")
	l.answering(l.Leader, "-- two\r\nSELECT count(*) FROM t;\r\n", "count\n2\n", "query", "-f", "-")
	l.says(1, "n9 is not a member", "version", "demo", "n9")
	l.says(1, "Error:", "list", "other")
}

func (l *live) diagnoses() {
	p := l.Leader.Name()
	l.comesToSay("leads, and all others follow…3 of its 3 voters", "doctor")
	// The skipped checks depend on the host, or warn in every sandbox.
	l.says(0, "OK: cluster demo, seen from "+p, "doctor", "--skip", "configuration,disks,store,layout")
	l.says(0, "changed", "edit-config", "--force", "-q", "-p", "archive_command=exit 1", "-p", "max_wal_size=32MB", "-p",
		"full_page_writes=off", "-s", "regent.fencing=off")
	l.says(0, "forgotten", "query", "-c", "SELECT pg_create_physical_replication_slot('forgotten', true)")
	for range 3 {
		l.regent("", "query", "-c", "INSERT INTO t VALUES (3); SELECT pg_switch_wal()")
	}
	l.comesToSay("Archiving fails on "+p+"…Fencing is off…full_page_writes is off…"+
		"Nobody reads the slot forgotten…you don't survive the loss of 127.0.0.1 (n1, n2, n3)", "doctor")
	var report struct {
		Status   string
		Findings []map[string]string
	}
	l.Must(json.Unmarshal([]byte(l.says(2, "", "doctor", "-f", "json")), &report))
	if report.Status != "critical" || len(report.Findings[0]) != 4 {
		l.T.Errorf("%+v", report)
	}
	l.says(0, "changed", "edit-config", "--force", "-q", "-p", "archive_command=/bin/true", "-s", "regent.fencing=null", "-s",
		"synchronous_mode=on")
}

func (l *live) removesAMember() {
	gone, other := l.Standbys()[0], l.Standbys()[1]
	name := gone.Name()
	slots := "SELECT count(*) AS n FROM pg_replication_slots WHERE slot_name = '" + name + "'"
	l.says(1, "can be reached", "remove", "--member", name, "--force")
	l.says(1, "forgotten is not a member", "remove", "--member", "forgotten", "--force")
	l.comesToSay("n\n1\n", "query", "-m", other.Name(), "-c", slots)
	gone.PowerOff()
	l.Must(gone.KillNode())
	l.comesToSay(name+" is missing…2 of its 3 voters", "doctor")
	l.comesToSay("n\n0\n", "query", "-c", slots+" AND active")
	l.says(0, "no place in the store…is dropped…is dropped…Success", "remove", "--member", name, "--force")
	for _, n := range []*sandbox.Node{l.Leader, other} {
		l.says(0, "n\n0\n", "query", "-m", n.Name(), "-c", slots)
	}
	l.says(0, "2 of 2 voters", "raft", "member", "list")
	l.says(1, "nothing is left", "remove", "--member", name, "--force")
	l.comesToSay("removal of member "+name, "journal", "show", "-n", "20")
}

// Running agents write their keys again, and the primary is not affected.
func (l *live) removesALivingCluster() {
	l.comesToSay("Sync Standby", "list")
	before, _ := l.Leader.PostmasterPID()
	settings := l.regent("synchronous_mode", "show-config")
	l.T.Log(l.answering(l.Leader, "demo\nYes I am aware\n"+l.Leader.Name()+"\n", "write the cluster back", "remove", "demo"))
	l.comesToSay(settings, "show-config")
	l.comesToSay("Sync Standby", "list")
	l.says(0, "INSERT 0 1", "query", "-c", "INSERT INTO t VALUES (4)")
	if after, _ := l.Leader.PostmasterPID(); after != before {
		l.T.Errorf("the primary's postmaster was %d and is %d", before, after)
	}
}
