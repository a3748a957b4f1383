package live

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// siteVerbs returns the faults of whole sites, and the conditions on where things run.
func siteVerbs() []Verb {
	return []Verb{
		{Form: "kill the site of NODE", Needs: Sites, do: killSite,
			Doc: "Kills the site's members and its server of the store at the same moment. Their hosts refuse connections."},
		{Form: "start the site of NODE", Needs: Sites, do: startSite, Doc: "Starts them again."},
		{Form: "cut off the site of NODE", Needs: Sites, do: cutSite,
			Doc: "Drops all packets between that site and the others, until `heal NODE`."},
		{Form: "cut the link between the sites of NODE and NODE", Needs: Sites, do: cutSite,
			Doc: "Drops all packets between the two sites, until `heal` of the first member. Both still reach the third site."},
		{Form: "cut the site of NODE from the witness", Needs: Sites, do: cutFromWitness,
			Doc: "Drops all packets between that site and the one without members, until `heal NODE`."},
		{Form: "move the leader of etcd to the witness", Needs: Sites, do: leadEtcdFromWitness,
			Doc: "Makes the server in the site without members the leader, unless it is already."},
		{Form: "move the leader of etcd to the site of NODE", Needs: Sites, do: leadEtcdFrom,
			Doc: "Makes that site's server the leader, unless it is already."},
		{Form: "check the links between the servers of etcd", Needs: Sites, do: checkEtcdLinks,
			Doc: "Makes each server the leader in turn, and waits until all serve reads. After a healed cut, TCP's backoff keeps some " +
				"of their connections silent for many seconds. A site that failed in that time would be a second fault."},
		{Form: "switchover to the site of NODE", Needs: Sites, Doc: "Runs `regent switchover --site`, which must succeed.",
			do: func(c call) error {
				return c.regent(c.ctx, "switchover", "--site", c.sites[c.node.Name()], "--force", scope)
			}},
		{Form: "a member outside the site of NODE is primary", Needs: Sites, holds: primaryIsOutside,
			Doc: "In the watcher's latest poll, a member of another site was primary."},
		{Form: "commits wait only outside the site of NODE", Needs: Sites, holds: standbysAreOutside,
			Doc: "At least one agent reports its member as a synchronous or quorum standby, and none of them is in that site."},
		{Form: "raft is led from outside the site of NODE", Needs: Sites, Ours: true, holds: raftLeaderIsOutside,
			Doc: "The Raft leader of the embedded store is in another site."},
		{Form: "raft is led by the witness", Needs: Sites, Ours: true, holds: raftLeaderIsWitness,
			Doc: "The Raft leader of the embedded store is in the site without members."},
		{Form: "NODE streams from NODE", holds: streamsFrom,
			Doc: "The second member reports that the first streams directly from it and lags by less than 256 kB."},
		{Form: "WAL crosses between sites in COUNT streams", Needs: Sites, holds: crossings,
			Doc: "That many standbys stream from a member of another site. Every member must answer."},
	}
}

// inSite returns the members and the store's servers in a member's site.
func (l *lab) inSite(of *sandbox.Node) (nodes []*sandbox.Node, servers []*sandbox.StoreServer) {
	for _, name := range l.siteOf(of) {
		if n := l.Cluster.Node(name); n != nil {
			nodes = append(nodes, n)
		} else if l.Stores != nil {
			servers = append(servers, l.Stores.Member(name))
		}
	}
	return nodes, servers
}

// killSite freezes everything first, so that nothing in the site reacts to the death of a neighbour.
func killSite(c call) (err error) {
	nodes, servers := c.inSite(c.node)
	var kills []func() error
	for _, s := range servers {
		err, kills = errors.Join(err, s.Freeze()), append(kills, s.Kill)
	}
	for _, n := range nodes {
		_, failed := n.Freeze(sandbox.Whole)
		err, kills = errors.Join(err, failed), append(kills, n.KillNode)
	}
	c.lostServers = append(c.lostServers, servers...)
	return errors.Join(err, together(kills, func(kill func() error) error { return kill() }))
}

