package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// disturbanceVerbs returns troubles that a cluster should ride out.
func disturbanceVerbs() []Verb {
	return []Verb{
		{Form: "cut every link", Needs: Cables, do: cutEveryLink,
			Doc: "Drops all packets between any two hosts, also between the store's servers, until `end the disturbance`."},
		{Form: "slow the link of NODE by SPAN losing COUNT percent", Needs: Cables,
			do:  slow(testbed.All),
			Doc: "Delays every packet to and from that member, and drops that percentage of them, until `heal NODE`."},
		{Form: "drop new connections of NODE", Needs: Cables, do: dropNewConnections,
			Doc: "No connection to or from that member can be opened, until `heal NODE`. Open connections work."},
		{Form: "silence COUNT of the name servers", Needs: Names, do: silenceNameServers,
			Doc: "The first of the two name servers, or both, ignore all queries until `end the disturbance`."},
		{Form: "throttle NODE to COUNT percent", do: throttle,
			Doc: "Imitates a CPU quota until `end the disturbance`. Signals let the member run for that share of every 100 ms."},
		{Form: "stall the processes of NODE up to SPAN at a time", do: stall,
			Doc: "Imitates heavy swapping until `end the disturbance`. Signals stop each process again and again, for a random time."},
		{Form: "let COUNT clients log in at NODE", do: logIn,
			Doc: "Each logs in as an ordinary user, stays for a second and starts again, until `end the disturbance`."},
		{Form: "lock the catalog of NODE", do: lockCatalog,
			Doc: "`VACUUM FULL pg_class` waits for an open transaction until `end the disturbance`. No login to that database gets through."},
		{Form: "end the disturbance", do: endDisturbance, Doc: "Ends everything that lasts until this step."},
		{Form: "renew the certificates", Needs: TLS, do: renewCertificates,
			Doc: "Replaces the certificate of each REST API and reloads the agents. Ends when all serve their new one."},
		{Form: "kill the leader of the store", Needs: Servers, do: killStoreLeader,
			Doc: "Kills the server that leads etcd or Consul, until `restore the store`."},
		{Form: "restart the servers of the store", Needs: Servers, do: restartServers,
			Doc: "Kills and starts one server of etcd or Consul after the other, each when all answer again."},
		{Form: "defragment etcd taking SPAN a server", Needs: Servers, do: defragment,
			Doc: "Defragments one server after the other. Each is cut off from the members for that long, as if its database were large."},
		{Form: "end the session of the leader in Consul", do: endConsulSession,
			Doc: "Destroys the session that holds the leader key, as Consul does when the leader's local agent leaves."},
	}
}

// lasts records how a disturbance is ended.
func (r *run) lasts(end func() error) { r.lasting = append(r.lasting, end) }

// meanwhile runs work until `end the disturbance`, or the end of the script.
func (r *run) meanwhile(work func(context.Context) error) {
	ctx, stop := context.WithCancel(r.over)
	done := make(chan error, 1)
	r.work.Go(func() { done <- work(ctx) })
	r.lasts(func() error { stop(); return <-done })
}

func endDisturbance(c call) (err error) {
	if len(c.lasting) == 0 {
		return errors.New("there is none")
	}
	for _, end := range c.lasting {
		err = errors.Join(err, end())
	}
	c.lasting = nil
	return err
}

func cutEveryLink(c call) error {
	all := c.Names()
	link, err := c.Cut(testbed.Partition{Hosts: all, Others: all, Way: testbed.Out})
	if err == nil {
		c.lasts(link.Heal)
	}
	return err
}

func dropNewConnections(c call) error {
	return c.degrade(testbed.Partition{}, testbed.Quality{NoNew: true})
}

func silenceNameServers(c call) error {
	servers := c.NameServers
	servers.Silence(c.count)
	c.lasts(func() error { servers.Silence(0); return nil })
	return nil
}

// suspend stops processes for that long, or until ctx ends.
func suspend(ctx context.Context, d time.Duration, pids ...int) {
	for _, pid := range pids {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	}
	_ = sandbox.Pause(ctx, d) // they are resumed in any case
	for _, pid := range pids {
		_ = unix.Kill(pid, unix.SIGCONT) // likewise
	}
}

func throttle(c call) error {
	const period = 100 * time.Millisecond // the default of Linux's CPU quotas
	runs := period * time.Duration(min(c.count, 100)) / 100
	c.meanwhile(func(ctx context.Context) error {
		for ctx.Err() == nil {
			began := time.Now()
			pids := c.node.Find(sandbox.Whole)
			_ = sandbox.Pause(ctx, runs-time.Since(began)) // the loop ends with ctx
			suspend(ctx, period-runs, pids...)
		}
		return nil
	})
	return nil
}

