package synchronous

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// drill restores the last backup beside the cluster, and lets it archive into the cluster's repository: a timeline of its own,
// with 16 MB of WAL, which is one segment of the usual size.
func (c *cluster) drill(dir string) {
	c.T.Helper()
	var now string
	c.Must(c.Leader.Look(c.Ctx, &now, "SELECT pg_walfile_name(pg_switch_wal() - 1)"))
	c.Await("the archiver has caught up", func() bool {
		return c.Holds(c.Leader, "SELECT last_archived_wal >= '"+now+"' FROM pg_stat_archiver")
	})
	home := filepath.Join(dir, "drill")
	data, config := filepath.Join(home, "data"), "--config="+filepath.Join(dir, "pgbackrest.conf")
	c.Must(os.MkdirAll(data, 0o700))
	c.Must(os.WriteFile(filepath.Join(home, "hba.conf"), []byte("local all all trust\n"), 0o600))
	c.run("pgbackrest", config, "--stanza=demo", "--pg1-path="+data, "restore")
	args := []string{"-D", data}
	for _, set := range []string{
		"data_directory=" + data, "listen_addresses=", "port=5432", "unix_socket_directories=" + home, "hba_file=" + home + "/hba.conf",
		"ident_file=" + data + "/pg_ident.conf", "synchronous_standby_names=",
		fmt.Sprintf("archive_command=pgbackrest %s --stanza=demo --pg1-path=%s archive-push %%p", config, data),
	} {
		args = append(args, "-c", set)
	}
	server := exec.Command(filepath.Join(pgtest.BinDir(c.T), "postgres"), args...)
	c.Must(server.Start())
	defer func() {
		_ = server.Process.Signal(syscall.SIGINT) // it may have ended
		_ = server.Wait()
	}()
	ask := func(sql string) (is bool) {
		conn, err := pgx.Connect(c.Ctx, "user=postgres dbname=postgres port=5432 host="+home)
		if err != nil {
			return false
		}
		defer func() { _ = conn.Close(c.Ctx) }() // the answer is in
		return conn.QueryRow(c.Ctx, sql).Scan(&is) == nil && is
	}
	c.Await("the restored server is promoted", func() bool { return ask("SELECT NOT pg_is_in_recovery()") })
	for range 16 {
		c.Await("it writes WAL", func() bool {
			return ask("SELECT pg_switch_wal() IS NOT NULL FROM pg_logical_emit_message(false, 'drill', '')")
		})
	}
	c.Await("it has archived that", func() bool {
		return ask("SELECT count(*) = 0 FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'")
	})
}

// The members have not written a page since the drill's timeline began, so PostgreSQL can follow that when it starts.
func TestARestoreThatArchivesCostsNoAcknowledgedWrite(t *testing.T) {
	after := func(t *testing.T, o sandbox.Options, fault func(c *cluster)) {
		c, dir := startInProduction(t, o)
		c.drill(dir)
		c.goesOn(c.Leader)
		c.hasAllRows(c.Leader)
		fault(c)
		c.Await("somebody serves", func() bool { return !c.nobodyServes() })
		next := c.Nodes()[slices.IndexFunc(c.Nodes(), c.serves)]
		c.hasAllRows(next)
	}
	t.Run("the primary and its standby lose power", func(t *testing.T) {
		after(t, sandbox.Options{}, func(c *cluster) {
			leader, named, _ := c.roles()
			c.kill(leader, named)
			c.Must(named.PowerOn())
		})
	})
	t.Run("all lose power in quorum mode", func(t *testing.T) {
		testset.OnlyAll(t)
		after(t, sandbox.Options{Shared: quorumMode}, func(c *cluster) {
			c.kill(c.Nodes()...)
			c.Await("the leader key is gone", func() bool { v := c.view(); return v.Revision != 0 && !v.Leader.Locked() })
			c.Must(c.PowerOn())
		})
	})
}
