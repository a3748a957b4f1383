package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/history"
)

// siteVerbs returns the faults of whole sites, and the conditions on where things run.
func siteVerbs() []Verb {
	on, both := []Kind{Do}, []Kind{WaitFor, Expect}
	return []Verb{
		{Kinds: on, Form: "kill the site of NODE", Needs: Sites, do: killSite,
			Doc: "Kills the site's members and its server of the store at the same moment. Their hosts refuse connections."},
		{Kinds: on, Form: "start the site of NODE", Needs: Sites, do: startSite, Doc: "Starts them again."},
		{Kinds: on, Form: "cut off the site of NODE", Needs: Sites, do: cutSite,
			Doc: "Drops all packets between that site and the others, until `heal NODE`."},
		{Kinds: on, Form: "cut the link between the sites of NODE and NODE", Needs: Sites, do: cutSite,
			Doc: "Drops all packets between the two sites, until `heal` of the first member. Both still reach the third site."},
		{Kinds: on, Form: "cut the site of NODE from the witness", Needs: Sites, do: cutFromWitness,
			Doc: "Drops all packets between that site and the one without members, until `heal NODE`."},
		{Kinds: on, Form: "move the leader of etcd to the witness", Needs: Sites, do: leadEtcdFromWitness,
			Doc: "Makes the server in the site without members the leader, unless it is already."},
		{Kinds: on, Form: "move the leader of etcd to the site of NODE", Needs: Sites, do: leadEtcdFrom,
			Doc: "Makes that site's server the leader, unless it is already."},
		{Kinds: on, Form: "check the links between the servers of etcd", Needs: Sites, do: checkEtcdLinks,
			Doc: "Makes each server the leader in turn, and waits until all serve reads. After a healed cut, TCP's backoff keeps some " +
				"of their connections silent for many seconds. A site that failed in that time would be a second fault."},
		{Kinds: on, Form: "switchover to the site of NODE", Needs: Sites, Doc: "Runs `regent switchover --site`, which must succeed.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error {
					return r.regent(ctx, "switchover", "--site", r.lab.sites[n.Name()], "--force", scope)
				})
			}},
		{Kinds: both, Form: "a member outside the site of NODE is primary", Needs: Sites, holds: primaryIsOutside,
			Doc: "In the watcher's latest poll, a member of another site was primary."},
		{Kinds: both, Form: "commits wait only outside the site of NODE", Needs: Sites, holds: standbysAreOutside,
			Doc: "At least one agent reports its member as a synchronous or quorum standby, and none of them is in that site."},
		{Kinds: both, Form: "raft is led from outside the site of NODE", Needs: Sites, Ours: true, holds: raftLeaderIsOutside,
			Doc: "The Raft leader of the embedded store is in another site."},
		{Kinds: both, Form: "raft is led by the witness", Needs: Sites, Ours: true, holds: raftLeaderIsWitness,
			Doc: "The Raft leader of the embedded store is in the site without members."},
		{Kinds: both, Form: "NODE streams from NODE", holds: streamsFrom,
			Doc: "The second member reports that the first streams directly from it and lags by less than 256 kB."},
		{Kinds: both, Form: "WAL crosses between sites in COUNT streams", Needs: Sites, holds: crossings,
			Doc: "That many standbys stream from a member of another site. Every member must answer."},
	}
}

// inSite returns the members and the store's servers in a member's site.
func (l *lab) inSite(of *sandbox.Node) (nodes []*sandbox.Node, servers []*sandbox.StoreServer) {
	for _, name := range l.sites.Hosts(l.sites[of.Name()]) {
		if n := l.Cluster.Node(name); n != nil {
			nodes = append(nodes, n)
		} else if l.Stores != nil {
			servers = append(servers, l.Stores.Member(name))
		}
	}
	return nodes, servers
}

// killSite freezes everything first, so that nothing in the site reacts to the death of a neighbour.
func killSite(_ context.Context, r *run, a []string) error {
	return r.at(a[0], func(of *sandbox.Node) (err error) {
		nodes, servers := r.lab.inSite(of)
		for _, s := range servers {
			err = errors.Join(err, s.Freeze())
		}
		for _, n := range nodes {
			_, failed := n.Freeze(sandbox.Whole)
			err = errors.Join(err, failed)
		}
		killed := make([]error, len(servers)+len(nodes))
		var killing sync.WaitGroup
		for i, s := range servers {
			killing.Go(func() { killed[i] = s.Kill() })
		}
		for i, n := range nodes {
			killing.Go(func() { killed[len(servers)+i] = n.KillNode() })
		}
		killing.Wait()
		r.lostServers = append(r.lostServers, servers...)
		return errors.Join(err, errors.Join(killed...))
	})
}

