package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// StoreKind names where a sandbox's agents keep their state, as a configuration does.
type StoreKind string

// The stores that a sandbox knows.
const (
	RaftStore   StoreKind = "raft" // in the agents themselves: no server
	Etcd3Store  StoreKind = "etcd3"
	ConsulStore StoreKind = "consul"
)

// StoreKinds lists them, the default first.
func StoreKinds() []StoreKind { return []StoreKind{RaftStore, Etcd3Store, ConsulStore} }

// Program returns the name of the store's server binary, or "" for the embedded store. For Kubernetes it is the
// etcd behind the API server.
func (k StoreKind) Program() string {
	switch k {
	case Etcd3Store, ConfigMapsStore, EndpointsStore:
		return "etcd"
	case ConsulStore:
		return "consul"
	default:
		return ""
	}
}

// Timings returns the shortest ttl, loop_wait and retry_timeout that work on this store for agents on one host.
func (k StoreKind) Timings() (ttl, loopWait, retryTimeout time.Duration) {
	switch k {
	case Etcd3Store:
		return 3 * time.Second, time.Second, time.Second
	case ConfigMapsStore, EndpointsStore:
		return 10 * time.Second, time.Second, 3 * time.Second
	case ConsulStore: // Consul expires no session in less than 20 s
		return 20 * time.Second, time.Second, 3 * time.Second
	default:
		return 2 * time.Second, time.Second, time.Second
	}
}

// FindStore returns the path of the store's server binary. It tries named, then PATH, then the newest build of
// scripts/etcd-server.sh or scripts/consul-server.sh. It returns "" for the embedded store.
func FindStore(k StoreKind, named string) (string, error) {
	program := k.Program()
	if program == "" {
		return "", nil
	}
	if named != "" {
		program = named
	}
	path, err := exec.LookPath(program)
	if err != nil && named == "" {
		if built := builtStore(program); built != "" {
			return built, nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("find a server of %s: %w; install one, or name its program", k, err)
	}
	return filepath.Abs(path)
}

// builtStore returns the binary that the script in scripts/ built last, or "".
func builtStore(program string) (newest string) {
	cache, err := os.UserCacheDir() // as the scripts have it
	if err != nil {
		return ""
	}
	found, _ := filepath.Glob(filepath.Join(cache, "regent", program+"-*", program)) // the pattern is fine
	var at time.Time
	for _, path := range found {
		if info, err := os.Stat(path); err == nil && info.Mode()&0o111 != 0 && info.ModTime().After(at) {
			newest, at = path, info.ModTime()
		}
	}
	return newest
}

// StoreServer is one server of etcd or Consul, used by a sandbox only. Its methods may be called
// from several goroutines.
type StoreServer struct {
	kind     StoreKind
	name     string
	dir      string
	program  string
	machine  Machine
	reserved ports
	port     [3]int         // for clients, for its peers, and Consul's for servers or etcd's with TLS
	all      []*StoreServer // of its cluster, itself included
	process  procs.Server
	// tlsFlags and login are empty unless Secure was called.
	tlsFlags []string
	login    string
}

// storeTimeout bounds the wait for a server's first answer.
const storeTimeout = 20 * time.Second

// lay makes the directory and takes the ports.
func (s *StoreServer) lay() error {
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return err
	}
	s.process.Log = filepath.Join(s.dir, "log")
	for i := range s.port {
		var err error
		if s.port[i], err = s.reserved.take(); err != nil {
			return err
		}
	}
	return nil
}

// Start starts the server with the data of its previous run. It does not wait for the server to answer; Await does.
func (s *StoreServer) Start() error {
	cmd := exec.Command(s.program, append(s.arguments(), s.tlsFlags...)...)
	cmd.Dir = s.dir
	if err := s.process.Start(cmd, s.machine.Start); err != nil {
		return fmt.Errorf("start server %s: %w", s.name, err)
	}
	return nil
}

