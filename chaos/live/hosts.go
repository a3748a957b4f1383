package live

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/sandbox"
)

// lacks returns why this lab cannot meet the need, or nil if it can.
func (l *lab) lacks(n Need) error {
	switch {
	case (n == Cables || n == Sites || n == Names) && l.Site == nil:
		return fmt.Errorf("it needs hosts with cables of their own: %w", errNoHosts)
	case n == SmallDisks && l.Site == nil:
		return fmt.Errorf("it needs small disks of their own: %w", errNoHosts)
	case n == onKubernetes && !l.key.store.OnKubernetes():
		return errors.New("it needs --store kubernetes or kubernetes-endpoints")
	case n == withApplication && l.app == nil:
		return fmt.Errorf("it needs %s", n)
	case n == Profile && l.Profile == nil:
		return errors.New("it needs --profile")
	}
	return nil
}

// errNoHosts explains why there are no simulated hosts.
var errNoHosts = errors.New("this user may not have namespaces here")

// hostVerbs returns the faults of networks, disks and the store's servers.
func hostVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "cut NODE from STORE", Needs: Cables, do: cut,
			Doc: "Drops all packets between them, in both directions. Open connections stay open and receive nothing."},
		{Kinds: on, Form: "cut what NODE sends to NODE", Needs: Cables,
			Doc: "Drops packets in one direction only. Packets from the second member to the first still arrive.",
			do: func(_ context.Context, r *run, a []string) error {
				from, to, err := r.two(a[0], a[1])
				if err != nil {
					return err
				}
				return r.link(from, func(s *hosts.Site) (*hosts.Link, error) {
					return s.Cut(hosts.Partition{Hosts: []string{from.Name()}, Others: []string{to.Name()}, Way: hosts.Out})
				})
			}},
		{Kinds: on, Form: "slow NODE to the store by SPAN losing COUNT percent", Needs: Cables, do: slow,
			Doc: "Delays every packet between them by that time, and drops that percentage of the packets."},
		{Kinds: on, Form: "heal NODE", Needs: Cables, do: heal, Doc: "Removes all network faults of that member."},
		{Kinds: on, Form: "fill the disk under DISK of NODE", Needs: SmallDisks, Doc: "Uses up all free space on that disk.",
			do: disk((*hosts.Site).Fill)},
		{Kinds: on, Form: "free the disk under DISK of NODE", Needs: SmallDisks, Doc: "The opposite.", do: disk((*hosts.Site).Free)},
		{Kinds: on, Form: "make the disk under DISK of NODE read-only", Needs: SmallDisks, do: disk((*hosts.Site).ReadOnly),
			Doc: "Files can no longer be created or opened for writing. Files that are open stay writable."},
		{Kinds: on, Form: "make the disk under DISK of NODE writable", Needs: SmallDisks, Doc: "The opposite.",
			do: disk((*hosts.Site).Writable)},
		{Kinds: on, Form: "stop the store",
			Doc: "Freezes all servers of the store. With the embedded store, kills standbys' agents until the quorum is lost.",
			do:  func(ctx context.Context, r *run, _ []string) error { return r.storeFaults().stop(ctx) }},
		{Kinds: on, Form: "start the store", Doc: "The opposite.",
			do: func(ctx context.Context, r *run, _ []string) error { return r.storeFaults().run(ctx) }},
		{Kinds: on, Form: "move the leader of the store", Needs: Servers,
			Doc: "Makes another of three servers the leader at once. With the embedded store, kills and restarts the Raft leader's agent.",
			do:  func(ctx context.Context, r *run, _ []string) error { return r.storeFaults().moveLeader(ctx) }},
		{Kinds: on, Form: "lose a SHARE of the store", Needs: Servers,
			Doc: "Kills one or two of three servers, those that the replicas' agents contact first. With the embedded store, kills that share " +
				"of the agents, but never the primary's.",
			do: func(ctx context.Context, r *run, a []string) error { return r.storeFaults().lose(ctx, a[0]) }},
		{Kinds: on, Form: "restore the store", Needs: Servers, Doc: "Starts the killed servers or agents again.",
			do: func(ctx context.Context, r *run, _ []string) error { return r.storeFaults().restore(ctx) }},
	}
}

// link injects a network fault and records it under the member's name, for heal.
func (r *run) link(n *sandbox.Node, change func(*hosts.Site) (*hosts.Link, error)) error {
	if r.lab.Site == nil {
		return errNoHosts
	}
	l, err := change(r.lab.Site)
	if err == nil {
		r.lab.links[n.Name()] = append(r.lab.links[n.Name()], l)
	}
	return err
}

func cut(_ context.Context, r *run, a []string) error {
	traffic := map[string]hosts.Traffic{"store": hosts.Store, "peers": hosts.Peers, "everything": hosts.All}[a[1]]
	return r.at(a[0], func(n *sandbox.Node) error {
		return r.link(n, func(s *hosts.Site) (*hosts.Link, error) {
			return s.Cut(hosts.Partition{Hosts: []string{n.Name()}, Traffic: traffic})
		})
	})
}

func slow(_ context.Context, r *run, a []string) error { return r.slow(hosts.Store, a) }

// slow takes the arguments NODE, SPAN and COUNT.
func (r *run) slow(traffic hosts.Traffic, a []string) error {
	span, err := parseSpan(a[1])
	if err != nil {
		return err
	}
	q := hosts.Quality{Delay: span.Of(r.lab.Cluster.TTL()), Loss: float64(count(a[2])) / 100}
	return r.at(a[0], func(n *sandbox.Node) error {
		return r.link(n, func(s *hosts.Site) (*hosts.Link, error) {
			return s.Slow(hosts.Partition{Hosts: []string{n.Name()}, Traffic: traffic}, q)
		})
	})
}

func heal(_ context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		links := r.lab.links[n.Name()]
		if len(links) == 0 {
			return fmt.Errorf("the cables of %s are whole", n.Name())
		}
		var errs []error
		for _, l := range links {
			errs = append(errs, l.Heal())
		}
		delete(r.lab.links, n.Name())
		return errors.Join(errs...)
	})
}

// disks selects which directories of each node are on small disks of their own. Zero means none.
type disks int

const (
	// agentDisks are the disks that only the agent writes to. They never fill up by themselves.
	agentDisks disks = iota + 1
	allDisks
)

func (d disks) list() []sandbox.Disk {
	return map[disks][]sandbox.Disk{
		agentDisks: {sandbox.JournalDisk, sandbox.RaftDisk},
		allDisks:   {sandbox.JournalDisk, sandbox.RaftDisk, sandbox.DataDisk, sandbox.WALDisk},
	}[d]
}

// disks returns the small disks that the script needs.
func (s *Script) disks() (d disks) {
	for _, st := range s.Steps {
		switch {
		case st.verb.Needs != SmallDisks:
		case slices.Contains(agentDisks.list(), diskNamed(st.args[0])):
			d = max(d, agentDisks)
		default:
			d = allDisks
		}
	}
	return d
}

// diskNamed converts a DISK argument.
func diskNamed(word string) sandbox.Disk {
	if word == "pg_wal" {
		return sandbox.WALDisk
	}
	return sandbox.Disk(word)
}

func disk(do func(*hosts.Site, string, sandbox.Disk) error) func(context.Context, *run, []string) error {
	return func(_ context.Context, r *run, a []string) error {
		return r.at(a[1], func(n *sandbox.Node) error {
			if r.lab.Site == nil {
				return errNoHosts
			}
			return do(r.lab.Site, n.Name(), diskNamed(a[0]))
		})
	}
}
