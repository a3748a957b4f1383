package sandbox

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Options of a cluster. Zero values mean the defaults.
type Options struct {
	// Dir is the cluster's directory, which New creates. Its path must be short, because it holds Unix sockets.
	Dir string
	// Bin is the directory of regent and regent-keeper, and PGBin that of PostgreSQL's binaries. Both are required.
	Bin, PGBin string
	// Former holds regent and regent-keeper of an earlier release, for nodes that run it.
	Former string
	// Patroni is the path of Patroni's executable, for nodes that run it (Node.RunAs). If it is set, each configuration
	// also names the files that several Patronis on one host would otherwise share.
	Patroni string
	// Scope is the cluster's name; "demo" by default.
	Scope string
	// Nodes is how many; 3 by default.
	Nodes int
	// Witnesses is how many voters without PostgreSQL the embedded store has, in addition to the nodes.
	Witnesses int
	// Sites maps the names of nodes and witnesses to their sites. One that is left out has no site.
	Sites map[string]string
	// Store is the YAML section that names an external store. Empty means the embedded store.
	Store string
	// StoreOf, when set, is Store for each node, by its number from 0.
	StoreOf func(node int) string
	// Kubernetes, when set, is the store, whatever Store and StoreOf say.
	Kubernetes *Kubernetes
	// Hosts, if set, returns the host of a node or witness by its name. Otherwise all run on this host.
	Hosts func(name string) (Machine, error)
	// Disks, if set, returns the directory of a node's separate disk, or "" for the default location.
	Disks func(name string, d Disk) string
	// Domain, if set, makes the members know each other as NAME.Domain, which their hosts must resolve.
	Domain string
	// TLS makes the REST APIs serve HTTPS.
	TLS bool
	// ClientTLS makes the connection strings verify PostgreSQL's certificate, and show one. It needs TLS, and servers with ssl on.
	ClientTLS bool
	// Setup says how the configuration differs from the friendliest one.
	Setup
	// Postgres is additional YAML for the postgresql section of each node's file, such as callbacks.
	Postgres string
	// Parameters are additional PostgreSQL parameters for the dynamic configuration, one line of YAML each.
	Parameters []string
	// SharedBuffers is shared_buffers in MB; 32 by default.
	SharedBuffers int
	// SmallSegments sets the WAL segment size to 1 MB.
	SmallSegments bool
	// Env are more environment variables, as NAME=value, for every node's agent; see also Node.SetEnv.
	Env []string
	// TTL, LoopWait and RetryTimeout: 2 s, 1 s and 1 s by default.
	TTL, LoopWait, RetryTimeout time.Duration
	// Sync turns synchronous mode on from the start.
	Sync bool
	// Twin, when set, is a cluster whose passwords this one has too, so that one can follow the other.
	Twin *Cluster
	// Shared is one more line of bootstrap.dcs.
	Shared string
	// RestartAfter is the delay before an agent that exited is restarted. The default is 1 s.
	RestartAfter time.Duration
	// Keep leaves the directory in place at the end.
	Keep bool
}

func (o Options) withDefaults() Options {
	o.Scope, o.Nodes, o.RestartAfter = cmp.Or(o.Scope, "demo"), cmp.Or(o.Nodes, 3), cmp.Or(o.RestartAfter, time.Second)
	if o.TTL == 0 {
		o.TTL, o.LoopWait, o.RetryTimeout = RaftStore.Timings()
	}
	o.TLS = o.TLS || o.ClientCertificates
	return o
}

// Cluster is a throwaway cluster. New creates its directories, Node.PowerOn starts a node, and Close stops everything.
// Its methods are safe for concurrent use. Call Close only once.
type Cluster struct {
	opt    Options
	secret string
	nodes  []*Node
	ports  ports

	witnesses []*Witness
	authority *authority // nil if nothing uses TLS

	crashedCommand atomic.Pointer[string] // see Printed

	// closing stops the goroutines that supervise the nodes, and work waits for them.
	closing context.Context
	close   context.CancelFunc
	work    sync.WaitGroup
}

// New makes the directories and configurations of a cluster. Nothing runs yet.
func New(o Options) (*Cluster, error) {
	o = o.withDefaults()
	if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the cluster's directory: %w", err)
	}
	real, err := filepath.EvalSymlinks(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("make the cluster's directory: %w", err)
	}
	o.Dir = real // /proc shows working directories with symlinks resolved
	c := &Cluster{opt: o, secret: strings.ToLower(rand.Text())}
	if o.Twin != nil {
		c.secret = o.Twin.secret
	}
	c.closing, c.close = context.WithCancel(context.Background())
	if err := c.lay(); err != nil {
		return nil, errors.Join(fmt.Errorf("lay out the cluster: %w", err), c.Close())
	}
	return c, nil
}

