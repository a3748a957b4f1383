package cli

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const sumOfRows = "SELECT sum(id) FROM t"

// backedUp is a cluster that archives, with a backup of its table t. Its method hangs for as long as dir has a file "hold".
func backedUp(t *testing.T, store sandbox.StoreKind) (l *live, dir string) {
	return backedUpWith(t, store, sandbox.Setup{})
}

func backedUpWith(t *testing.T, store sandbox.StoreKind, setup sandbox.Setup) (l *live, dir string) {
	o := roomy(sandbox.Options{Setup: setup, SmallSegments: true})
	dir = pgtest.SocketDir(t)
	if store != sandbox.RaftStore {
		program, err := sandbox.FindStore(store, "")
		if err != nil {
			pgtest.Need(t, err.Error())
		}
		server, err := sandbox.StartStore(t.Context(), store, program, filepath.Join(dir, "store"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() }) // what stays behind fails the run
		o.Store, o.TTL, o.Patroni = server.Section(), 2*o.TTL, pgtest.Tool(t, "patroni", "/usr/bin/patroni")
	}
	o.Postgres = fmt.Sprintf("create_replica_methods: [basebackup, tape]\ntape: {command: %[1]s/tape, no_leader: true}\n"+
		"recovery_conf: {restore_command: 'cp %[1]s/%%f %%p'}", dir)
	l = prepare(t, o)
	l.Must(os.WriteFile(dir+"/tape", fmt.Appendf(nil, `#!/bin/sh
for a; do case $a in --datadir=*) cp -a %[1]s/backup/. "${a#*=}" || exit;; esac; done
if [ -e %[1]s/hold ]; then echo held > %[1]s/hold; exec tail -f /dev/null; fi
`, dir), 0o700))
	for _, n := range l.Nodes() {
		l.Must(n.AmendConfig("        shared_buffers:", fmt.Sprintf(
			"        archive_mode: 'on'\n        archive_command: 'cp %%p %[1]s/%%f.new && mv %[1]s/%%f.new %[1]s/%%f'\n        shared_buffers:",
			dir)))
	}
	l.powerOn()
	l.onPrimary("CREATE TABLE t AS SELECT 1 AS id")
	l.backUp(dir)
	l.allAnswer(sumOfRows, "1")
	return l, dir
}

// backUp replaces the backup in dir.
func (l *live) backUp(dir string) {
	l.T.Helper()
	l.Must(os.RemoveAll(dir + "/backup"))
	cmd := exec.CommandContext(l.Ctx, pgtest.BinDir(l.T)+"/pg_basebackup", "-d", l.Leader.DSN(), "-D", dir+"/backup", "-c", "fast")
	if out, err := cmd.CombinedOutput(); err != nil {
		l.T.Fatalf("%v: %s", err, out)
	}
}

func TestRestoreToAMomentAndBack(t *testing.T) {
	l, _ := backedUpWith(t, sandbox.RaftStore, sandbox.Setup{Logins: sandbox.CertificateLogins, Debian: true})
	l.onPrimary("INSERT INTO t VALUES (10)")
	moment := l.sql(l.Leader, "clock_timestamp()")
	l.onPrimary("INSERT INTO t VALUES (100)", "SELECT pg_create_restore_point('it''s here')", "INSERT INTO t VALUES (1000)")
	l.dialogue("", 1, "no method disk is configured", "restore", "--method", "disk")
	inTheWay := l.replica().DataDir() + ".kept-original"
	l.Must(os.Mkdir(inTheWay, 0o700))
	l.dialogue("", 1, inTheWay+", which already exists", "restore", "--force")
	l.Must(os.Remove(inTheWay))
	l.dialogue("", 0, "up to the end of the archive\nAll checks have passed", "restore", "--check")
	const nextXID = "txid_snapshot_xmax(txid_current_snapshot())"
	before := l.sql(l.Leader, nextXID)
	l.dialogue("n\n", 1, "Aborted restore", "restore", "--to-time", moment)
	if after := l.sql(l.Leader, nextXID); after != before {
		t.Errorf("a restore that was declined has committed: the next transaction was %s, and is %s", before, after)
	}
	l.keeps(0)
	l.dialogue("y\n", 0, `Restore of cluster demo up to time
		restores by the method tape
		Are you sure
		recovery ended at
		Outage:
		Cluster demo is restored.`, "restore", "--to-time", moment)
	l.allAnswer(sumOfRows, "11")
	// A revert must not choose a member whose old data was removed by hand.
	former := l.Leader
	for _, n := range l.Nodes() {
		l.Must(os.Rename(n.DataDir()+".kept-original", n.DataDir()+".elsewhere"))
	}
	l.dialogue("", 1, "No running member may lead", "restore", "--revert", "--discard-writes", "--force")
	l.dialogue("", 1, "no longer has the old data", "restore", "--revert", "--discard-writes", "--force", "--member", former.Name())
	for _, n := range l.Nodes() {
		l.Must(os.Rename(n.DataDir()+".elsewhere", n.DataDir()+".kept-original"))
	}
	l.dialogue("", 0, "It loses all that was written since the restore, and the rows of unlogged tables\nis back at its data",
		"restore", "--revert", "--discard-writes", "--force")
	l.allAnswer(sumOfRows, "1111")
	// The restore point is not on the abandoned timeline.
	l.dialogue("", 0, "is restored", "restore", "--to-name", "it's here", "--member", l.replica().Name(), "--force")
	l.allAnswer(sumOfRows, "111")
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.keeps(0)
}

