package testbed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// Options of a testbed. Zero values mean the defaults.
type Options struct {
	// Dir is created for the testbed. Its path must be short, because it holds sockets. The production profile gets a directory
	// beside it, whose name ends in "p".
	Dir string
	// Cluster holds the cluster's options, except its directory, store, hosts and disks.
	Cluster sandbox.Options
	// Program is what the members run; Regent by default.
	Program sandbox.Program
	// Store is the DCS, by default the embedded one. Server is the path of its binary, by default in Cluster.Bin. Servers is how
	// many of them run, by default 1.
	Store   sandbox.StoreKind
	Server  string
	Servers int
	// Profile puts the cluster on the production profile; nil means an empty database.
	Profile *production.Sizes
	// Volumes puts each data directory on a file system that can hang. That excludes hosts, and needs ServeVolumes in the parent of Dir.
	Volumes bool

	// The others need hosts.

	// Disks are small file systems of their own on each node. Room is added to the size of each, in bytes.
	Disks []sandbox.Disk
	Room  int64
	// Segment adds a shared segment; see Net.Segment.
	Segment bool
	// Names makes the members know each other and the store's servers by name; see Net.ServeNames.
	Names bool
	// Application adds a host of that name, on which nothing runs yet.
	Application bool
}

// Application is the name of the host for clients.
const Application = "app"

// Testbed is a cluster with the servers of its store. If the process is Inside, they are on the hosts n1, n2, …, s1, s2, …
// Its methods may be called from several goroutines, Close once.
type Testbed struct {
	Cluster     *sandbox.Cluster
	Net         *Net                // nil if everything runs on this host
	Stores      *sandbox.Stores     // nil with the embedded store
	NameServers *NameServers        // nil without Options.Names
	Profile     *production.Profile // nil with an empty database
	Volumes     map[*sandbox.Node]*Volume

	dir   string
	keep  bool
	disks map[diskOf]*disk
}

// New starts the store, and lays out the cluster, which the caller powers on.
func New(ctx context.Context, o Options) (*Testbed, error) {
	if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the testbed's directory: %w", err)
	}
	s := &Testbed{dir: o.Dir, keep: o.Cluster.Keep, disks: map[diskOf]*disk{}, Volumes: map[*sandbox.Node]*Volume{}}
	for _, step := range []func(context.Context, *Options) error{s.addHosts, s.addProfile, s.addStore, s.addCluster, s.addLastHosts} {
		if err := step(ctx, &o); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

func (s *Testbed) addHosts(_ context.Context, o *Options) (err error) {
	if s.dir, err = filepath.EvalSymlinks(o.Dir); err != nil || !Inside() && !o.Application {
		o.Disks = nil
		return err
	}
	if o.Volumes {
		return errors.New("volumes cannot be mounted on hosts")
	}
	if s.Net, err = NewNet(); err == nil && o.Segment {
		err = s.Net.Segment()
	}
	o.Cluster.Hosts = func(name string) (sandbox.Machine, error) { return s.Net.Host(name) }
	return err
}

func (s *Testbed) addProfile(ctx context.Context, o *Options) (err error) {
	if o.Profile == nil {
		return nil
	}
	if s.Profile, err = production.New(ctx, *o.Profile, o.Dir+"p", o.Cluster.PGBin); err == nil {
		s.Profile.Configure(&o.Cluster)
		o.Room += 2*o.Profile.Bytes() + 256<<20 // the data and its WAL have to fit on a small disk
	}
	return err
}

func (s *Testbed) addStore(ctx context.Context, o *Options) (err error) {
	if o.Store.Program() == "" {
		return nil
	}
	s.Stores, err = sandbox.StartStores(ctx, sandbox.StoreOptions{
		Kind: o.Store, Program: cmp.Or(o.Server, filepath.Join(o.Cluster.Bin, o.Store.Program())), Dir: filepath.Join(s.dir, "s"),
		Members: o.Servers, Hosts: o.Cluster.Hosts,
	})
	if err == nil {
		o.Cluster.StoreOf, o.Cluster.Kubernetes = s.Stores.SectionOf, s.Stores.Kubernetes
	}
	return err
}

func (s *Testbed) addCluster(_ context.Context, o *Options) (err error) {
	c := o.Cluster
	c.Dir = filepath.Join(s.dir, "c")
	if o.Names {
		c.Domain, c.StoreOf = Domain, s.byName(c.StoreOf)
	}
	c.Disks = func(node string, d sandbox.Disk) string {
		switch {
		case slices.Contains(o.Disks, d):
			return filepath.Join(mountPoint(c.Dir, node, d), "d")
		case o.Volumes && d == sandbox.DataDisk:
			return filepath.Join(c.Dir, node, "volume", "data")
		default:
			return ""
		}
	}
	if s.Cluster, err = sandbox.New(c); err != nil {
		return err
	}
	for _, n := range s.Cluster.Nodes() {
		n.RunAs(cmp.Or(o.Program, sandbox.Regent))
		for _, d := range o.Disks {
			err = errors.Join(err, s.mount(n.Name(), d, o.Room))
		}
		if o.Volumes {
			v, err := MountVolume(filepath.Dir(o.Dir), filepath.Dir(n.DataDir()))
			if err != nil {
				return err
			}
			s.Volumes[n] = v
		}
	}
	if s.Profile != nil {
		s.Profile.Attach(s.Cluster)
	}
	return err
}

// addLastHosts comes last, because hosts with name servers don't see later mounts.
func (s *Testbed) addLastHosts(_ context.Context, o *Options) (err error) {
	if o.Application {
		_, err = s.Net.Host(Application)
	}
	if o.Names && err == nil && s.Net != nil {
		s.NameServers, err = s.Net.ServeNames(s.dir)
	}
	return err
}

// byName replaces the addresses of the store's servers in a section by their names.
func (s *Testbed) byName(section func(int) string) func(int) string {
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

// Host returns the host of that name, nil if there is none.
func (s *Testbed) Host(name string) *Host {
	s.Net.mu.Lock()
	defer s.Net.mu.Unlock()
	return s.Net.find(name)
}

// Names are those of all hosts: the nodes, then the witnesses or the store's servers, then the application's.
func (s *Testbed) Names() []string {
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
func (s *Testbed) KeepFolder() {
	s.keep = true
	s.Cluster.KeepFolder()
}

// Close ends all processes, and removes the hosts. It also removes the directories, unless they are to be kept.
func (s *Testbed) Close() error {
	var errs []error
	for _, v := range s.Volumes {
		errs = append(errs, v.Thaw())
	}
	if s.Cluster != nil {
		for _, n := range s.Cluster.Nodes() {
			errs = append(errs, n.KillNode()) // a disk can be unmounted only when no process uses it
		}
	}
	for _, v := range s.Volumes {
		errs = append(errs, v.Close())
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
	if s.Net != nil {
		errs = append(errs, s.Net.Close())
	}
	errs = append(errs, s.Profile.Close(s.keep))
	if !s.keep {
		if err := os.RemoveAll(s.dir); err != nil {
			errs = append(errs, fmt.Errorf("remove the testbed's directory: %w", err))
		}
	}
	return errors.Join(errs...)
}
