package interop

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// twins runs Debian's patronictl, and Regent under that name, with the same file.
type twins struct {
	*Cluster
	t            *testing.T
	ctx          context.Context
	theirs, ours string
	env          []string
}

func newTwins(t *testing.T, store string, members ...sandbox.Program) twins {
	t.Helper()
	if testing.Short() {
		t.Skip("real stores are left out of -short")
	}
	c, ctx := newStory(t, store, members)
	w := twins{Cluster: c, t: t, ctx: ctx, theirs: patroni(t, "patronictl"), ours: filepath.Join(t.TempDir(), "patronictl")}
	w.must(os.Symlink(pgtest.Binary(t, "regent"), w.ours))
	text, err := os.ReadFile(c.Nodes()[0].ConfigFile())
	w.must(err)
	w.must(os.WriteFile(w.ours+".yml", append(text, "  compat: 3.0.4\n"...), 0o600))
	dsn, err := url.Parse(c.Nodes()[0].DSN())
	w.must(err)
	password, _ := dsn.User.Password()
	w.env = append(os.Environ(), "LC_ALL=C.UTF-8", "PGUSER=postgres", "PGPASSWORD="+password, "PATRONICTL_CONFIG_FILE="+w.ours+".yml")
	return w
}

// run returns stdout and the exit code. What follows " < " are the answers, separated by commas.
func (w twins) run(program, line string) string {
	line, answers, _ := strings.Cut(line, " < ")
	args, err := shellquote.Split(line)
	w.must(err)
	cmd := exec.CommandContext(w.ctx, program, args...)
	cmd.Env, cmd.Stdin = w.env, strings.NewReader(strings.ReplaceAll(answers, ",", "\n"))
	out, err := cmd.Output()
	if cmd.ProcessState == nil {
		w.must(err)
	}
	out = regexp.MustCompile(`^[0-9: -]{19}\t`).ReplaceAll(out, []byte("NOW\t")) // of a query that failed
	return fmt.Sprintf("%s[exit %d]", out, cmd.ProcessState.ExitCode())
}

// same compares the two outputs byte for byte. It retries, because a running cluster may change between two calls.
func (w twins) same(code int, lines ...string) {
	w.t.Helper()
	for _, line := range lines {
		var theirs, ours string
		for range 5 {
			if theirs, ours = w.run(w.theirs, line), w.run(w.ours, line); alike(theirs, ours) {
				break
			}
		}
		if !alike(theirs, ours) || !strings.HasSuffix(ours, fmt.Sprintf("[exit %d]", code)) {
			w.t.Errorf("%s\nPatroni:\n%s\nRegent:\n%s", line, theirs, ours)
		}
	}
}

// alike allows for the one difference that docs/from-patroni.md names: 3.0.2 knows no state streaming, which widens its column.
func alike(theirs, ours string) bool {
	if !strings.Contains(ours, "streaming") {
		return theirs == ours
	}
	narrow := strings.NewReplacer("streaming", "running", "running   |", "running |", "State     |", "State   |", "-----------+----+",
		"---------+----+")
	return theirs == narrow.Replace(ours)
}

func inAllFormats(line string) []string {
	return []string{line + " --format pretty", line + " --format tsv", line + " --format json", line + " --format yaml"}
}

func TestPatronictlPrintsTheSameOfALivingCluster(t *testing.T) {
	onlyPatroni302(t, "this compares regent.compat with the patronictl of 3.0.2")
	testcluster.Parallel(t)
	w := newTwins(t, "etcd3", r, r)
	w.must(w.PowerOn())
	n, err := w.AwaitStreaming(w.ctx)
	w.must(err)
	_, err = w.Regent(w.ctx, n, "switchover", "--force")
	w.must(err)
	_, err = w.AwaitKeys(w.ctx, has("history", "no recovery target"))
	w.must(err)
	_, err = w.AwaitStreaming(w.ctx)
	w.must(err)
	w.same(0, inAllFormats("list")...)
	w.same(0, inAllFormats("history")...)
	w.same(0, "topology", "show-config", "dsn", "dsn -r replica", "dsn -m n2", "reload demo n1 --force", "flush demo n1 restart < y",
		"flush demo switchover",
		"restart demo n1 --force --pg-version 9.6.1")
	w.same(0, inAllFormats(
		`query -c "SELECT 1 z, 'é on' b, NULL c, true d, 2::float e, ARRAY['x', NULL] f, json_build_object('k', 1.5) g"`)...)
	w.same(0, `query -r replica --delimiter , -c "SELECT pg_is_in_recovery(), 1.10, '2030-01-02 03:04:05.5+00'::timestamptz, '2030-01-02'::timestamp, '25h 1.5s'::interval, '-1s'::interval, '{}'::int[], '0/1'::pg_lsn"`,
		`query -c "SELECT 1 a WHERE false"`, "query -c nonsense", `query -c "RESET ALL"`, "query -m n9 -c SELECT")
	if out, _ := w.Regent(w.ctx, n, "doctor"); !strings.Contains(out, "1 of its 1 voters") { // it warns of that layout
		t.Errorf("the doctor doesn't see etcd's server:\n%s", out)
	}
}