func TestRestoreThatMissesItsTargetCostsNothing(t *testing.T) {
	l, dir := backedUp(t, sandbox.RaftStore)
	l.underWrites(func() {
		l.dialogue("", 1, "was rolled back\nafter the target", "restore", "--to-time", "2020-01-01", "--force")
		l.dialogue("", 1, "was rolled back\nbefore configured recovery target was reached", "restore", "--to-name", "nowhere", "--force")
		l.dialogue("", 0, "the end of the archive);\nis restored", "restore", "--force")
	})
	// A backup of restored data carries that data's generation.
	l.allAnswer(sumOfRows, "1")
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.backUp(dir)
	l.onPrimary("INSERT INTO t VALUES (10)")
	l.dialogue("", 1, "is back at its data\nwas rolled back\nrestore without a target", "restore", "--to-name", "nowhere", "--force")
	l.allAnswer(sumOfRows, "11")
}

// A member that was down has the cluster's system identifier and more WAL than the others, and comes back when they are gone.
func TestDataFromBeforeARestoreNeverLeads(t *testing.T) {
	l, dir := backedUp(t, sandbox.Etcd3Store)
	l.onPrimary("SELECT pg_create_restore_point('mark')", "INSERT INTO t VALUES (10)")
	l.allAnswer(sumOfRows, "11")
	late, other := l.Standbys()[0], l.Standbys()[1]
	l.Must(late.StopAgent(l.Ctx))
	l.Must(os.WriteFile(dir+"/hold", nil, 0o600))
	l.abandoned(fileHas(dir+"/hold", "held"), "restore", "--to-name", "mark", "--force")
	l.tellsOfTheRestore(other)
	l.Must(os.Remove(dir + "/hold"))
	l.Must(l.Leader.KillAgent())
	l.dialogue("", 0, "is restored", "restore", "--resume")
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.Must(other.StopAgent(l.Ctx))
	l.Must(l.Leader.StopAgent(l.Ctx))
	l.Must(late.PowerOn())
	l.Await("it waits without data", func() bool { return own(l.member(late), "status") == "waiting for leader to bootstrap" })
	l.keeps(1)
	// There is no leader and no member has data. The archive's latest timeline is the restored one.
	l.Await("it is a member", func() bool { _, err := l.typed(late, "", "restore", "--check"); return err == nil })
	l.dialogue("", 0, late.Name()+" restores\nis restored", "restore", "--force")
	l.Must(l.PowerOn())
	l.allAnswer(sumOfRows, "1")
}