func startSite(c call) (err error) {
	nodes, servers := c.inSite(c.node)
	for _, s := range servers {
		if i := slices.Index(c.lostServers, s); i >= 0 {
			err, c.lostServers = errors.Join(err, s.Start()), slices.Delete(c.lostServers, i, i+1)
		}
	}
	for _, n := range nodes {
		err = errors.Join(err, powerOn(c.ctx, n))
	}
	return err
}

// cutSite cuts the first member's site from that of the second, or from all others if there is no second.
func cutSite(c call) error {
	p := testbed.Partition{Hosts: c.siteOf(c.node)}
	if c.other != nil {
		if c.together(c.node.Name(), c.other.Name()) {
			return fmt.Errorf("%s and %s are in the same site", c.node.Name(), c.other.Name())
		}
		p.Others = c.siteOf(c.other)
	}
	return c.cut(p)
}

// siteOf returns the hosts in a member's site.
func (l *lab) siteOf(n *sandbox.Node) []string { return l.sites.Hosts(l.sites[n.Name()]) }

// witness returns the only host of the site without members: a witness, or a server of the store.
func (l *lab) witness() (string, error) {
	if l.key.layout != TwoSites {
		return "", fmt.Errorf("only the layout %s has a site without members", TwoSites)
	}
	return l.sites.Hosts("north")[0], nil
}

func cutFromWitness(c call) error {
	witness, err := c.witness()
	if err != nil {
		return err
	}
	return c.cut(testbed.Partition{Hosts: c.siteOf(c.node), Others: []string{witness}})
}

func leadEtcdFromWitness(c call) error {
	witness, err := c.witness()
	if err != nil {
		return err
	}
	if c.Stores == nil {
		return errNoServers
	}
	return c.Stores.MakeLeader(c.ctx, c.Stores.Member(witness))
}

func raftLeaderIsWitness(c call) error {
	witness, err := c.witness()
	if err != nil {
		return err
	}
	leader, err := c.Cluster.RaftLeaderName(c.ctx)
	if err == nil && leader != witness {
		err = fmt.Errorf("%s leads raft", leader)
	}
	return err
}

var errNoServers = errors.New("the store has no servers of its own")

func leadEtcdFrom(c call) error {
	_, servers := c.inSite(c.node)
	if len(servers) == 0 {
		return errNoServers
	}
	return c.Stores.MakeLeader(c.ctx, servers[0])
}

func checkEtcdLinks(c call) error {
	stores := c.Stores
	if stores == nil {
		return errNoServers
	}
	for _, s := range stores.Members {
		if err := errors.Join(stores.Await(c.ctx), stores.MakeLeader(c.ctx, s)); err != nil {
			return err
		}
	}
	return stores.Await(c.ctx)
}

func primaryIsOutside(c call) error {
	roles := c.load.Watcher.Roles()
	for member, role := range roles {
		if role == workload.Primary && !c.together(member, c.node.Name()) {
			return nil
		}
	}
	return fmt.Errorf("the members are %v", roles)
}

func standbysAreOutside(c call) error {
	names, _ := standbys(c.ctx, c.run)
	if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return c.together(name, c.node.Name()) }) {
		return fmt.Errorf("the synchronous standbys are %v", names)
	}
	return nil
}

func raftLeaderIsOutside(c call) error {
	leader, err := c.Cluster.RaftLeaderName(c.ctx)
	if err == nil && c.together(leader, c.node.Name()) {
		err = fmt.Errorf("%s leads raft", leader)
	}
	return err
}

func streamsFrom(c call) error {
	n, upstream := c.node, c.other
	names, err := c.receivers(c.ctx, upstream)
	if err == nil && !slices.Contains(names, n.Name()) {
		err = fmt.Errorf("%v stream from %s", names, upstream.Name())
	}
	return err
}

func crossings(c call) error {
	var streams []string
	for _, upstream := range c.Cluster.Nodes() {
		names, err := upstream.Streaming(c.ctx)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !c.together(name, upstream.Name()) {
				streams = append(streams, upstream.Name()+" to "+name)
			}
		}
	}
	if len(streams) != c.count {
		return fmt.Errorf("the streams between sites are %q", streams)
	}
	return nil
}
