package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// command runs a program and returns all that it printed.
func command(t *testing.T, code int, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil && code == 0 || err == nil && code != 0 {
		t.Fatalf("%s %s: %v, want exit code %d\n%s", filepath.Base(name), strings.Join(args, " "), err, code, out)
	}
	return string(out)
}

// diskDir returns a directory with a short name, on a disk. A test's usual directories may be in memory, of which Regent warns.
func diskDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "regent")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// onDisk gives the file a realistic run directory.
func onDisk(t *testing.T, file string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, append(text, "\nregent:\n  run_dir: "+diskDir(t)+"\n"...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestAGeneratedFileIsTheServers(t *testing.T) {
	bin, data, port, sockets := pgtest.BinDir(t), pgtest.DataDir(t), pgtest.FreePort(t), pgtest.SocketDir(t)
	conf := fmt.Sprintf("listen_addresses = '127.0.0.1, ::1'\nport = %d\nunix_socket_directories = '%s'\nwork_mem = 8MB\n"+
		"max_connections = 77\narchive_command = 'cp %%p /archive/%%f'\ncluster_name = shop\n", port, sockets)
	if err := os.WriteFile(filepath.Join(data, "postgresql.conf"), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	control := filepath.Join(bin, "pg_ctl")
	command(t, 0, control, "start", "-w", "-D", data, "-l", filepath.Join(t.TempDir(), "log"))
	t.Cleanup(func() {
		if out, err := exec.Command(control, "stop", "-m", "immediate", "-D", data).
			CombinedOutput(); err != nil { //nolint:noctx // the test's has ended
			t.Errorf("stop PostgreSQL: %v: %s", err, out)
		}
	})
	regent, file := pgtest.Binary(t, "regent"), filepath.Join(t.TempDir(), "patroni.yml")
	where := fmt.Sprintf("host=%s port=%d user=postgres password=secret", sockets, port)
	command(t, 0, regent, "config", "generate", "--dsn", where, file)
	onDisk(t, file)
	command(t, 0, regent, "config", "validate", file)
	if out := command(t, 1, regent, "config", "generate", "--dsn", where, file); !strings.Contains(out, "exists; --force replaces it") {
		t.Errorf("a file that exists: %s", out)
	}
	c, err := config.Load(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	d, _ := config.ParseDynamic(c.Bootstrap.DCS)
	s, problems := config.Effective(c, d, 0)
	if len(problems) > 0 {
		t.Errorf("settings without effect: %v", problems)
	}
	commandLine := map[string]string{}
	for _, p := range s.CommandLine {
		commandLine[p.Key] = p.Value
	}
	got := []string{
		commandLine["listen_addresses"], commandLine["port"], commandLine["cluster_name"], commandLine["max_connections"],
		s.Postgres.Parameters["work_mem"], s.Postgres.Parameters["archive_command"], s.Postgres.DataDir, s.Postgres.Superuser.Password.Reveal(),
	}
	want := []string{"127.0.0.1,::1", fmt.Sprint(port), "shop", "77", "8MB", "cp %p /archive/%f", data, "secret"}
	if strings.Join(got, "|") != strings.Join(want, "|") {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if hba := strings.Join(s.Postgres.PgHBA, "\n"); !strings.Contains(hba, "replication") || strings.Contains(hba, "#") {
		t.Errorf("pg_hba: %s", hba)
	}
	// The same with Patroni's options, which also inspect the host.
	command(t, 0, regent, "agent", "--generate-config", "--dsn", where, file)
	onDisk(t, file)
	if out := command(t, 1, regent, "agent", "--validate-config", file); !strings.Contains(out, "postgresql.listen 127.0.0.1,::1:") {
		t.Errorf("a taken port: %s", out)
	}
	if out := command(t, 0, regent, "agent", "--validate-config", "--ignore-listen-port", file); out != "" {
		t.Errorf("nothing is wrong: %s", out)
	}
	if out := command(t, 0, regent, "agent", "--validate-config", "-i", "-p", file); !strings.HasPrefix(out, "scope: shop\n") ||
		strings.Contains(out, "secret") {
		t.Errorf("--print: %s", out)
	}
}
