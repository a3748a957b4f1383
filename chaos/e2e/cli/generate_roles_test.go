package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Without a standby, no role can be identified as the replication role, whatever its name.
func TestAConsumersRoleIsNotTakenForReplication(t *testing.T) {
	data, port, sockets := pgtest.DataDir(t), pgtest.FreePort(t), pgtest.SocketDir(t)
	conf := fmt.Sprintf("listen_addresses = ''\nport = %d\nunix_socket_directories = '%s'\nwal_level = logical\n"+
		"synchronous_commit = local\nsynchronous_standby_names = 'ANY 2 (a, b, c)'\n", port, sockets)
	for name, text := range map[string]string{"postgresql.conf": conf, "pg_hba.conf": "local all all trust\n"} {
		if err := os.WriteFile(filepath.Join(data, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	control := filepath.Join(pgtest.BinDir(t), "pg_ctl")
	command(t, 0, control, "start", "-w", "-D", data, "-l", filepath.Join(t.TempDir(), "log"))
	t.Cleanup(func() {
		if out, err := exec.Command(control, "stop", "-m", "immediate", "-D", data).
			CombinedOutput(); err != nil { //nolint:noctx // the test's has ended
			t.Errorf("stop PostgreSQL: %v: %s", err, out)
		}
	})
	where := fmt.Sprintf("host=%s port=%d dbname=postgres user=", sockets, port)
	for _, session := range [][2]string{
		{"postgres", "CREATE ROLE replicator LOGIN REPLICATION"},
		{"replicator replication=database", "CREATE_REPLICATION_SLOT passing TEMPORARY LOGICAL pgoutput"},
	} {
		conn, err := pgconn.Connect(t.Context(), where+session[0])
		if err == nil {
			defer conn.Conn().Close()
			err = conn.Exec(t.Context(), session[1]).Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	out := command(t, 0, pgtest.Binary(t, "regent"), "config", "generate", "--dsn", where+"postgres")
	for _, want := range []string{"username: regent_replicator", "CREATE ROLE regent_replicator", "synchronous_mode: quorum",
		"synchronous_node_count: 2"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing:\n%s", want, out)
		}
	}
	if strings.Contains(out, "passing") || strings.Contains(out, "ANY 2") {
		t.Errorf("a temporary slot, or the list of standbys, is kept:\n%s", out)
	}
}
