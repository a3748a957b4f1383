package servertest

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgtest"
	"github.com/pgregent/regent/pgmgr/restore"
)

// Production is its own publisher and foreign server here.
func TestOnEachVersionACopyReachesNoOtherServer(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	cfg := p.Config()
	login := pgconf.QuoteLiteral(fmt.Sprintf("host=%s port=%d user=postgres dbname=postgres", cfg.RunDir, cfg.Port))
	p.sql("SELECT pg_create_physical_replication_slot('feed')")
	p.sql("CREATE SUBSCRIPTION feed CONNECTION " + login + " PUBLICATION p WITH (connect = false)")
	p.sql(fmt.Sprintf("CREATE EXTENSION dblink; CREATE EXTENSION postgres_fdw; CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw "+
		"OPTIONS (host '%s', port '%d', dbname 'postgres'); CREATE USER MAPPING FOR postgres SERVER s; "+
		"CREATE FOREIGN TABLE far () SERVER s OPTIONS (table_name 't')", cfg.RunDir, cfg.Port))
	p.archiveAll(archive)
	o := restore.SideRestore{Dir: pgtest.SocketDir(t), Port: cfg.Port%65535 + 1}
	t.Cleanup(func() { pgtest.KillIn(t, o.Dir+"/data") })
	server, err := restore.RestoreInto(p.ctx(), cfg, o, &pgmgr.Gauge{}, p.Log)
	p.must("restore", err)
	if disk.Exists(server.SocketDir + "/restore.sh") {
		t.Error("the restore_command has outlasted the recovery")
	}
	answers := func(sql, want string) {
		t.Helper()
		out, _ := exec.CommandContext(p.ctx(), server.BinDir+"/psql", "-X", "-h", server.SocketDir, "-p", fmt.Sprint(o.Port),
			"-U", "postgres", "-c", sql).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: %s", sql, out)
		}
	}
	answers("SELECT dblink_exec("+login+", 'DELETE FROM t')", "Network is unreachable")
	answers("SELECT set_config(name, '', false) FROM pg_settings WHERE name = 'restrict_nonsystem_relation_kind'; DELETE FROM far",
		"Network is unreachable")
	p.tool("pg_ctl", "restart", "-D", server.DataDir, "-l", server.LogFile)
	if p.sql("SELECT count(*) FROM pg_settings WHERE name = 'restrict_nonsystem_relation_kind'") == "1" {
		answers("DELETE FROM far", "is restricted")
	}
	if p.sql("SELECT attnotnull FROM pg_attribute WHERE attrelid = 'pg_subscription'::regclass AND attname = 'subslotname'") == "t" {
		answers("DROP SUBSCRIPTION feed", "could not connect to publisher") // before 12.4 it must keep a slot's name
	} else {
		answers("DROP SUBSCRIPTION feed", "DROP SUBSCRIPTION\n")
	}
	p.tool("pg_ctl", "stop", "-D", server.DataDir)

	clone := emptyNode(t, "clone")
	clone.restoresFrom(backup, archive)
	clone.with(func(c *pgmgr.Config) { c.BootstrapTarget = &events.RestoreOptions{Detach: true} })
	clone.must("bootstrap", clone.Bootstrap(clone.ctx()))
	if got := clone.startPrimary().sql("SELECT count(*) FROM pg_subscription WHERE subslotname = 'feed'"); got != "0" {
		t.Error("a clone's subscription has production's slot")
	}
	if got := p.sql("SELECT count(*) || '/' || (SELECT count(*) FROM pg_replication_slots) FROM t"); got != "10/1" {
		t.Errorf("production has these rows and slots: %s", got)
	}
}
