package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// StoreOptions say what store servers to run. Zero values mean the defaults.
type StoreOptions struct {
	Kind StoreKind
	// Program is the server's binary, and Dir the directory to create.
	Program, Dir string
	// Members is how many servers; 1 by default.
	Members int
	// Hosts, if set, returns the host of a server by its name. Otherwise all run on this host.
	Hosts func(name string) (Machine, error)
}

// Stores are the servers of one etcd or Consul cluster, s1, s2 and so on. Close ends them.
type Stores struct {
	Members []*StoreServer
	// Kubernetes is nil for other stores. If it is set, Members are its etcd, and a cluster needs it in its Options.
	Kubernetes *Kubernetes
}

// StartStore is StartStores for one server on this host.
func StartStore(ctx context.Context, k StoreKind, program, dir string) (*StoreServer, error) {
	s, err := startServers(ctx, StoreOptions{Kind: k, Program: program, Dir: dir})
	if err != nil {
		return nil, err
	}
	return s.Members[0], nil
}

// StartStores runs the servers and returns when all of them know a leader.
func StartStores(ctx context.Context, o StoreOptions) (*Stores, error) {
	if !o.Kind.OnKubernetes() {
		return startServers(ctx, o)
	}
	etcd := o
	etcd.Kind = Etcd3Store
	s, err := startServers(ctx, etcd)
	if err != nil {
		return nil, err
	}
	if err := s.startKubernetes(ctx, o); err != nil {
		return nil, fmt.Errorf("start Kubernetes: %w", errors.Join(err, s.Close()))
	}
	return s, nil
}

func startServers(ctx context.Context, o StoreOptions) (_ *Stores, err error) {
	s := &Stores{}
	defer func() {
		if err != nil {
			err = fmt.Errorf("start %s: %w", o.Kind.Program(), errors.Join(err, s.Close()))
		}
	}()
	if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return nil, err
	}
	for i := range max(o.Members, 1) {
		m := &StoreServer{kind: o.Kind, name: fmt.Sprintf("s%d", i+1), program: o.Program, machine: here{}}
		m.dir = filepath.Join(o.Dir, m.name)
		if o.Hosts != nil {
			if m.machine, err = o.Hosts(m.name); err != nil {
				return nil, err
			}
		}
		s.Members = append(s.Members, m)
		if err := m.lay(); err != nil {
			return nil, err
		}
	}
	for _, m := range s.Members {
		m.all = s.Members
		if err := m.Start(); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s, s.Await(ctx)
}

// Await returns when all servers answer and know a leader.
func (s *Stores) Await(ctx context.Context) error {
	for _, m := range s.Members {
		if err := m.Await(ctx); err != nil {
			return err
		}
	}
	return nil
}

// SectionOf returns the store's section for the configuration of node number i. With etcd it names all servers. With
// Consul an agent uses only one server, so the nodes are assigned round-robin.
func (s *Stores) SectionOf(i int) string {
	if s.Members[0].kind == ConsulStore || len(s.Members) == 1 {
		return s.Members[i%len(s.Members)].Section()
	}
	addrs := make([]string, len(s.Members))
	for i, m := range s.Members {
		addrs[i] = m.Addr()
	}
	return fmt.Sprintf("%s:\n  hosts: [%s]\n", s.Members[0].kind, strings.Join(addrs, ", "))
}

// Member returns the server of that name, nil if there is none.
func (s *Stores) Member(name string) *StoreServer {
	for _, m := range s.Members {
		if m.name == name {
			return m
		}
	}
	return nil
}

var errNoStoreLeader = errors.New("no server that answers names one")

// Leader returns the store's leader, according to the first server that knows one.
func (s *Stores) Leader(ctx context.Context) (*StoreServer, error) {
	var last error
	for _, m := range s.Members {
		leader, err := m.leader(ctx)
		if err == nil {
			return leader, nil
		}
		last = err
	}
	return nil, fmt.Errorf("find the store's leader: %w: %w", errNoStoreLeader, last)
}

