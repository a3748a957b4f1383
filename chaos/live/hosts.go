package live

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// lacks returns why this lab cannot meet the need, or nil if it can.
func (l *lab) lacks(n Need) error {
	switch {
	case (n == Cables || n == Sites || n == Names || n == SmallDisks) && l.Net == nil:
		return fmt.Errorf("it needs hosts with %s of their own: %w", n, errNoHosts)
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
	return []Verb{
		{Form: "cut NODE from STORE", Needs: Cables, do: cut,
			Doc: "Drops all packets between them, in both directions. Open connections stay open and receive nothing."},
		{Form: "cut what NODE sends to NODE", Needs: Cables,
			Doc: "Drops packets in one direction only. Packets from the second member to the first still arrive.",
			do: func(c call) error {
				return c.cut(testbed.Partition{Others: []string{c.other.Name()}, Way: testbed.Out})
			}},
		{Form: "slow NODE to the store by SPAN losing COUNT percent", Needs: Cables, do: slow(testbed.Store),
			Doc: "Delays every packet between them by that time, and drops that percentage of the packets."},
		{Form: "heal NODE", Needs: Cables, do: heal, Doc: "Removes all network faults of that member."},
		{Form: "fill the disk under DISK of NODE", Needs: SmallDisks, Doc: "Uses up all free space on that disk.",
			do: disk((*testbed.Testbed).Fill)},
		{Form: "free the disk under DISK of NODE", Needs: SmallDisks, Doc: "The opposite.", do: disk((*testbed.Testbed).Free)},
		{Form: "make the disk under DISK of NODE read-only", Needs: SmallDisks, do: disk((*testbed.Testbed).ReadOnly),
			Doc: "Files can no longer be created or opened for writing. Files that are open stay writable."},
		{Form: "make the disk under DISK of NODE writable", Needs: SmallDisks, Doc: "The opposite.",
			do: disk((*testbed.Testbed).Writable)},
		{Form: "stop the store",
			Doc: "Freezes all servers of the store. With the embedded store, kills standbys' agents until the quorum is lost.",
			do:  func(c call) error { return c.storeFaults().stop(c.ctx) }},
		{Form: "start the store", Doc: "The opposite.",
			do: func(c call) error { return c.storeFaults().run(c.ctx) }},
		{Form: "move the leader of the store", Needs: Servers,
			Doc: "Makes another of three servers the leader at once. With the embedded store, kills and restarts the Raft leader's agent.",
			do:  func(c call) error { return c.storeFaults().moveLeader(c.ctx) }},
		{Form: "lose a SHARE of the store", Needs: Servers,
			Doc: "Kills one or two of three servers, those that the replicas' agents contact first. With the embedded store, kills that share " +
				"of the agents, but never the primary's.",
			do: func(c call) error { return c.storeFaults().lose(c.ctx, c.args[0]) }},
		{Form: "kill the store", Doc: "Kills all servers of etcd or Consul, until `restore the store`.", do: killStore},
		{Form: "delete all keys of the store", Doc: "Sessions and leases stay.",
			do: func(c call) error {
				return c.eachServer(func(s *sandbox.StoreServer) error { return s.DeleteAll(c.ctx) })
			}},
		{Form: "copy the store", Doc: "Kills its only server, copies the data, and starts it again.",
			do: whileStoreIsDown(func(s *sandbox.StoreServer, copy string) error { return s.Save(copy) })},
		{Form: "put the copy of the store back", Doc: "Kills its only server, and starts it on that copy.",
			do: whileStoreIsDown((*sandbox.StoreServer).Restore)},
		{Form: "replace the store by an empty one", Doc: "Kills its only server, and starts it without data.",
			do: whileStoreIsDown(func(s *sandbox.StoreServer, _ string) error { return s.Restore("") })},
		{Form: "restore the store", Needs: Servers, Doc: "Starts the killed servers or agents again.",
			do: func(c call) error { return c.storeFaults().restore(c.ctx) }},
	}
}

// cut drops the packets of a partition, until the step's member is healed. Hosts is that member by default.
func (c call) cut(p testbed.Partition) error { return c.keepLink(c.Cut(c.around(p))) }

// degrade is cut for a link that still passes some packets.
func (c call) degrade(p testbed.Partition, q testbed.Quality) error {
	return c.keepLink(c.Slow(c.around(p), q))
}

func (c call) around(p testbed.Partition) testbed.Partition {
	if p.Hosts == nil {
		p.Hosts = []string{c.node.Name()}
	}
	return p
}

func (c call) keepLink(l *testbed.Link, err error) error {
	if err == nil {
		c.links[c.node.Name()] = append(c.links[c.node.Name()], l)
	}
	return err
}

func cut(c call) error {
	traffic := map[string]testbed.Traffic{"store": testbed.Store, "peers": testbed.Peers, "everything": testbed.All}[c.args[1]]
	return c.cut(testbed.Partition{Traffic: traffic})
}

func slow(traffic testbed.Traffic) func(call) error {
	return func(c call) error {
		return c.degrade(testbed.Partition{Traffic: traffic}, testbed.Quality{Delay: c.span, Loss: float64(c.count) / 100})
	}
}

func heal(c call) error {
	links := c.links[c.node.Name()]
	if len(links) == 0 {
		return fmt.Errorf("the cables of %s are whole", c.node.Name())
	}
	var errs []error
	for _, l := range links {
		errs = append(errs, l.Heal())
	}
	delete(c.links, c.node.Name())
	return errors.Join(errs...)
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
func (s *Script) disks() disks {
	d := s.leastDisks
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

func disk(do func(*testbed.Testbed, string, sandbox.Disk) error) func(call) error {
	return func(c call) error {

		return do(c.Testbed, c.node.Name(), diskNamed(c.args[0]))
	}
}
