package servertest

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// wantFlaws checks, and fails unless the flaws are of these kinds. It returns their text.
func (n *node) wantFlaws(peers []pgmgr.Peer, want ...pgmgr.FlawKind) string {
	n.t.Helper()
	var kinds []pgmgr.FlawKind
	var text string
	for _, f := range n.CheckReady(n.ctx(), peers) {
		kinds, text = append(kinds, f.Kind), text+f.Cause+". "+f.Remedy+".\n"
	}
	if !slices.Equal(kinds, want) {
		n.t.Fatalf("%s has flaws of the kinds %v, want %v:\n%s", n.name, kinds, want, text)
	}
	n.t.Log(text)
	return text
}

func (n *node) wantSaid(text string, parts ...string) {
	n.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			n.t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func (n *node) changeConfig(change func(*pgmgr.Config)) {
	n.t.Helper()
	cfg := n.Config()
	cfg.Parameters = maps.Clone(cfg.Parameters)
	change(&cfg)
	n.must("reconfigure", n.Reconfigure(cfg))
}

// loadRules returns when new sessions get these rules.
func (n *node) loadRules(rules ...string) {
	n.t.Helper()
	n.must("write pg_hba.conf", os.WriteFile(pgmgr.HBAFile(n.Config()), []byte("local all all trust\n"+pgmgr.JoinLines(rules)), 0o600))
	before := n.sql("SELECT pg_conf_load_time()")
	n.sql("SELECT pg_reload_conf()")
	n.eventually("reloads", func() error {
		if n.sql("SELECT pg_conf_load_time()") == before {
			return pgmgr.ErrNoRow
		}
		return nil
	})
}

func TestLoginsThatAFailoverNeedsAreTriedBeforeIt(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql("CREATE ROLE copier LOGIN REPLICATION PASSWORD 'right-one'")
	b := replicaOf(t, "b", a)
	const all, replication = "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 md5"
	toB := []pgmgr.Peer{{Upstream: b.upstream()}}
	a.changeConfig(func(c *pgmgr.Config) { c.Replication = pgmgr.Credentials{Username: "copier", Password: "right-one"} })
	b.loadRules(all, replication, "hostssl all all 127.0.0.1/32 trust")
	a.wantFlaws(toB)
	b.wantFlaws([]pgmgr.Peer{{Upstream: a.upstream(), Leader: true}})

	b.loadRules(all)
	a.wantSaid(a.wantFlaws(toB, pgmgr.FlawLogin), "a cannot log in to b as copier for replication", "On b, add a pg_hba line")
	a.changeConfig(func(c *pgmgr.Config) { c.Primary.PgHBA = []string{all, replication} })
	a.wantFlaws(toB)
	a.changeConfig(func(c *pgmgr.Config) { c.Primary.PgHBA = nil })
	b.loadRules(replication)
	a.wantSaid(a.wantFlaws(toB, pgmgr.FlawLogin), "for pg_rewind", "On b, add a pg_hba line")

	b.loadRules(all, replication)
	a.changeConfig(func(c *pgmgr.Config) { c.Replication.Password = "wrong-one" })
	a.wantSaid(a.wantFlaws(toB, pgmgr.FlawLogin), "postgresql.authentication.replication in the file of a")

	b.stop()
	a.wantFlaws(toB, pgmgr.FlawUnchecked)
}

func TestFilesThatWouldNotStartAreFoundWhileTheServerRuns(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	write := func(name, value string) {
		a.param(name, value)
		_, err := a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)
		a.must("write the configuration", err)
	}
	write("shared_buffers", "20MB") // it only waits for a restart
	write("shared_preload_libraries", `plpgsql, "$libdir/pgoutput"`)
	a.wantFlaws(nil)
	write("shared_preload_libraries", "plpgsql,not_installed")
	a.wantSaid(a.wantFlaws(nil, pgmgr.FlawStart), "names not_installed", "Do not restart a")
	write("shared_preload_libraries", "")

	write("ssl", "on")
	key := a.Config().DataPath("server.key")
	a.wantSaid(a.wantFlaws(nil, pgmgr.FlawStart), "server.key: no such file")
	a.must("write", errors.Join(os.WriteFile(key, nil, 0o600), os.Chmod(key, 0o644)))
	a.wantSaid(a.wantFlaws(nil, pgmgr.FlawStart), "server.key has the mode 0644")
	a.must("close the key", os.Chmod(key, 0o600))
	a.wantFlaws(nil)
	write("ssl", "off")

	auto := a.Config().DataPath(pgmgr.AutoConf)
	for _, line := range []string{"work_mem = 1 hush", "shared_buffers = 'hush'", "work_mem = 'hush'", "no_such = 'hush'"} {
		a.must("write", os.WriteFile(auto, []byte("\n"+line+"\n"), 0o600))
		flaws := a.CheckReady(a.ctx(), nil)
		if len(flaws) == 0 || flaws[0].Kind != pgmgr.FlawStart ||
			!strings.Contains(flaws[0].Cause, pgmgr.AutoConf+", line 2") || strings.Contains(flaws[0].Cause, "hush") {
			t.Errorf("%s: %+v", line, flaws)
		}
	}
	a.must("write", os.WriteFile(auto, nil, 0o600))

	a.loadRules("host all all 127.0.0.1/32 ldap ldapbindpasswd= hush")
	if text := a.wantFlaws(nil, pgmgr.FlawStart); strings.Contains(text, "hush") || !strings.Contains(text, "line 2") {
		t.Errorf("the place is to be named, and no secret: %s", text)
	}
	a.must("remove", os.Remove(pgmgr.HBAFile(a.Config())))
	a.wantFlaws(nil, pgmgr.FlawStart, pgmgr.FlawUnchecked)
}

