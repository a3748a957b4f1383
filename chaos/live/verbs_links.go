package live

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/sandbox"
)

// linkVerbs returns the faults of single links, and the steps that prepare for them.
func linkVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "cut the link between NODE and NODE", Needs: Cables, do: onLink((*hosts.Site).Cut),
			Doc: "Drops all packets between the two hosts, until `heal` of the first member."},
		{Kinds: on, Form: "reject the link between NODE and NODE", Needs: Cables,
			do: onLink(func(s *hosts.Site, p hosts.Partition) (*hosts.Link, error) {
				return s.Slow(p, hosts.Quality{Reject: true})
			}),
			Doc: "The same, but each packet is answered with a TCP reset. Open connections break, and new ones are refused."},
		{Kinds: on, Form: "cut the witness from NODE", Needs: Cables, do: cutWitness,
			Doc: "Drops all packets between the two hosts, until `heal NODE`."},
		{Kinds: on, Form: "cut NODE from each server of the store during SPAN", Needs: Cables, do: cutFromEachServer,
			Doc: "Drops the packets to and from one server after the other. With the embedded store, those of each other member's Raft port."},
		{Kinds: on, Form: "let NODE lead raft", do: letLeadRaft,
			Doc: "Freezes the Raft leader for a moment, again and again, until that standby is elected."},
		{Kinds: on, Form: "run a report at NODE", do: runReport,
			Doc: "A transaction on that standby holds up its replay, until `end the disturbance` or `max_standby_streaming_delay`."},
	}
}

func onLink(fault func(*hosts.Site, hosts.Partition) (*hosts.Link, error)) func(context.Context, *run, []string) error {
	return func(_ context.Context, r *run, a []string) error {
		one, other, err := r.two(a[0], a[1])
		if err != nil {
			return err
		}
		return r.link(one, func(s *hosts.Site) (*hosts.Link, error) {
			return fault(s, hosts.Partition{Hosts: []string{one.Name()}, Others: []string{other.Name()}})
		})
	}
}

func cutWitness(_ context.Context, r *run, a []string) error {
	witnesses := r.lab.Cluster.Witnesses()
	if len(witnesses) == 0 {
		return errors.New("the cluster has no witness")
	}
	return r.at(a[0], func(n *sandbox.Node) error {
		return r.link(n, func(s *hosts.Site) (*hosts.Link, error) {
			return s.Cut(hosts.Partition{Hosts: []string{n.Name()}, Others: []string{witnesses[0].Name()}})
		})
	})
}

func cutFromEachServer(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		for _, host := range r.lab.Site.Names() {
			p := hosts.Partition{Hosts: []string{n.Name()}, Others: []string{host}, Traffic: hosts.Store}
			if flows, _ := r.lab.Site.Flows(p); len(flows) == 0 { // it is no server
				continue
			}
			link, err := r.lab.Site.Cut(p)
			if err != nil {
				return err
			}
			if err := errors.Join(sandbox.Pause(ctx, r.span(a[1])), link.Heal()); err != nil {
				return err
			}
		}
		return nil
	})
}

func letLeadRaft(ctx context.Context, r *run, a []string) error {
	const election = 1500 * time.Millisecond
	return r.at(a[0], func(wanted *sandbox.Node) error {
		return r.await(ctx, func(ctx context.Context) error {
			leader, err := r.lab.Cluster.RaftLeaderName(ctx)
			if err != nil || leader == wanted.Name() {
				return err
			}
			if n := r.lab.Cluster.Node(leader); n == nil {
				suspend(ctx, election, r.lab.Cluster.Witnesses()[0].PID())
			} else if n != r.names["primary"] { // which hands over by itself
				suspend(ctx, election, n.Find(sandbox.Agent)...)
			}
			return fmt.Errorf("%s leads raft", leader)
		})
	})
}

func runReport(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		report, err := r.session(ctx, n)
		if err != nil {
			return err
		}
		// Every database has this table, and nothing else uses it.
		const table = "information_schema.sql_features"
		if _, err := report.Exec(ctx, "BEGIN; SELECT count(*) FROM "+table); err != nil {
			return err
		}
		r.lasts(func() error { return report.Close(r.over) })
		if err := statement("BEGIN; LOCK TABLE "+table+"; COMMIT")(ctx, r, []string{"leader"}); err != nil {
			return err
		}
		return r.await(ctx, func(ctx context.Context) error {
			var waits bool
			err := query(ctx, n, "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND mode = 'AccessExclusiveLock')", &waits)
			if err == nil && !waits {
				err = errors.New("replay does not wait")
			}
			return err
		})
	})
}
