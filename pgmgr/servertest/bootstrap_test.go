package servertest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// secured returns an empty node with passwords for all roles.
func secured(t *testing.T, name string) *node {
	t.Helper()
	n := emptyNode(t, name)
	cfg := n.Config()
	cfg.Superuser = pgmgr.Credentials{Username: "boss", Password: `s3cret'\ "x`}
	cfg.Replication = pgmgr.Credentials{Username: "repl-user", Password: `r:e\pl '1`}
	cfg.Rewind = pgmgr.Credentials{Username: "Rewind", Password: "w4"}
	cfg.InitDB = []pgmgr.Option{{Name: "data-checksums"}, {Name: "encoding", Value: "UTF8"}, {Name: "auth", Value: "scram-sha-256"}}
	cfg.BootstrapHBA = []string{"host replication repl-user 127.0.0.1/32 scram-sha-256", "host all all 127.0.0.1/32 scram-sha-256"}
	cfg.UseSlots = true
	cfg.Parameters["log_statement"] = "all"
	cfg.Parameters["log_min_duration_statement"] = "0"
	n.must("reconfigure", n.Reconfigure(cfg))
	return n
}

func TestBootstrapFromAnEmptyFolder(t *testing.T) {
	t.Parallel()
	began := time.Now()
	a := secured(t, "a")
	if st := a.observe(); st.Data.Content != events.DataEmpty || st.Running {
		t.Errorf("an empty directory is observed as %+v", st)
	}
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary()
	a.must("create roles", a.PostBootstrap(a.ctx()))
	t.Logf("from empty directory to roles: %s", time.Since(began).Round(time.Millisecond))
	a.must("create roles again", a.PostBootstrap(a.ctx()))
	if log, err := os.ReadFile(a.Config().LogFile()); err != nil || strings.Contains(string(log), "ERROR") { // people alert on that word
		t.Errorf("the server's log (%v):\n%s", err, log)
	}
	if got := a.sql(`SELECT string_agg(rolname || rolsuper || rolreplication || rolcanlogin, ' ' ORDER BY rolname)
		FROM pg_roles WHERE rolname IN ('boss', 'repl-user', 'Rewind')`); got != "Rewindfalsefalsetrue bosstruetruetrue repl-userfalsetruetrue" {
		t.Errorf("roles: %s", got)
	}
	if got := a.sql("SHOW data_checksums"); got != "on" {
		t.Errorf("data_checksums is %s", got)
	}
	if got := a.sql(`SELECT has_function_privilege('Rewind', 'pg_read_binary_file(text, bigint, bigint, boolean)', 'execute')`); got != "t" {
		t.Error("the rewind user can't read files")
	}
	renewed := pgmgr.Credentials{Username: "Rewind", Password: "w4-new"}
	for _, want := range []int{1, 0} { // only a role that has another password is changed
		if changed, err := a.SetPasswords(a.ctx(), a.Config().Superuser, a.Config().Replication, renewed); err != nil || len(changed) != want {
			t.Errorf("SetPasswords has changed %v, want %d: %v", changed, want, err)
		}
	}
	_, err := a.SetPasswords(a.ctx(), a.Config().Rewind)
	a.must("set the password back", err)
	a.wantNoSecrets()

	b := secured(t, "b")
	b.must("clone with a password", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	a.sqlSlots(b)
	b.startReplica(a).awaitStreaming(a)
	if got := a.sql("SELECT usename FROM pg_stat_replication"); got != "repl-user" {
		t.Errorf("the replica streams as %s", got)
	}
	a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Checkpoint: true}))
	b.promote()
	b.checkpointed()
	a.wantVerdict(b, events.VerdictFollow) // with the rewind user's rights only
	b.wantNoSecrets()

	a.wantClass("bootstrap over a cluster", a.Bootstrap(a.ctx()), pgmgr.ErrRefused)
	b.wantClass("bootstrap under a running server", b.Bootstrap(b.ctx()), pgmgr.ErrRefused)
}

// sqlSlots gives the other member its slot.
func (n *node) sqlSlots(others ...*node) {
	n.t.Helper()
	var want []string
	for _, o := range others {
		want = append(want, events.SlotName(events.NodeName(o.name)))
	}
	_, _, err := n.SyncSlots(n.ctx(), want, nil)
	n.must("synchronize slots", err)
}

// wantNoSecrets fails if a password appears in any text that is meant for operators.
func (n *node) wantNoSecrets() {
	n.t.Helper()
	server, err := os.ReadFile(n.Config().LogFile())
	n.must("read the server's log", err)
	if !strings.Contains(string(server), "statement: ") && !strings.Contains(string(server), "execute ") {
		n.t.Error("the server logs no statements, so this shows nothing")
	}
	conf := n.readConf()
	for _, secret := range []string{"s3cret", "r:e", "w4", "SCRAM-SHA"} {
		for what, text := range map[string]string{"the server's log": string(server), "the log": n.logs.String(), "postgresql.conf": conf} {
			if strings.Contains(strings.ReplaceAll(text, pgtest.Root(n.t), ""), secret) { // a random name may hold a short one
				n.t.Errorf("%s of %s contains %q", what, n.name, secret)
			}
		}
	}
	left, err := filepath.Glob(filepath.Join(n.Config().RunDir, "*pwfile*"))
	if err != nil || len(left) > 0 {
		n.t.Errorf("password files left: %v, %v", left, err)
	}
}

