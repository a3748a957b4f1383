package servertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The agent, a clone, the walreceiver and a rewind all need a password that the configuration lacks.
func TestPasswordsAreFoundWhereLibpqFindsThem(t *testing.T) {
	testset.OnlyAll(t)
	const (
		others = "localhost:*:postgres:postgres:su\\:per \r\n127.0.0.1:*:postgres:rewinder:back\n"
		all    = others + "127.0.0.1:*:replication:repl:su\\:per \n"
	)
	for name, tc := range map[string]struct{ file, lines, variable, configured string }{
		"at home":                     {file: ".pgpass", lines: all},
		"PGPASSFILE":                  {file: "passwords", lines: all},
		"PGPASSWORD":                  {file: ".pgpass", lines: "*:*:*:rewinder:back", variable: "su:per "},
		"the file that Regent writes": {file: ".pgpass", lines: others, configured: "su:per "},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(pgtest.SocketDir(t), tc.file)
			t.Setenv("HOME", filepath.Dir(file))
			t.Setenv("PGPASSWORD", tc.variable)
			if tc.file != ".pgpass" {
				t.Setenv("PGPASSFILE", file)
			}
			strict := func(c *pgmgr.Config) {
				c.Replication, c.Rewind = pgmgr.Credentials{Username: "repl", Password: tc.configured}, pgmgr.Credentials{Username: "rewinder"}
				c.PgHBA, c.PgPassFile = []string{"local all all md5", "host all,replication all all md5"}, file
			}
			a := newNode(t, "a").startPrimary()
			a.must("write the file", os.WriteFile(file, []byte(tc.lines), 0o600))
			a.sql(`ALTER ROLE postgres PASSWORD 'su:per '; CREATE ROLE repl REPLICATION LOGIN PASSWORD 'su:per ';
				CREATE ROLE rewinder SUPERUSER LOGIN PASSWORD 'back'`)
			a.stop()
			cfg := a.Config()
			strict(&cfg)
			a.must("reconfigure", a.Reconfigure(cfg))
			a.startPrimary()
			b := nodeOn(t, "b", pgtest.EmptyDataDir(t), strict)
			b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
			b.startReplica(a).awaitStreaming(a)
			diverge(t, a, b)
			a.kill()
			b.promote()
			a.wantVerdict(b.checkpointed(), events.VerdictRewind)
			a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
			a.rejoin(b)
			if now, err := os.ReadFile(file); err != nil || !strings.HasSuffix(string(now), tc.lines) {
				t.Errorf("the file is now %q (%v)", now, err)
			}
		})
	}
}

// PostgreSQL applies SASLprep to a password unless that fails. The agent's driver has to do just the same.
var unusualPasswords = map[string]string{
	"full-width mark": "secret\uff01", "no-break space": "a\u00a0b", "soft hyphen": "a\u00adb", "only a soft hyphen": "\u00ad",
	"zero-width space": "a\u200bb", "ligature": "\ufb01sh", "combining accent": "e\u0301", "Roman numeral": "\u2168",
	"right to left": "\u05d0\ufb21\u05d1", "both directions": "a\u05d0\uff01", "right to left, then a digit": "\u0627\u00a01",
	"emoji": "\U0001f511\uff01", "private use": "\ue000\u00a0", "control character": "a\u0085\uff01", "tab": "a\t\uff01",
	"many combining marks": "a" + strings.Repeat("\u0301", 40), "Hangul letters": "\u1112\u1161\u11ab",
}

func TestUnusualPasswordsLogIn(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := secured(t, "a")
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary().must("create roles", a.PostBootstrap(a.ctx()))
	for name, password := range unusualPasswords {
		who := pgmgr.Credentials{Username: "Rewind", Password: password}
		if changed, err := a.SetPasswords(a.ctx(), who); err != nil || len(changed) != 1 {
			t.Fatalf("%s: changed %v: %v", name, changed, err)
		}
		conn, err := pgmgr.UpstreamSession(a.Config(), a.upstream(), who, false).Connect(a.ctx())
		pgmgr.HangUp(conn)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// initdb, the agent, pg_basebackup, the walreceiver and pg_rewind each get their password in another way.
func TestAllRolesWorkWithPasswordsThatPostgreSQLNormalizes(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := secured(t, "a"), secured(t, "b")
	for _, n := range []*node{a, b} {
		cfg := n.Config()
		cfg.Superuser.Password, cfg.Replication.Password, cfg.Rewind.Password = "secret\uff01", "\ufb01\u00ad:\u00a0", "\U0001f511\u05d0\uff01"
		n.must("reconfigure", n.Reconfigure(cfg))
	}
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary().must("create roles", a.PostBootstrap(a.ctx()))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	a.sqlSlots(b)
	b.startReplica(a).awaitStreaming(a)
	diverge(t, a, b)
	a.kill()
	b.promote()
	a.wantVerdict(b.checkpointed(), events.VerdictRewind)
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
}