func startSite(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(of *sandbox.Node) (err error) {
		nodes, servers := r.lab.inSite(of)
		for _, s := range servers {
			if i := slices.Index(r.lostServers, s); i >= 0 {
				err, r.lostServers = errors.Join(err, s.Start()), slices.Delete(r.lostServers, i, i+1)
			}
		}
		for name, n := range r.names {
			if slices.Contains(nodes, n) {
				err = errors.Join(err, startAgent(ctx, r, []string{name}))
			}
		}
		return err
	})
}

// cutSite cuts the first member's site from that of the second, or from all others if there is no second.
func cutSite(_ context.Context, r *run, a []string) error {
	sites := r.lab.sites
	return r.at(a[0], func(n *sandbox.Node) error {
		p := hosts.Partition{Hosts: sites.Hosts(sites[n.Name()])}
		if len(a) > 1 {
			other, err := r.node(a[1])
			if err != nil {
				return err
			}
			if r.lab.together(n.Name(), other.Name()) {
				return fmt.Errorf("%s and %s are in the same site", n.Name(), other.Name())
			}
			p.Others = sites.Hosts(sites[other.Name()])
		}
		return r.link(n, func(t *hosts.Site) (*hosts.Link, error) { return t.Cut(p) })
	})
}

// witness returns the only host of the site without members: a witness, or a server of the store.
func (l *lab) witness() (string, error) {
	if l.key.layout != TwoSites {
		return "", fmt.Errorf("only the layout %s has a site without members", TwoSites)
	}
	return l.sites.Hosts("north")[0], nil
}

func cutFromWitness(_ context.Context, r *run, a []string) error {
	witness, err := r.lab.witness()
	if err != nil {
		return err
	}
	return r.at(a[0], func(n *sandbox.Node) error {
		p := hosts.Partition{Hosts: r.lab.sites.Hosts(r.lab.sites[n.Name()]), Others: []string{witness}}
		return r.link(n, func(t *hosts.Site) (*hosts.Link, error) { return t.Cut(p) })
	})
}

func leadEtcdFromWitness(ctx context.Context, r *run, _ []string) error {
	witness, err := r.lab.witness()
	if err != nil {
		return err
	}
	if r.lab.Stores == nil {
		return errNoServers
	}
	return r.lab.Stores.MakeLeader(ctx, r.lab.Stores.Member(witness))
}

func raftLeaderIsWitness(ctx context.Context, r *run, _ []string) error {
	witness, err := r.lab.witness()
	if err != nil {
		return err
	}
	leader, err := r.lab.Cluster.RaftLeaderName(ctx)
	if err == nil && leader != witness {
		err = fmt.Errorf("%s leads raft", leader)
	}
	return err
}

var errNoServers = errors.New("the store has no servers of its own")

func leadEtcdFrom(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		_, servers := r.lab.inSite(n)
		if len(servers) == 0 {
			return errNoServers
		}
		return r.lab.Stores.MakeLeader(ctx, servers[0])
	})
}

func checkEtcdLinks(ctx context.Context, r *run, _ []string) error {
	stores := r.lab.Stores
	if stores == nil {
		return errNoServers
	}
	for _, s := range stores.Members {
		if err := errors.Join(stores.Await(ctx), stores.MakeLeader(ctx, s)); err != nil {
			return err
		}
	}
	return stores.Await(ctx)
}

func primaryIsOutside(_ context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		roles := r.lab.load.Watcher.Roles()
		for member, role := range roles {
			if role == history.Primary && !r.lab.together(member, n.Name()) {
				return nil
			}
		}
		return fmt.Errorf("the members are %v", roles)
	})
}

func standbysAreOutside(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		names, _ := standbys(ctx, r)
		if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return r.lab.together(name, n.Name()) }) {
			return fmt.Errorf("the synchronous standbys are %v", names)
		}
		return nil
	})
}

func raftLeaderIsOutside(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		leader, err := r.lab.Cluster.RaftLeaderName(ctx)
		if err == nil && r.lab.together(leader, n.Name()) {
			err = fmt.Errorf("%s leads raft", leader)
		}
		return err
	})
}

func streamsFrom(ctx context.Context, r *run, a []string) error {
	n, upstream, err := r.two(a[0], a[1])
	if err != nil {
		return err
	}
	names, err := r.lab.receivers(ctx, upstream)
	if err == nil && !slices.Contains(names, n.Name()) {
		err = fmt.Errorf("%v stream from %s", names, upstream.Name())
	}
	return err
}

func crossings(ctx context.Context, r *run, a []string) error {
	var streams []string
	for _, upstream := range r.lab.Cluster.Nodes() {
		names, err := upstream.Streaming(ctx)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !r.lab.together(name, upstream.Name()) {
				streams = append(streams, upstream.Name()+" to "+name)
			}
		}
	}
	if len(streams) != count(a[0]) {
		return fmt.Errorf("the streams between sites are %q", streams)
	}
	return nil
}