func TestRestoreToAnLSNAndATransaction(t *testing.T) {
	l, _ := backedUp(t, sandbox.RaftStore)
	xid, err := l.Leader.Ask(l.Ctx, "INSERT INTO t VALUES (10) RETURNING txid_current()")
	l.Must(err)
	l.onPrimary("INSERT INTO t VALUES (100)")
	lsn := l.sql(l.Leader, "pg_current_wal_insert_lsn()")
	l.onPrimary("INSERT INTO t VALUES (1000)")
	l.dialogue("", 0, "after LSN\nis restored", "restore", "--to-lsn", lsn, "--force")
	l.allAnswer(sumOfRows, "111")
	l.dialogue("", 1, "has begun already", "restore", "--to-xid", xid, "--force")
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.dialogue("", 0, "after transaction "+xid+"\nis restored", "restore", "--to-xid", xid, "--force")
	l.allAnswer(sumOfRows, "11")
}

// Patroni knows nothing of restores. It finds the leader key free twice: during the outage and after it.
func TestAPatroniThatMissedARestoreNeverLeads(t *testing.T) {
	l, dir := backedUp(t, sandbox.Etcd3Store)
	l.onPrimary("SELECT pg_create_restore_point('mark')", "INSERT INTO t VALUES (10)")
	l.regent("changed", "edit-config", "--force", "-s", "maximum_lag_on_failover=1000000000")
	l.allAnswer(sumOfRows, "11")
	late, other := l.Standbys()[0], l.Standbys()[1]
	l.Must(late.StopAgent(l.Ctx))
	late.RunAs(sandbox.Patroni)
	l.Must(late.AmendConfig("recovery_conf:", "# recovery_conf:")) // the archive would tell its PostgreSQL of the new timeline
	l.comesToSay("Down, and still with the current data: "+late.Name(), "restore", "--check")
	l.Must(os.WriteFile(dir+"/hold", nil, 0o600))
	l.abandoned(fileHas(dir+"/hold", "held"), "restore", "--to-name", "mark", "--force")
	l.Must(late.PowerOn())
	l.Await("Patroni ends", fileHas(late.LogFile(), "system ID mismatch"))
	l.Must(late.KillNode())
	l.Must(os.Remove(dir + "/hold"))
	l.Must(l.Leader.KillAgent())
	l.dialogue("", 0, "is restored", "restore", "--resume")
	l.Must(other.StopAgent(l.Ctx))
	l.Must(l.Leader.StopAgent(l.Ctx))
	l.Must(late.PowerOn())
	l.Await("Patroni stays a replica", fileHas(late.LogFile(), "is behind last known cluster timeline"))
	l.Must(l.Leader.PowerOn())
	l.Must(l.Leader.AwaitAnswer(l.Ctx, sumOfRows+" WHERE NOT pg_is_in_recovery()", "1"))
}

// tellsOfTheRestore checks the commands, the REST API and the web page while the restore method hangs.
func (l *live) tellsOfTheRestore(other *sandbox.Node) {
	const progress = "method tape: …% of …MB, " // whether a rate follows depends on how fast the method has copied
	l.comesToSay("Stopped by `regent restore`…"+progress, "list")
	l.comesToSay("stopped for regent restore…"+progress+"…--revert", "why")
	if p, _ := own(l.member(l.Leader), "progress").(map[string]any); p["percent"] == nil {
		l.T.Errorf("the progress is %v", p)
	}
	for _, n := range []*sandbox.Node{l.Leader, other} {
		for request, want := range map[string]string{
			"GET /primary": "503", "GET /leader": "503", "GET /replica": "503", "GET /health": "503", "GET /readiness": "503", "GET /pulse": "503",
			"GET /liveness": "200", "GET /cluster": "200", "GET /metrics": "200…patroni_postgres_running",
			"GET /patroni": `200…"stopped"…"aside"…` + progress, "GET /ui": "200…The cluster is stopped…<progress…" + progress,
			"POST /restart": "503 The cluster is stopped", "POST /failsafe": "503",
		} {
			method, path, _ := strings.Cut(request, " ")
			l.Await(n.Name()+" answers "+request+" with "+want, func() bool {
				req, err := http.NewRequestWithContext(l.Ctx, method, n.RESTURL()+path, nil)
				l.Must(err)
				resp, err := http.DefaultClient.Do(req)
				l.Must(err)
				defer resp.Body.Close()
				body, err := io.ReadAll(resp.Body)
				l.Must(err)
				return shows(fmt.Sprintf("status %d %s", resp.StatusCode, body), "status "+want)
			})
		}
	}
}
