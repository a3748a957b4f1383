package livetest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// watchful finds a stall in seconds. Its lease is so long that a test which waited for the end of it would fail.
func watchful() sandbox.Options {
	return sandbox.Options{Nodes: 2, Shared: "regent: {stall_timeout: 5}", TTL: 10 * time.Minute, LoopWait: time.Second,
		RetryTimeout: 3 * time.Second}
}

func TestAPrimaryWhoseVolumeHangsIsReplaced(t *testing.T) {
	for _, on := range []sandbox.Disk{sandbox.DataDisk, sandbox.WALDisk} {
		t.Run(string(on), func(t *testing.T) {
			needClusters(t)
			mounted := filepath.Join(pgtest.Root(t), "volume-"+string(on))
			v, err := testbed.MountVolume(pgtest.Root(t), mounted)
			if err != nil {
				pgtest.Need(t, err.Error())
			}
			t.Cleanup(func() { _ = v.Close() }) // else at the end of the run
			o := watchful()
			o.Disks = func(node string, d sandbox.Disk) string {
				if node != "n1" || d != on && (on != sandbox.DataDisk || d != sandbox.JournalDisk) {
					return ""
				}
				dir := filepath.Join(mounted, string(d))
				if err := os.MkdirAll(dir, 0o700); err != nil {
					t.Error(err)
				}
				return dir
			}
			c := start(t, o, func(c *cluster) {
				run := c.Nodes()[0].RunDir()
				if on == sandbox.DataDisk { // by default it lies beside the data, like the journal
					c.Must(errors.Join(os.Mkdir(mounted+"/run", 0o700), os.RemoveAll(run), os.Symlink(mounted+"/run", run)))
				}
			})
			if first := c.Nodes()[0]; c.Leader != first {
				c.Regent(c.Leader, "Successfully switched over", "switchover", "--force", "--candidate", first.Name())
				c.Whole()
			}
			old, standby := c.Leader, c.Standbys()[0]
			w := c.write()

			c.Must(v.Freeze())
			defer func() { _ = v.Thaw() }() // before the cluster is closed
			c.Await("/primary answers 503", func() bool { return c.health(old, "/primary") == http.StatusServiceUnavailable })
			c.Await("the standby is promoted", func() bool { return c.Holds(standby, "SELECT NOT pg_is_in_recovery()") })
			w.keepsWriting()
			c.awaitWhy(old, "completes no write")
			for _, command := range []string{"list", "doctor"} {
				if out, _ := c.Try(standby, command); !strings.Contains(out, "completes no write") && !strings.Contains(out, "n1 is stopping") {
					t.Errorf("%s does not tell of the member:\n%s", command, out)
				}
			}

			c.Must(v.Thaw())
			c.Whole()
			if c.Leader != standby {
				t.Errorf("%s leads after the volume is back", c.Leader.Name())
			}
			w.lostNothing(standby)
		})
	}
}

// The volume holds no data, like that of the archive.
func TestAProcessThatCannotBeKilledDoesNotKeepACrashedPrimaryDown(t *testing.T) {
	testset.OnlyAll(t)
	for name, tc := range map[string]struct {
		target   string
		replaced bool
	}{"program": {"PROGRAM 'touch %s/file'", false}, "backend": {"'%s/file'", true}} {
		t.Run(name, func(t *testing.T) {
			c := start(t, watchful())
			mounted := filepath.Join(pgtest.Root(t), "volume-"+name)
			v, err := testbed.MountVolume(pgtest.Root(t), mounted)
			if err != nil {
				pgtest.Need(t, err.Error())
			}
			defer func() { _ = v.Close() }() // else at the end of the run
			old, next := c.Leader, c.Leader
			if tc.replaced {
				next = c.Standbys()[0]
			}

			c.Must(v.Freeze())
			client := c.connect(old).PgConn()
			client.Exec(c.Ctx, "COPY (SELECT 1) TO "+fmt.Sprintf(tc.target, mounted))
			c.Await("the write hangs", func() bool {
				return c.Holds(old, "SELECT count(*) > 0 FROM pg_stat_activity WHERE query LIKE 'COPY%' AND query_start < now() - interval '1 s'")
			})
			c.Must(old.KillPostmaster())
			c.Await("there is a primary again", func() bool {
				return c.Holds(next, "SELECT NOT pg_is_in_recovery() AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE query LIKE 'COPY%')")
			})
			c.Must(v.Thaw())
			c.Whole()
		})
	}
}

func TestAPrimaryThatTakesNoSessionIsReplacedUnlessItIsFull(t *testing.T) {
	c := start(t, watchful())
	old, standby := c.Leader, c.Standbys()[0]
	w := c.write()

	var sessions []*pgx.Conn
	for conn, err := pgx.Connect(c.Ctx, old.DSN()); err == nil; conn, err = pgx.Connect(c.Ctx, old.DSN()) {
		sessions = append(sessions, conn)
	}
	c.awaitWhy(old, "max_connections is used up")
	for until := time.Now().Add(7 * time.Second); time.Now().Before(until); { // longer than stall_timeout
		w.keepsWriting()
	}
	if err := sessions[0].Ping(c.Ctx); err != nil {
		t.Fatalf("a full server was stopped: %v", err)
	}
	defer func() { _ = sessions[0].Close(context.Background()) }()
	for _, conn := range sessions[1:] {
		_ = conn.Close(context.Background())
	}

	pid, _ := old.PostmasterPID()
	c.Must(unix.Prlimit(pid, unix.RLIMIT_NPROC, &unix.Rlimit{Cur: 1, Max: 1}, nil))
	c.awaitWhy(old, "could not fork", "counts from its last write")
	w.keepsWriting()
	_, err := sessions[0].Exec(c.Ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND application_name NOT LIKE 'Patroni%'`)
	c.Must(err) // now the writer needs a new session
	c.Await("the standby is promoted", func() bool { return c.Holds(standby, "SELECT NOT pg_is_in_recovery()") })
	c.Whole()
	if story, _ := c.Try(old, "journal", "show"); !strings.Contains(story, "could not fork") {
		t.Errorf("the journal does not name the cause:\n%s", story)
	}
	w.lostNothing(standby)
}
