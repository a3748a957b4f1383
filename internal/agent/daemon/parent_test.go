package daemon

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// These tests are not parallel, because a Parent reaps all children of the process.
func TestAFailedAgentIsRestartedWhilePostgresRuns(t *testing.T) {
	const ending = `[ "$` + parentVariable + `" = "$PPID end" ]`
	for name, c := range map[string]struct {
		postgres bool
		children []string
		code     int
	}{
		"it is killed, panics, and ends": {true, []string{"kill -KILL $$", "exit 2", "! " + ending}, 0},
		"PostgreSQL is down":             {false, []string{"kill -KILL $$"}, 137},
		"it dies of the SIGTERM":         {true, []string{"kill $PPID; exec sleep 60", ending}, 0},
		"its shutdown fails twice":       {true, []string{"kill $PPID; exec sleep 60", "exit 3"}, 3},
		"it dies of a SIGHUP":            {true, []string{"kill -HUP $PPID; exec sleep 60", "! " + ending}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p, started := Parent{restarts: func() bool { return c.postgres }}, 0
			code := p.run(func() *exec.Cmd {
				if started++; started > len(c.children) {
					t.Fatalf("it was started %d times", started)
				}
				return exec.CommandContext(t.Context(), "sh", "-c", c.children[started-1])
			})
			if code != c.code || started != len(c.children) {
				t.Errorf("exit code %d after %d starts, want %d after %d", code, started, c.code, len(c.children))
			}
		})
	}
}

func TestOnlyAnAgentOnKubernetesInAPodGetsRestarted(t *testing.T) {
	for _, c := range []struct{ host, store, args, want string }{
		{"127.0.0.1", "kubernetes: {namespace: db}", "agent FILE", "/data"},
		{"", "kubernetes: {namespace: db}", "agent FILE", ""},
		{"127.0.0.1", "etcd3: {host: '127.0.0.1:1'}", "agent FILE", ""},
		{"127.0.0.1", "kubernetes: {namespace: db}", "agent FILE --check", ""},
		{"127.0.0.1", "kubernetes: {namespace: db}", "witness FILE", ""},
		{"127.0.0.1", "kubernetes: [", "agent FILE", ""},
	} {
		file := filepath.Join(t.TempDir(), "patroni.yml")
		if err := os.WriteFile(file, []byte("scope: shop\nname: a\npostgresql: {data_dir: /data}\n"+c.store), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("KUBERNETES_SERVICE_HOST", c.host)
		if got := dataDirInPod(strings.Fields(strings.Replace(c.args, "FILE", file, 1))); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