func (s *StoreServer) arguments() []string {
	data := filepath.Join(s.dir, "data")
	if s.kind == ConsulStore {
		args := []string{
			"agent", "-server", fmt.Sprintf("-bootstrap-expect=%d", len(s.all)), "-data-dir", data, "-node=" + s.name, "-log-level=warn",
			"-bind=" + s.machine.Addr(), "-client=" + s.machine.Addr(), fmt.Sprintf("-http-port=%d", s.port[0]),
			fmt.Sprintf("-serf-lan-port=%d", s.port[1]),
			fmt.Sprintf("-server-port=%d", s.port[2]), "-serf-wan-port=-1", "-dns-port=-1", "-grpc-port=-1", "-grpc-tls-port=-1",
			"-hcl=performance { raft_multiplier = 1 } disable_update_check = true connect { enabled = false } autopilot { " +
				"cleanup_dead_servers = false }",
		}
		for _, other := range s.all {
			if other != s {
				args = append(args, "-retry-join="+at(other.machine, other.port[1]), "-retry-interval=1s")
			}
		}
		return args
	}
	client, peer := "http://"+s.Addr(), "http://"+at(s.machine, s.port[1])
	var cluster []string
	for _, member := range s.all {
		cluster = append(cluster, member.name+"=http://"+at(member.machine, member.port[1]))
	}
	return []string{
		"--name", s.name, "--data-dir", data, "--initial-cluster", strings.Join(cluster, ","),
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--heartbeat-interval", "100", "--election-timeout", "500", "--log-level", "info", "--logger", "zap",
	}
}

// Await returns when the server answers and knows a leader, which may be itself.
func (s *StoreServer) Await(ctx context.Context) error {
	path, ready := "/health", `"true"`
	if s.kind == ConsulStore {
		path, ready = "/v1/status/leader", ":"
	}
	gone := s.process.Gone()
	var last error
	for {
		var said string
		if said, last = s.get(ctx, path); last == nil && strings.Contains(said, ready) {
			return nil
		}
		select {
		case <-gone:
			return s.quote(errors.New("it ended by itself"))
		case <-ctx.Done():
			return s.quote(fmt.Errorf("it doesn't answer: %w", errors.Join(context.Cause(ctx), last)))
		case <-time.After(pollEvery):
		}
	}
}

// quote adds the end of the server's log to an error.
func (s *StoreServer) quote(err error) error {
	return fmt.Errorf("wait for server %s: %w\n%s", s.name, err, s.process.Tail(20))
}

// get sends a GET request with a short timeout, because a frozen server never answers.
func (s *StoreServer) get(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	return s.send(ctx, http.MethodGet, path, "")
}

// Section is the section of a configuration that names the server.
func (s *StoreServer) Section() string {
	if s.login != "" {
		return fmt.Sprintf("%s:\n  host: %s\n%s", s.kind, at(s.machine, s.port[2]), s.login)
	}
	return fmt.Sprintf("%s:\n  host: %s\n", s.kind, s.Addr())
}

// Addr is where it serves clients.
func (s *StoreServer) Addr() string { return at(s.machine, s.port[0]) }

// Calls returns how many requests an etcd server has received, including those on watches and through its JSON gateway.
func (s *StoreServer) Calls(ctx context.Context) (sum float64, err error) {
	samples, err := fetchMetrics(ctx, http.DefaultClient, "http://"+s.Addr())
	for _, sample := range samples {
		counter := "grpc_server_started_total" // the end of a renewal's stream would count as a message too
		if slices.Contains(sample.Labels, "grpc_method=Watch") {
			counter = "grpc_server_msg_received_total"
		}
		if sample.Name == counter {
			sum += sample.Value
		}
	}
	if sum == 0 {
		return 0, cmp.Or(err, errors.New("etcd's metrics count no request"))
	}
	return sum, nil
}

// Close ends the server and waits for its end. What it wrote stays in its directory.
func (s *StoreServer) Close() error {
	return errors.Join(s.Kill(), s.reserved.release())
}
