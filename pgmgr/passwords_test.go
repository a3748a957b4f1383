package pgmgr

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/internal/spec"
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
			strict := func(c *spec.Config) {
				c.Replication, c.Rewind = Credentials{Username: "repl", Password: tc.configured}, Credentials{Username: "rewinder"}
				c.PgHBA, c.PgPassFile = []string{"local all all md5", "host all,replication all all md5"}, file
			}
			a := newNode(t, "a").startPrimary()
			a.must("write the file", os.WriteFile(file, []byte(tc.lines), 0o600))
			a.sql(`ALTER ROLE postgres PASSWORD 'su:per '; CREATE ROLE repl REPLICATION LOGIN PASSWORD 'su:per ';
				CREATE ROLE rewinder SUPERUSER LOGIN PASSWORD 'back'`)
			a.stop()
			cfg := a.config()
			strict(&cfg)
			a.must("reconfigure", a.Reconfigure(Config(cfg)))
			a.startPrimary()
			b := nodeOn(t, "b", pgtest.EmptyDataDir(t), strict)
			b.must("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}))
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