// Hand-written keys produce states that a healthy cluster doesn't show.
func TestPatronictlPrintsTheSameOfRareStates(t *testing.T) {
	onlyPatroni302(t, "this compares regent.compat with the patronictl of 3.0.2")
	testcluster.Parallel(t)
	w := newTwins(t, "etcd3", r)
	w.same(0, "list", "history", "remove demo < demo,Yes I am aware")
	member := func(n int, more string) string {
		return fmt.Sprintf(`{"conn_url":"postgres://127.0.0.%d:5432/postgres","api_url":"http://127.0.0.%[1]d:8008/patroni",%s}`, n, more)
	}
	const runs = `"state":"running","timeline":3,"xlog_location":5000000`
	for key, value := range map[string]string{
		"initialize": "7", "status": `{"optime":9000000}`, "sync": `{"leader":"b","sync_standby":"a"}`,
		"config":   `{"pause":true,"synchronous_mode":true,"postgresql":{"pg_hba":["local all all peer"],"parameters":{"jit":"off","x.y":"é","n":1.5,"z":null}}}`,
		"history":  `[[1,100,"no recovery target specified"],[2,2000,"by hand","2030-01-01T10:00:00+00:00","b"]]`,
		"failover": `{"leader":"b","member":"a","scheduled_at":"2030-01-01T10:00:00+00:00"}`,
		"members/a": member(1,
			runs+`,"pending_restart":true,"scheduled_restart":{"schedule":"2030-01-01T10:00:00+00:00","postgres_version":"15.9"}`),
		"members/b": member(2, runs+`,"role":"master"`),
		"members/c": member(3, runs+`,"tags":{"replicatefrom":"a","nofailover":true}`),
		"members/d": member(4, `"state":"stopped"`),
	} {
		w.must(w.Store.Put(w.ctx, key, value))
	}
	w.same(0, "topology")
	w.same(1, "dsn")
	w.must(w.Store.Put(w.ctx, "leader", "b"))
	w.same(0, inAllFormats("list -e")...)
	w.same(0, inAllFormats("history")...)
	w.same(0, "topology", "show-config", "dsn -r master", "edit-config -p jit=on < n")
	w.same(1, "dsn -m z", "remove demo < demo,Yes I am aware,a", "reinit demo a < n", "failover < a,n")
	for key, value := range map[string]string{"1/initialize": "8", "1/leader": "w", "1/members/w": member(5, runs)} {
		w.must(w.Store.Put(w.ctx, key, value))
	}
	w.same(0, "list --group 1", "list --group 1 -f json", "dsn --group 1")
	w.removes("remove demo --group 1 < demo,Yes I am aware,w", "remove demo < demo,Yes I am aware,b")
}

// removes runs commands after which no key is left.
func (w twins) removes(lines ...string) {
	out := ""
	for _, line := range lines {
		out += w.run(w.ours, line)
	}
	if left, err := w.Store.Keys(w.ctx); err != nil || len(left) > 0 || strings.Count(out, "[exit 0]") != len(lines) {
		w.t.Errorf("left: %v, %v\n%s", left, err, out)
	}
}

func TestDoctorAndRemoveOnConsul(t *testing.T) {
	testcluster.Parallel(t)
	w := newTwins(t, "consul", r)
	w.must(w.PowerOn())
	n, err := w.AwaitPrimary(w.ctx)
	w.must(err)
	w.must(n.StopAgent(w.ctx))
	if out := w.run(w.ours, "doctor"); !strings.Contains(out, "of its 1 voters") || !strings.Contains(out, "the agent of n1 can't be asked") {
		t.Error(out)
	}
	w.removes("remove demo < demo,Yes I am aware")
}
