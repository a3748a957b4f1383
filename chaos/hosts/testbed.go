package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/sandbox"
)

// Options of a testbed. Zero values mean the defaults.
type Options struct {
	// Dir is the testbed's directory, which is made. Its path must be short: sockets lie in it.
	Dir string
	// Cluster holds the cluster's options. The testbed sets Dir, Store, StoreOf, Hosts and Disks.
	Cluster sandbox.Options
	// Store is the DCS, by default the embedded one. Program is the path of its server binary. Members is the number of
	// servers, each on its own host, by default 1.
	Store   sandbox.StoreKind
	Program string
	Members int
	// Disks are small file systems of their own on each node.
	Disks []sandbox.Disk
	// Room is added to the size of each of them, in bytes.
	Room int64
	// Segment adds a shared segment; see Net.Segment.
	Segment bool
	// Names makes the members know each other and the store's servers by name; see Net.ServeNames.
	Names bool
	// Application adds a host of that name, on which nothing runs yet.
	Application bool
}

// Application is the name of the host for clients.
const Application = "app"

// Site is a whole testbed, not one data centre: a cluster and the servers of its store, on the hosts n1, n2, …, s1, s2, …
// Its methods may be called from several goroutines, Close once.
type Site struct {
	Net     *Net
	Cluster *sandbox.Cluster
	// Stores is nil when the agents are their own store.
	Stores *sandbox.Stores
	// NameServers is nil without Options.Names.
	NameServers *NameServers

	dir   string
	keep  bool
	disks map[diskOf]*disk
}

// Raise makes the hosts and the cluster's directories, and starts the store; Cluster.PowerOn starts
// the rest. The program must be Inside.
func Raise(ctx context.Context, o Options) (_ *Site, err error) {
	s := &Site{dir: o.Dir, keep: o.Cluster.Keep, disks: map[diskOf]*disk{}}
	if s.Net, err = NewNet(); err != nil {
		return nil, err
	}
	if o.Segment {
		if err := s.Net.Segment(); err != nil {
			return nil, err
		}
	}
	if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the testbed's directory: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.dir, err = filepath.EvalSymlinks(o.Dir); err != nil {
		return nil, fmt.Errorf("make the testbed's directory: %w", err)
	}
	c := o.Cluster
	c.Dir, c.Store, c.StoreOf, c.Disks, c.Hosts = filepath.Join(s.dir, "c"), "", nil, nil, s.machine
	if o.Store != "" && o.Store != sandbox.RaftStore {
		s.Stores, err = sandbox.StartStores(ctx, sandbox.StoreOptions{
			Kind: o.Store, Program: o.Program, Dir: filepath.Join(s.dir, "s"), Members: o.Members, Hosts: s.machine,
		})
		if err != nil {
			return nil, err
		}
		c.StoreOf, c.Kubernetes = s.Stores.SectionOf, s.Stores.Kubernetes
	}
	if o.Names {
		c.Domain, c.StoreOf = Domain, s.byName(c.StoreOf)
	}
	c.Disks = func(node string, d sandbox.Disk) string {
		if !slices.Contains(o.Disks, d) {
			return ""
		}
		return filepath.Join(mountPoint(c.Dir, node, d), "d")
	}
	if s.Cluster, err = sandbox.New(c); err != nil {
		return nil, err
	}
	for _, n := range s.Cluster.Nodes() {
		for _, d := range o.Disks {
			if err := s.mount(n.Name(), d, o.Room); err != nil {
				return nil, err
			}
		}
	}
	if o.Application {
		_, err = s.Net.Host(Application)
	}
	if o.Names && err == nil { // last, because the hosts don't see later mounts
		s.NameServers, err = s.Net.ServeNames(s.dir)
	}
	return s, err
}

// byName replaces the addresses of the store's servers in a section by their names.
func (s *Site) byName(section func(int) string) func(int) string {
	if section == nil {
		return nil
	}
	return func(node int) string {
		text := section(node)
		for _, m := range s.Stores.Members {
			text = strings.ReplaceAll(text, m.Machine().Addr()+":", m.Name()+"."+Domain+":")
		}
		return text
	}
}

func (s *Site) machine(name string) (sandbox.Machine, error) { return s.Net.Host(name) }

// Host returns the host of that name, nil if there is none.
func (s *Site) Host(name string) *Host {
	s.Net.mu.Lock()
	defer s.Net.mu.Unlock()
	return s.Net.find(name)
}

// Names are those of all hosts: the nodes, then the witnesses or the store's servers, then the application's.
func (s *Site) Names() []string {
	var names []string
	for _, n := range s.Cluster.Nodes() {
		names = append(names, n.Name())
	}
	for _, w := range s.Cluster.Witnesses() {
		names = append(names, w.Name())
	}
	if s.Stores != nil {
		for _, m := range s.Stores.Members {
			names = append(names, m.Name())
		}
	}
	if s.Host(Application) != nil {
		names = append(names, Application)
	}
	return names
}

// KeepFolder makes Close leave the directory in place for inspection. The contents of small disks are lost anyway.
func (s *Site) KeepFolder() {
	s.keep = true
	s.Cluster.KeepFolder()
}

// Close ends everything that runs on the hosts, and removes them and the directory, unless that is to
// be kept.
func (s *Site) Close() error {
	var errs []error
	if s.Cluster != nil {
		for _, n := range s.Cluster.Nodes() {
			errs = append(errs, n.KillNode()) // a disk can be unmounted only when no process uses it
		}
	}
	for _, d := range s.disks {
		errs = append(errs, d.unmount())
	}
	if s.Cluster != nil {
		errs = append(errs, s.Cluster.Close())
	}
	if s.Stores != nil {
		errs = append(errs, s.Stores.Close())
	}
	if s.NameServers != nil {
		errs = append(errs, s.NameServers.Close())
	}
	errs = append(errs, s.Net.Close())
	if !s.keep {
		if err := os.RemoveAll(s.dir); err != nil {
			errs = append(errs, fmt.Errorf("remove the testbed's directory: %w", err))
		}
	}
	return errors.Join(errs...)
}