// cancelWhen runs an operation, and cancels it as soon as a file matches the pattern.
func (n *node) cancelWhen(path string, verb func(context.Context) error) error {
	n.t.Helper()
	ctx, cancel := context.WithCancel(n.ctx())
	defer cancel()
	seen := make(chan error, 1)
	go func() {
		defer cancel()
		for {
			if found, err := filepath.Glob(path); err != nil || len(found) > 0 {
				seen <- err
				return
			}
			if err := routines.Wait(ctx, time.Millisecond); err != nil {
				seen <- errors.New("it never came to " + path)
				return
			}
		}
	}()
	err := verb(ctx)
	cancel()
	n.must("interrupt", <-seen)
	if err == nil {
		n.t.Fatal("the verb was complete before it could be interrupted")
	}
	return err
}

// wantRecreatable fails unless the interrupted directory counts as empty and cannot be started.
func (n *node) wantRecreatable() {
	n.t.Helper()
	st := n.observe()
	if st.Data.Content != events.DataEmpty || st.Data.Problem == "" || st.Running {
		n.t.Errorf("after the interruption: %+v", st)
	}
	n.wantClass("start a half-made directory", n.Start(n.ctx(), pgmgr.StartOptions{Grant: longGrant()}), pgmgr.ErrRefused)
	n.wantClass("start a half-made directory", n.Start(n.ctx(), pgmgr.StartOptions{Standby: true}), pgmgr.ErrRefused)
}

func TestInterruptedBootstrapStartsOver(t *testing.T) {
	t.Parallel()
	a := emptyNode(t, "a")
	err := a.cancelWhen(filepath.Join(a.Config().DataDir, "PG_VERSION"), a.Bootstrap)
	a.wantClass("interrupted bootstrap", err, pgmgr.ErrUnavailable)
	a.wantRecreatable()
	a.must("bootstrap again", a.Bootstrap(a.ctx()))
	a.startPrimary()
}

// Another member may create the cluster while this one waits for its turn to start.
func TestANewClusterThatNeverStartedIsWorthNothing(t *testing.T) {
	t.Parallel()
	a, b := newNode(t, "a").startPrimary(), emptyNode(t, "b")
	b.must("bootstrap", b.Bootstrap(b.ctx()))
	if st := b.observe(); st.Data.Content != events.DataEmpty || !strings.Contains(st.Data.Problem, "never started") {
		t.Errorf("observed as %+v", st.Data)
	}
	b.wantClass("start it as a standby", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true}), pgmgr.ErrRefused)
	b.must("clone over it", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
}

func TestANewClusterThatSomebodyStartedIsKept(t *testing.T) {
	t.Parallel()
	a := emptyNode(t, "a")
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	// What a server started by hand leaves.
	a.must("write", os.WriteFile(filepath.Join(a.Config().DataDir, pgmgr.PostmasterOpts), nil, 0o600))
	if st := a.observe(); st.Data.Content != events.DataCluster {
		t.Errorf("observed as %+v", st.Data)
	}
	a.wantClass("bootstrap over it", a.Bootstrap(a.ctx()), pgmgr.ErrRefused)
	a.startPrimary().stop()
	if st := a.observe(); st.Data.Content != events.DataCluster {
		t.Errorf("observed as %+v", st.Data)
	}
}

func TestBootstrapWithAnImpossibleOptionLeavesAnEmptyFolder(t *testing.T) {
	t.Parallel()
	a := emptyNode(t, "a")
	cfg := a.Config()
	cfg.InitDB = []pgmgr.Option{{Name: "encoding", Value: "no-such-thing"}}
	a.must("reconfigure", a.Reconfigure(cfg))
	err := a.Bootstrap(a.ctx())
	a.wantClass("bootstrap", err, pgmgr.ErrUnavailable)
	if !strings.Contains(err.Error(), "no-such-thing") {
		t.Errorf("the error doesn't say what is wrong: %v", err)
	}
	if empty, err := a.IsDataDirEmpty(); err != nil || !empty {
		t.Errorf("the directory is empty: %t, %v", empty, err)
	}
	if st := a.observe(); st.Data.Content != events.DataEmpty || st.Data.Problem != "" {
		t.Errorf("observed as %+v", st.Data)
	}
}

func TestAFolderWithSomethingElseIsNeitherFilledNorRemoved(t *testing.T) {
	t.Parallel()
	a := emptyNode(t, "a")
	file := filepath.Join(a.Config().DataDir, "thesis.txt")
	a.must("write a file", os.WriteFile(file, []byte("years of work"), 0o600))
	up := events.Upstream{Name: "b", Host: "127.0.0.1", Port: 1}
	a.wantClass("bootstrap", a.Bootstrap(a.ctx()), pgmgr.ErrRefused)
	a.wantClass("clone", a.Clone(a.ctx(), up, pgmgr.CloneOptions{}), pgmgr.ErrRefused)
	a.wantClass("remove", a.RemoveDataDir(a.ctx()), pgmgr.ErrRefused)
	if !disk.Exists(file) {
		t.Error("the file is gone")
	}
	if st := a.observe(); st.Data.Content != events.DataBroken || st.Data.Problem == "" {
		t.Errorf("observed as %+v", st.Data)
	}
}

func TestRemoveDataDir(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.wantClass("remove under a running server", a.RemoveDataDir(a.ctx()), pgmgr.ErrRefused)
	a.stop()
	a.must("remove", a.RemoveDataDir(a.ctx()))
	a.must("remove again", a.RemoveDataDir(a.ctx()))
	if st := a.observe(); st.Data.Content != events.DataEmpty || st.Data.Problem != "" {
		t.Errorf("observed as %+v", st.Data)
	}
	if !disk.Exists(a.Config().DataDir) {
		t.Error("the directory itself is gone: it may be a mount point")
	}
}
