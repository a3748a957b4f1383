package consultest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/dcstest"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Find returns the path of a Consul server. It prefers CONSUL_BIN, then one next to this binary (see
// testcluster.Main), then the one that scripts/consul-server.sh builds, and then the one in PATH.
func Find() (string, error) {
	candidates := []string{os.Getenv("CONSUL_BIN")}
	if self, err := os.Executable(); err == nil {
		candidates = append(candidates, filepath.Join(filepath.Dir(self), "consul"))
	}
	cache := os.Getenv("XDG_CACHE_HOME")
	if home, err := os.UserHomeDir(); cache == "" && err == nil {
		cache = filepath.Join(home, ".cache")
	}
	built, err := filepath.Glob(filepath.Join(cache, "regent", "consul-*", "consul"))
	if err != nil {
		return "", fmt.Errorf("look for consul: %w", err)
	}
	candidates = append(candidates, built...)
	if path, err := exec.LookPath("consul"); err == nil {
		candidates = append(candidates, path)
	}
	for _, c := range candidates {
		if info, err := os.Stat(c); err == nil && info.Mode().IsRegular() {
			return c, nil
		}
	}
	return "", errors.New("no Consul server on this host: scripts/consul-server.sh builds one, or set CONSUL_BIN")
}

// Binary finds the server, or skips the test, which fails instead when CI is set.
func Binary(t testing.TB) string {
	t.Helper()
	path, err := Find()
	switch {
	case err == nil:
	case os.Getenv("CI") != "":
		t.Fatal(err)
	default:
		t.Skip(err)
	}
	return path
}

// Server is a dedicated Consul server, which can be killed, frozen and restarted on the same disk. Only Get may be
// called concurrently.
type Server struct {
	// HTTP is host:port of its API, HTTPS when it speaks TLS.
	HTTP string
	// Token is used for the harness's own requests.
	Token string
	// Folder is the directory with its data, its log and its configuration.
	Folder string

	binary  string
	config  map[string]any
	process procs.Server
}

// quick are the settings of a server that elects and ends sessions in a second or two.
func quick(dir string) map[string]any {
	return map[string]any{
		"server": true, "data_dir": filepath.Join(dir, "data"), "node_name": filepath.Base(dir),
		"client_addr": "127.0.0.1", "bind_addr": "127.0.0.1", "bootstrap_expect": 1, "log_level": "warn",
		"session_ttl_min": "250ms", "performance": map[string]any{"raft_multiplier": 1, "rpc_hold_timeout": "1s"},
		"leave_on_terminate": false, "skip_leave_on_interrupt": true, "disable_update_check": true,
		"connect": map[string]any{"enabled": false}, "disable_remote_exec": true,
		"autopilot": map[string]any{"cleanup_dead_servers": false}, "retry_interval": "500ms",
		"limits": map[string]any{"http_max_conns_per_client": 2000},
		"ports": map[string]any{
			"http": FreePort(), "dns": -1, "grpc": -1, "grpc_tls": -1, "serf_wan": -1,
			"serf_lan": FreePort(), "server": FreePort(),
		},
	}
}

// FreePort returns an unused port. If there is none it returns 0, which Consul refuses.
func FreePort() int {
	port, err := dcstest.FreePort()
	if err != nil {
		return 0
	}
	return port
}

// Start starts a server with the quick settings, overridden by settings. The server is stopped when the test ends.
func Start(t testing.TB, name string, settings map[string]any) *Server {
	t.Helper()
	s := &Server{binary: Binary(t), Folder: filepath.Join(t.TempDir(), name)}
	s.process.Log = filepath.Join(s.Folder, "log")
	if err := os.MkdirAll(s.Folder, 0o700); err != nil {
		t.Fatal(err)
	}
	s.config = quick(s.Folder)
	maps.Copy(s.config, settings)
	ports := s.config["ports"].(map[string]any)
	s.HTTP = fmt.Sprintf("127.0.0.1:%d", ports["http"])
	if https, ok := ports["https"]; ok {
		s.HTTP = fmt.Sprintf("127.0.0.1:%d", https)
	}
	t.Cleanup(func() {
		if err := s.Kill(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("%s says:\n%s", name, s.process.Tail(40))
		}
	})
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	return s
}

// StartClient starts a Consul agent in client mode, as most hosts run one, and joins it to one server. Unlike Consul's
// default, it does not leave the cluster when it is signaled to stop.
func StartClient(t testing.TB, name string, of *Server, settings map[string]any) *Server {
	t.Helper()
	lan := of.config["ports"].(map[string]any)["serf_lan"]
	client := map[string]any{"server": false, "bootstrap_expect": 0, "retry_join": []string{fmt.Sprintf("127.0.0.1:%d", lan)}}
	maps.Copy(client, settings)
	return Start(t, name, client)
}

// Start starts it again, on its disk and its ports.
func (s *Server) Start() error {
	text, err := json.Marshal(s.config)
	if err != nil {
		return err
	}
	file := filepath.Join(s.Folder, "config.json")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	if err := s.process.Start(exec.Command(s.binary, "agent", "-config-file", file), nil); err != nil {
		return fmt.Errorf("start consul: %w", err)
	}
	return nil
}

// Kill ends the server at once, and waits.
func (s *Server) Kill() error { return s.process.Kill() }

// Signal sends a signal, and waits for the server's end if it is told to.
func (s *Server) Signal(sig syscall.Signal, wait bool) error {
	gone := s.process.Gone()
	if err := s.process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal consul: %w", err)
	}
	if wait && gone != nil {
		<-gone
	}
	return nil
}

// Get asks the server's API and returns its answer's text, or "".
func (s *Server) Get(ctx context.Context, path string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.HTTP+path, nil)
	if err != nil {
		return ""
	}
	r.Header.Set("X-Consul-Token", s.Token)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	text := make([]byte, 4096)
	n, _ := resp.Body.Read(text)
	if resp.StatusCode != http.StatusOK {
		return ""
	}
	return strings.TrimSpace(string(text[:n]))
}

// RPC is the address at which other servers know this one.
func (s *Server) RPC() string {
	address := s.config["bind_addr"]
	if told, ok := s.config["advertise_addr"]; ok {
		address = told
	}
	return fmt.Sprintf("%s:%d", address, s.config["ports"].(map[string]any)["server"])
}

// Name returns the server's node name.
func (s *Server) Name() string { return filepath.Base(s.Folder) }