// lay creates the nodes first and their configurations second, because these name each other's ports.
func (c *Cluster) lay() error {
	for i := range c.opt.Nodes {
		n := &Node{c: c, name: fmt.Sprintf("n%d", i+1), program: Regent}
		n.dir = filepath.Join(c.opt.Dir, n.name)
		c.nodes = append(c.nodes, n)
		if err := n.settle(i); err != nil {
			return err
		}
		for _, port := range []*int{&n.port, &n.restPort, &n.raftPort} {
			var err error
			if *port, err = c.ports.take(); err != nil {
				return err
			}
		}
	}
	for i := range c.opt.Witnesses {
		w := &Witness{c: c, name: fmt.Sprintf("w%d", i+1), machine: here{}}
		w.dir = filepath.Join(c.opt.Dir, w.name)
		c.witnesses = append(c.witnesses, w)
		var err error
		if c.opt.Hosts != nil {
			if w.machine, err = c.opt.Hosts(w.name); err != nil {
				return fmt.Errorf("find the host of %s: %w", w.name, err)
			}
		}
		if w.port, err = c.ports.take(); err != nil {
			return err
		}
	}
	for _, w := range c.witnesses {
		if err := w.lay(); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if err := errors.Join(os.Mkdir(n.dir, 0o700), os.Mkdir(filepath.Join(n.dir, "run"), 0o700)); err != nil {
			return fmt.Errorf("make node %s: %w", n.name, err)
		}
		if err := errors.Join(n.NameStores(n.store, ""), n.laySetup()); err != nil {
			return fmt.Errorf("make node %s: %w", n.name, err)
		}
	}
	if k := c.opt.Kubernetes; k != nil {
		if err := k.admit(c.closing, c); err != nil {
			return err
		}
	}
	return c.certify()
}

// Nodes returns the nodes in the order of their names.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Witnesses returns the witnesses in the order of their names.
func (c *Cluster) Witnesses() []*Witness { return c.witnesses }

// Node returns the node of that name, nil if there is none.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.nodes {
		if n.name == name {
			return n
		}
	}
	return nil
}

// Dir returns the cluster's directory.
func (c *Cluster) Dir() string { return c.opt.Dir }

// TTL returns the lease's length.
func (c *Cluster) TTL() time.Duration { return c.opt.TTL }

// Synchronous reports whether synchronous mode is on from the start.
func (c *Cluster) Synchronous() bool { return c.opt.Sync }

// DSN returns a connection string for libpq and pgx that lists all members and selects the writable one.
func (c *Cluster) DSN() string {
	hosts := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		hosts[i] = at(n.machine, n.port)
	}
	return c.dsn(strings.Join(hosts, ",")) + "&target_session_attrs=read-write"
}

// Password is that of every role that has one.
func (c *Cluster) Password() string { return c.secret }

// DSNAt returns a connection string for a proxy at addr (host:port) in front of the members.
func (c *Cluster) DSNAt(addr string) string { return c.dsn(addr) }

func (c *Cluster) dsn(hosts string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/postgres?%s&connect_timeout=2",
		c.opt.Logins.client(), c.secret, hosts, strings.Join(c.SSLParameters(), "&"))
}

// PortNames maps each node's PostgreSQL port to its name.
func (c *Cluster) PortNames() map[int]string {
	names := map[int]string{}
	for _, n := range c.nodes {
		names[n.port] = n.name
	}
	return names
}

// PowerOn starts all nodes, and the witnesses.
func (c *Cluster) PowerOn() error {
	var errs []error
	for _, w := range c.witnesses {
		errs = append(errs, w.PowerOn())
	}
	for _, n := range c.nodes {
		errs = append(errs, n.PowerOn())
	}
	return errors.Join(errs...)
}

// StopAll stops all agents cleanly, one by one and the primary last, so that all journals are complete. Close deals
// with agents that have not exited when ctx ends.
func (c *Cluster) StopAll(ctx context.Context) error {
	var errs []error
	primary, _ := c.Primary(ctx) // no primary: any order will do
	for _, n := range c.nodes {
		if n != primary {
			errs = append(errs, n.StopAgent(ctx))
		}
	}
	if primary != nil {
		errs = append(errs, primary.StopAgent(ctx))
	}
	return errors.Join(errs...)
}

// endTimeout bounds how long killed processes may take to disappear.
const endTimeout = 15 * time.Second

// Close kills every process that runs in the cluster's directory. It removes the directory unless that is to be kept.
func (c *Cluster) Close() error {
	c.close()
	for _, n := range c.nodes {
		n.PowerOff()
		n.line.Swap(nil).close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	err := killAll(ctx, func() []process { return processesOf(c.opt.Dir, c.programs()) })
	c.work.Wait()
	procs.FreeSharedMemory(c.opt.Dir)
	errs := []error{err, c.ports.release()}
	if !c.opt.Keep {
		if err := os.RemoveAll(c.opt.Dir); err != nil {
			errs = append(errs, fmt.Errorf("remove the cluster's directory: %w", err))
		}
	}
	return errors.Join(errs...)
}

// KeepFolder makes Close leave the directory in place for inspection.
func (c *Cluster) KeepFolder() { c.opt.Keep = true }

// programs returns the directories of the cluster's binaries.
func (c *Cluster) programs() []string { return []string{c.opt.Bin, c.opt.PGBin, c.opt.Former} }