func TestAlterSystemIsFound(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := nodeOn(t, "a", pgtest.DataDir(t), func(c *pgmgr.Config) { c.Parameters["work_mem"] = "8MB" }).startPrimary()
	stamp := a.FilesStamp()
	for _, harmless := range []string{"work_mem = '8MB'", "max_connections = 50", "random_page_cost = 2", "fsync = false"} {
		a.sql("ALTER SYSTEM SET " + harmless)
	}
	a.wantFlaws(nil)
	if a.FilesStamp() == stamp {
		t.Error("the files' stamp is the same after ALTER SYSTEM")
	}
	a.sql("ALTER SYSTEM SET work_mem = '64MB'")
	a.wantSaid(a.wantFlaws(nil, pgmgr.FlawOverride), "ALTER SYSTEM RESET work_mem")
	a.sql("ALTER SYSTEM RESET work_mem")
	a.sql("ALTER SYSTEM SET default_transaction_read_only = on")
	a.wantSaid(a.wantFlaws(nil, pgmgr.FlawReadOnly), "ALTER SYSTEM RESET default_transaction_read_only")
}

func TestMissingLibrariesAndProgramsAreFound(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := nodeOn(t, "a", pgtest.DataDir(t), func(c *pgmgr.Config) {
		c.Parameters["archive_mode"], c.Parameters["archive_command"], c.Parameters["wal_level"] = "on",
			"test -f %p && cat %p >/dev/null", "logical"
		c.PrePromote, c.Callbacks = "true", map[string]string{"on_start": "/bin/sh -c true"}
	}).startPrimary()
	library := filepath.Join(a.Config().RunDir, "mine.so")
	a.must("link", os.Symlink(a.sql("SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'")+"/plpgsql.so", library))
	a.sql("CREATE FUNCTION mine() RETURNS language_handler LANGUAGE c AS '" +
		strings.TrimSuffix(library, ".so") + "', 'plpgsql_call_handler'")
	a.sql("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
	a.wantFlaws(nil)

	a.must("remove", os.Remove(library))
	a.changeConfig(func(c *pgmgr.Config) {
		c.PrePromote, c.Callbacks = c.ConfFile(), map[string]string{"on_start": "/no/such --token hush"}
		c.Copies = []pgmgr.Method{{Name: "basebackup"}, {Name: "mine", Command: "no-such-method"}}
		c.RecoveryConf = map[string]string{"restore_command": "no-such-fetch %f %p"}
		c.Parameters["archive_command"] = "test -f %p && no-such-push %p"
	})
	_, err := a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)
	a.must("write the configuration", err)
	a.wantSaid(a.wantFlaws(nil, pgmgr.FlawPrePromote, pgmgr.FlawScript, pgmgr.FlawScript,
		pgmgr.FlawArchive, pgmgr.FlawArchive, pgmgr.FlawLibrary),
		"permission denied", "on_start", "no-such-method", "no-such-push", "no-such-fetch", "function mine in database postgres")
}
