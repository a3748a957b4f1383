// Package arena creates the clusters that chaos tests run on, with the clients that write to them and watch them.
package arena

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/volume"
	"github.com/pgregent/regent/internal/sandbox"
)

// Options describe an arena.
type Options struct {
	// Dir is created for the arena. The production profile gets a directory beside it, whose name ends in "p".
	Dir string
	// Cluster holds the cluster's options, except its directory, store, hosts and disks.
	Cluster sandbox.Options
	// Program is what the members run; Regent by default.
	Program sandbox.Program
	// Store is the DCS, and Server the path of its binary. Servers is how many of them run; 1 by default.
	Store   sandbox.StoreKind
	Server  string
	Servers int
	// Disks are put on small file systems of their own. That needs hosts.
	Disks []sandbox.Disk
	// Room is added to the size of each of them, in bytes.
	Room int64
	// Volumes puts each data directory on a file system that can hang. volume.Serve must run in the parent of Dir.
	Volumes bool
	// Names makes the members know each other and the store by name. That needs hosts.
	Names bool
	// Application and Segment are those of hosts.Options. They need hosts.
	Application, Segment bool
	// Profile puts the cluster on the production profile; nil means an empty database.
	Profile *production.Sizes
}

// Arena is a cluster with its store. Each member has a host of its own if the process is hosts.Inside.
type Arena struct {
	Cluster *sandbox.Cluster
	Stores  *sandbox.Stores     // nil with the embedded store
	Site    *hosts.Site         // all simulated hosts; nil if everything runs on this host
	Profile *production.Profile // nil with an empty database
	Volumes map[*sandbox.Node]*volume.Volume

	dir string
}

// New starts the store and lays out the cluster, which the caller powers on. Call Close also after an error.
func New(ctx context.Context, o Options) (a *Arena, err error) {
	a = &Arena{dir: o.Dir}
	if o.Profile != nil {
		if a.Profile, err = production.New(ctx, *o.Profile, o.Dir+"p", o.Cluster.PGBin); err != nil {
			return a, err
		}
		a.Profile.Configure(&o.Cluster)
	}
	create := a.onThisHost
	if hosts.Inside() || o.Application {
		create = a.onHosts
	}
	if err := create(ctx, o); err != nil {
		return a, err
	}
	for _, n := range a.Cluster.Nodes() {
		if o.Program != "" {
			n.RunAs(o.Program)
		}
	}
	if a.Profile != nil {
		a.Profile.Attach(a.Cluster)
	}
	return a, nil
}

func (a *Arena) onHosts(ctx context.Context, o Options) (err error) {
	if o.Volumes {
		return errors.New("volumes cannot be mounted on hosts")
	}
	room := o.Room
	if o.Profile != nil {
		room += 2*o.Profile.Bytes() + 256<<20 // the data and its WAL have to fit on a small disk
	}
	a.Site, err = hosts.Raise(ctx, hosts.Options{
		Dir: o.Dir, Cluster: o.Cluster, Store: o.Store, Program: o.Server, Members: o.Servers, Disks: o.Disks, Room: room,
		Names: o.Names, Application: o.Application, Segment: o.Segment,
	})
	if err == nil {
		a.Cluster, a.Stores = a.Site.Cluster, a.Site.Stores
	}
	return err
}

func (a *Arena) onThisHost(ctx context.Context, o Options) (err error) {
	if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return fmt.Errorf("create the arena's directory: %w", err)
	}
	set := o.Cluster
	set.Dir = filepath.Join(o.Dir, "c")
	if o.Store.Program() != "" {
		a.Stores, err = sandbox.StartStores(ctx, sandbox.StoreOptions{
			Kind: o.Store, Program: o.Server, Dir: filepath.Join(o.Dir, "s"), Members: o.Servers,
		})
		if err != nil {
			return err
		}
		set.StoreOf, set.Kubernetes = a.Stores.SectionOf, a.Stores.Kubernetes
	}
	if o.Volumes {
		set.Disks = func(node string, d sandbox.Disk) string {
			return map[sandbox.Disk]string{sandbox.DataDisk: filepath.Join(set.Dir, node, "volume", "data")}[d]
		}
	}
	if a.Cluster, err = sandbox.New(set); err != nil || !o.Volumes {
		return err
	}
	a.Volumes = map[*sandbox.Node]*volume.Volume{}
	for _, n := range a.Cluster.Nodes() {
		v, err := volume.Mount(filepath.Dir(o.Dir), filepath.Dir(n.DataDir()))
		if err != nil {
			return err
		}
		a.Volumes[n] = v
	}
	return nil
}

// Close ends all processes, and removes the directories unless they are to be kept.
func (a *Arena) Close(keep bool) (err error) {
	defer func() { err = errors.Join(err, a.Profile.Close(keep)) }()
	if a.Site != nil {
		if keep {
			a.Site.KeepFolder()
		}
		return a.Site.Close()
	}
	for n, v := range a.Volumes {
		err = errors.Join(err, v.Thaw(), n.KillNode(), v.Close())
	}
	if a.Cluster != nil {
		if keep {
			a.Cluster.KeepFolder()
		}
		err = errors.Join(err, a.Cluster.Close())
	}
	if a.Stores != nil {
		err = errors.Join(err, a.Stores.Close())
	}
	if !keep {
		err = errors.Join(err, os.RemoveAll(a.dir))
	}
	return err
}
