package live

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// linkVerbs returns the faults of single links, and the steps that prepare for them.
func linkVerbs() []Verb {
	return []Verb{
		{Form: "cut the link between NODE and NODE", Needs: Cables,
			do:  func(c call) error { return c.cut(testbed.Partition{Others: []string{c.other.Name()}}) },
			Doc: "Drops all packets between the two hosts, until `heal` of the first member."},
		{Form: "reject the link between NODE and NODE", Needs: Cables,
			do: func(c call) error {
				return c.degrade(testbed.Partition{Others: []string{c.other.Name()}}, testbed.Quality{Reject: true})
			},
			Doc: "The same, but each packet is answered with a TCP reset. Open connections break, and new ones are refused."},
		{Form: "cut the witness from NODE", Needs: Cables, do: cutWitness,
			Doc: "Drops all packets between the two hosts, until `heal NODE`."},
		{Form: "cut NODE from each server of the store during SPAN", Needs: Cables, do: cutFromEachServer,
			Doc: "Drops the packets to and from one server after the other. With the embedded store, those of each other member's Raft port."},
		{Form: "let NODE lead raft", do: letLeadRaft,
			Doc: "Freezes the Raft leader for a moment, again and again, until that standby is elected."},
		{Form: "run a report at NODE", do: func(c call) error { return runReport(c, false) },
			Doc: "A transaction on that standby holds up its replay, until `end the disturbance` or `max_standby_streaming_delay`."},
		{Form: "block the replay of NODE", do: func(c call) error { return runReport(c, true) },
			Doc: "The same, but the transaction runs statements all the time."},
	}
}

func cutWitness(c call) error {
	witnesses := c.Cluster.Witnesses()
	if len(witnesses) == 0 {
		return errors.New("the cluster has no witness")
	}
	return c.cut(testbed.Partition{Others: []string{witnesses[0].Name()}})
}

func cutFromEachServer(c call) error {
	for _, host := range c.Names() {
		p := testbed.Partition{Hosts: []string{c.node.Name()}, Others: []string{host}, Traffic: testbed.Store}
		if flows, _ := c.Flows(p); len(flows) == 0 { // it is no server
			continue
		}
		link, err := c.Cut(p)
		if err != nil {
			return err
		}
		if err := errors.Join(sandbox.Pause(c.ctx, c.span), link.Heal()); err != nil {
			return err
		}
	}
	return nil
}

func letLeadRaft(c call) error {
	const election = 1500 * time.Millisecond
	return await(c.ctx, func(ctx context.Context) error {
		leader, err := c.Cluster.RaftLeaderName(ctx)
		if err != nil || leader == c.node.Name() {
			return err
		}
		if n := c.Cluster.Node(leader); n == nil {
			suspend(ctx, election, c.Cluster.Witnesses()[0].PID())
		} else if n != c.names["primary"] { // which hands over by itself
			suspend(ctx, election, n.Find(sandbox.Agent)...)
		}
		return fmt.Errorf("%s leads raft", leader)
	})
}

func runReport(c call, active bool) error {
	report, err := c.session(c.ctx, c.node)
	if err != nil {
		return err
	}
	// Every database has this table, and nothing else uses it.
	const table = "information_schema.sql_features"
	if _, err := report.Exec(c.ctx, "BEGIN; SELECT count(*) FROM "+table); err != nil {
		return err
	}
	c.meanwhile(func(ctx context.Context) error {
		for active { // in short statements, so that the session notices its client's end
			_, err := report.Exec(ctx, "SELECT pg_sleep(1)")
			active = err == nil
		}
		<-ctx.Done()
		return report.Close(c.over)
	})
	leader, err := c.member("leader")
	if err == nil {
		err = query(c.ctx, leader, "BEGIN; LOCK TABLE "+table+"; COMMIT", nil)
	}
	if err != nil {
		return err
	}
	return await(c.ctx, func(ctx context.Context) error {
		var waits bool
		err := query(ctx, c.node, "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND mode = 'AccessExclusiveLock')", &waits)
		if err == nil && !waits {
			err = errors.New("replay does not wait")
		}
		return err
	})
}