// stall lets each process run for a third of the time, on average.
func stall(c call) error {
	c.meanwhile(func(ctx context.Context) error {
		return together(c.node.Find(sandbox.Whole), func(pid int) error {
			for sandbox.Pause(ctx, rand.N(c.span/2+1)) == nil {
				suspend(ctx, rand.N(c.span+1), pid)
			}
			return nil
		})
	})
	return nil
}

func logIn(c call) error {
	const user, stay, retry = "visitor", time.Second, 250 * time.Millisecond
	set, err := pgx.ParseConfig(c.node.DSN())
	if err != nil {
		return err
	}
	set.User = user
	create := fmt.Sprintf("DROP ROLE IF EXISTS %[1]s; CREATE ROLE %[1]s LOGIN PASSWORD '%[2]s'", user, set.Password)
	if err := query(c.ctx, c.node, create, nil); err != nil {
		return err
	}
	c.meanwhile(func(ctx context.Context) error {
		var clients sync.WaitGroup
		var admitted atomic.Bool
		for range c.count {
			clients.Go(func() {
				for sandbox.Pause(ctx, rand.N(retry)) == nil {
					if conn, err := pgx.ConnectConfig(ctx, set); err == nil {
						admitted.Store(true)
						_ = sandbox.Pause(ctx, stay)     // the loop ends with ctx
						_ = conn.PgConn().Conn().Close() // nothing was sent
					}
				}
			})
		}
		clients.Wait()
		if !admitted.Load() {
			return errors.New("no client has logged in")
		}
		return nil
	})
	return nil
}

func lockCatalog(c call) error {
	reader, err := c.session(c.ctx, c.node)
	if err != nil {
		return err
	}
	vacuum, err := c.session(c.ctx, c.node)
	if err != nil {
		return err
	}
	if _, err := reader.Exec(c.ctx, "BEGIN; SELECT count(*) FROM pg_class"); err != nil {
		return err
	}
	done := make(chan error, 1)
	c.work.Go(func() {
		_, err := vacuum.Exec(c.over, "VACUUM FULL pg_class")
		done <- err
	})
	c.lasts(func() error { // if the sessions were ended, `nothing has happened` says so
		_, _ = reader.Exec(c.over, "COMMIT")
		<-done
		return nil
	})
	return await(c.ctx, func(ctx context.Context) error {
		var waits bool
		err := reader.QueryRow(ctx, "SELECT cardinality(pg_blocking_pids($1)) > 0", vacuum.PgConn().PID()).Scan(&waits)
		if err == nil && !waits {
			err = errors.New("VACUUM FULL does not wait")
		}
		return err
	})
}

func renewCertificates(c call) error {
	return together(c.Cluster.Nodes(), func(n *sandbox.Node) error { return n.RenewCertificate(c.ctx) })
}

// together calls do for all of them at once.
func together[T any](all []T, do func(T) error) error {
	errs := make([]error, len(all))
	var work sync.WaitGroup
	for i, one := range all {
		work.Go(func() { errs[i] = do(one) })
	}
	work.Wait()
	return errors.Join(errs...)
}

func killStoreLeader(c call) error {
	if c.Stores == nil {
		return errNoServers
	}
	leader, err := c.Stores.Leader(c.ctx)
	if err != nil {
		return err
	}
	c.lostServers = append(c.lostServers, leader)
	return leader.Kill()
}

// eachServer does something to one server of the store after the other, until that fails.
func (r *run) eachServer(do func(*sandbox.StoreServer) error) error {
	if r.Stores == nil {
		return errNoServers
	}
	for _, s := range r.Stores.Members {
		if err := do(s); err != nil {
			return err
		}
	}
	return nil
}

func restartServers(c call) error {
	return c.eachServer(func(s *sandbox.StoreServer) error { return errors.Join(s.Kill(), s.Start(), c.Stores.Await(c.ctx)) })
}

func defragment(c call) error {
	if c.Net == nil {
		return errNoHosts
	}
	return c.eachServer(func(s *sandbox.StoreServer) error {
		link, err := c.Cut(testbed.Partition{Hosts: []string{s.Name()}, Traffic: testbed.Store})
		if err != nil {
			return err
		}
		return errors.Join(s.Defragment(c.ctx), sandbox.Pause(c.ctx, c.span), link.Heal())
	})
}

func endConsulSession(c call) error {
	if c.key.store != sandbox.ConsulStore {
		return errors.New("the store is not Consul")
	}
	return c.Stores.Members[0].EndSession(c.ctx, "service/"+scope+"/leader")
}