// leader returns the store's leader according to this server.
func (s *StoreServer) leader(ctx context.Context) (*StoreServer, error) {
	if s.kind == ConsulStore {
		said, err := s.get(ctx, "/v1/status/leader")
		if err != nil {
			return nil, err
		}
		for _, m := range s.all {
			if strings.Trim(strings.TrimSpace(said), `"`) == at(m.machine, m.port[2]) {
				return m, nil
			}
		}
		return nil, errNoStoreLeader
	}
	_, leader, err := s.etcdStatus(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range s.all {
		if id, _, err := m.etcdStatus(ctx); err == nil && id == leader {
			return m, nil
		}
	}
	return nil, errNoStoreLeader
}

// etcdStatus returns the IDs of this server and of its leader.
func (s *StoreServer) etcdStatus(ctx context.Context) (id, leader string, err error) {
	said, err := s.post(ctx, "/v3/maintenance/status", "{}")
	if err != nil {
		return "", "", err
	}
	var status struct {
		Header struct {
			MemberID string `json:"member_id"`
		}
		Leader string
	}
	if err := json.Unmarshal([]byte(said), &status); err != nil {
		return "", "", fmt.Errorf("read the status of %s: %w", s.name, err)
	}
	return status.Header.MemberID, status.Leader, nil
}

// MoveLeader transfers the store's leadership to another server, and returns the old and the new leader. On a busy host
// the old leader may win the election again, and the transfer is then repeated.
func (s *Stores) MoveLeader(ctx context.Context) (from, to *StoreServer, err error) {
	if len(s.Members) < 2 {
		return nil, nil, errors.New("move the store's leader: there is one server only")
	}
	if from, err = s.Leader(ctx); err != nil {
		return nil, nil, err
	}
	if err := Insist(ctx, func() error { to, err = s.handOver(ctx, from); return err }); err != nil {
		return from, nil, fmt.Errorf("move the store's leader: %w", err)
	}
	return from, to, nil
}

// handOverTimeout is the time after which a transfer is repeated.
const handOverTimeout = 3 * time.Second

// handOver asks once, and waits for another leader.
func (s *Stores) handOver(ctx context.Context, from *StoreServer) (*StoreServer, error) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	var err error
	if from.kind == ConsulStore {
		_, err = from.post(ctx, "/v1/operator/raft/transfer-leader", "")
	} else {
		err = from.moveEtcd(ctx)
	}
	if err != nil {
		return nil, err
	}
	var to *StoreServer
	err = Insist(ctx, func() error {
		if to, err = s.Leader(ctx); to == from {
			return fmt.Errorf("%s still leads", from.name)
		}
		return err
	})
	return to, err
}

// moveEtcd hands over to the first other server that answers.
func (s *StoreServer) moveEtcd(ctx context.Context) error {
	for _, m := range s.all {
		if m == s {
			continue
		}
		id, _, err := m.etcdStatus(ctx)
		if err != nil {
			continue
		}
		return s.transferEtcd(ctx, id)
	}
	return errors.New("no other server answers")
}

func (s *StoreServer) transferEtcd(ctx context.Context, id string) error {
	_, err := s.post(ctx, "/v3/maintenance/transfer-leadership", `{"targetID": "`+id+`"}`)
	return err
}

// MakeLeader returns when that server leads the store. It works only with etcd.
func (s *Stores) MakeLeader(ctx context.Context, to *StoreServer) error {
	if to.kind != Etcd3Store {
		return fmt.Errorf("make %s the store's leader: only etcd's leader can be chosen", to.name)
	}
	err := Insist(ctx, func() error {
		id, leader, err := to.etcdStatus(ctx)
		if err != nil || id == leader {
			return err
		}
		from, err := s.Leader(ctx)
		if err != nil {
			return err
		}
		return errors.Join(fmt.Errorf("%s leads", from.name), from.transferEtcd(ctx, id))
	})
	if err != nil {
		return fmt.Errorf("make %s the store's leader: %w", to.name, err)
	}
	return nil
}

func (s *StoreServer) post(ctx context.Context, path, payload string) (string, error) {
	return s.send(ctx, http.MethodPost, path, payload)
}

// Defragment has a server of etcd rewrite its database.
func (s *StoreServer) Defragment(ctx context.Context) error {
	_, err := s.post(ctx, "/v3/maintenance/defragment", "{}")
	return err
}

// EndSession destroys the session of Consul that holds the key.
func (s *StoreServer) EndSession(ctx context.Context, key string) error {
	said, err := s.send(ctx, http.MethodGet, "/v1/kv/"+key, "")
	if err != nil {
		return err
	}
	var found []struct{ Session string }
	if err := json.Unmarshal([]byte(said), &found); err != nil || len(found) != 1 || found[0].Session == "" {
		return fmt.Errorf("no session holds %s: %s", key, said)
	}
	_, err = s.send(ctx, http.MethodPut, "/v1/session/destroy/"+found[0].Session, "")
	return err
}

func (s *StoreServer) send(ctx context.Context, method, path, payload string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*lookTimeout)
	defer cancel()
	return fetchOK(ctx, http.DefaultClient, method, "http://"+s.Addr()+path, payload)
}

// Close ends all servers.
func (s *Stores) Close() error {
	var errs []error
	if s.Kubernetes != nil {
		errs = append(errs, s.Kubernetes.Close())
	}
	for _, m := range s.Members {
		errs = append(errs, m.Close())
	}
	return errors.Join(errs...)
}

// Name returns the name of the server, which is also that of its host.
func (s *StoreServer) Name() string { return s.name }

// Machine returns the host that the server runs on.
func (s *StoreServer) Machine() Machine { return s.machine }

// Kill ends the server by SIGKILL, also a frozen one, and waits for its end. Start starts it again.
func (s *StoreServer) Kill() error { return s.process.Kill() }

// Freeze stops the server with SIGSTOP until Thaw.
func (s *StoreServer) Freeze() error { return s.process.Signal(unix.SIGSTOP) }

// Thaw undoes Freeze.
func (s *StoreServer) Thaw() error { return s.process.Signal(unix.SIGCONT) }

// Tail returns the last lines of the server's log, for reports.
func (s *StoreServer) Tail(lines int) string { return s.process.Tail(lines) }
