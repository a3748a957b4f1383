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

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/sandbox"
)

// disturbanceVerbs returns troubles that a cluster should ride out.
func disturbanceVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "cut every link", Needs: Cables, do: cutEveryLink,
			Doc: "Drops all packets between any two hosts, also between the store's servers, until `end the disturbance`."},
		{Kinds: on, Form: "slow the link of NODE by SPAN losing COUNT percent", Needs: Cables,
			do:  func(_ context.Context, r *run, a []string) error { return r.slow(hosts.All, a) },
			Doc: "Delays every packet to and from that member, and drops that percentage of them, until `heal NODE`."},
		{Kinds: on, Form: "drop new connections of NODE", Needs: Cables, do: dropNewConnections,
			Doc: "No connection to or from that member can be opened, until `heal NODE`. Open connections work."},
		{Kinds: on, Form: "silence COUNT of the name servers", Needs: Names, do: silenceNameServers,
			Doc: "The first of the two name servers, or both, ignore all queries until `end the disturbance`."},
		{Kinds: on, Form: "throttle NODE to COUNT percent", do: throttle,
			Doc: "Imitates a CPU quota until `end the disturbance`. Signals let the member run for that share of every 100 ms."},
		{Kinds: on, Form: "stall the processes of NODE up to SPAN at a time", do: stall,
			Doc: "Imitates heavy swapping until `end the disturbance`. Signals stop each process again and again, for a random time."},
		{Kinds: on, Form: "let COUNT clients log in at NODE", do: logIn,
			Doc: "Each logs in as an ordinary user, stays for a second and starts again, until `end the disturbance`."},
		{Kinds: on, Form: "lock the catalog of NODE", do: lockCatalog,
			Doc: "`VACUUM FULL pg_class` waits for an open transaction until `end the disturbance`. No login to that database gets through."},
		{Kinds: on, Form: "end the disturbance", do: endDisturbance, Doc: "Ends everything that lasts until this step."},
		{Kinds: on, Form: "renew the certificates", Needs: TLS, do: renewCertificates,
			Doc: "Replaces the certificate of each REST API and reloads the agents. Ends when all serve their new one."},
		{Kinds: on, Form: "kill the leader of the store", Needs: Servers, do: killStoreLeader,
			Doc: "Kills the server that leads etcd or Consul, until `restore the store`."},
		{Kinds: on, Form: "restart the servers of the store", Needs: Servers, do: restartServers,
			Doc: "Kills and starts one server of etcd or Consul after the other, each when all answer again."},
		{Kinds: on, Form: "defragment etcd taking SPAN a server", Needs: Servers, do: defragment,
			Doc: "Defragments one server after the other. Each is cut off from the members for that long, as if its database were large."},
		{Kinds: on, Form: "end the session of the leader in Consul", do: endConsulSession,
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

func endDisturbance(_ context.Context, r *run, _ []string) (err error) {
	if len(r.lasting) == 0 {
		return errors.New("there is none")
	}
	for _, end := range r.lasting {
		err = errors.Join(err, end())
	}
	r.lasting = nil
	return err
}

// span converts a SPAN argument, which the parser has already validated.
func (r *run) span(word string) time.Duration {
	s, _ := parseSpan(word)
	return s.Of(r.lab.Cluster.TTL())
}

func cutEveryLink(_ context.Context, r *run, _ []string) error {
	all := r.lab.Site.Names()
	link, err := r.lab.Site.Cut(hosts.Partition{Hosts: all, Others: all, Way: hosts.Out})
	if err == nil {
		r.lasts(link.Heal)
	}
	return err
}

func dropNewConnections(_ context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		return r.link(n, func(s *hosts.Site) (*hosts.Link, error) {
			return s.Slow(hosts.Partition{Hosts: []string{n.Name()}}, hosts.Quality{NoNew: true})
		})
	})
}

func silenceNameServers(_ context.Context, r *run, a []string) error {
	servers := r.lab.Site.NameServers
	servers.Silence(count(a[0]))
	r.lasts(func() error { servers.Silence(0); return nil })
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

func throttle(_ context.Context, r *run, a []string) error {
	const period = 100 * time.Millisecond // the default of Linux's CPU quotas
	runs := period * time.Duration(min(count(a[1]), 100)) / 100
	return r.at(a[0], func(n *sandbox.Node) error {
		r.meanwhile(func(ctx context.Context) error {
			for ctx.Err() == nil {
				began := time.Now()
				pids := n.Find(sandbox.Whole)
				_ = sandbox.Pause(ctx, runs-time.Since(began)) // the loop ends with ctx
				suspend(ctx, period-runs, pids...)
			}
			return nil
		})
		return nil
	})
}

// stall lets each process run for a third of the time, on average.
func stall(_ context.Context, r *run, a []string) error {
	longest := r.span(a[1])
	return r.at(a[0], func(n *sandbox.Node) error {
		r.meanwhile(func(ctx context.Context) error {
			var all sync.WaitGroup
			for _, pid := range n.Find(sandbox.Whole) {
				all.Go(func() {
					for sandbox.Pause(ctx, rand.N(longest/2+1)) == nil {
						suspend(ctx, rand.N(longest+1), pid)
					}
				})
			}
			all.Wait()
			return nil
		})
		return nil
	})
}

func logIn(ctx context.Context, r *run, a []string) error {
	const user, stay, retry = "visitor", time.Second, 250 * time.Millisecond
	return r.at(a[1], func(n *sandbox.Node) error {
		set, err := pgx.ParseConfig(n.DSN())
		if err != nil {
			return err
		}
		set.User = user
		create := fmt.Sprintf("DROP ROLE IF EXISTS %[1]s; CREATE ROLE %[1]s LOGIN PASSWORD '%[2]s'", user, set.Password)
		if err := statement(create)(ctx, r, a[1:]); err != nil {
			return err
		}
		r.meanwhile(func(ctx context.Context) error {
			var clients sync.WaitGroup
			var admitted atomic.Bool
			for range count(a[0]) {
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
	})
}

func lockCatalog(ctx context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		reader, err := r.session(ctx, n)
		if err != nil {
			return err
		}
		vacuum, err := r.session(ctx, n)
		if err != nil {
			return err
		}
		if _, err := reader.Exec(ctx, "BEGIN; SELECT count(*) FROM pg_class"); err != nil {
			return err
		}
		done := make(chan error, 1)
		r.work.Go(func() {
			_, err := vacuum.Exec(r.over, "VACUUM FULL pg_class")
			done <- err
		})
		r.lasts(func() error { // if the sessions were ended, `nothing has happened` says so
			_, _ = reader.Exec(r.over, "COMMIT")
			<-done
			return nil
		})
		return r.await(ctx, func(ctx context.Context) error {
			var waits bool
			err := reader.QueryRow(ctx, "SELECT cardinality(pg_blocking_pids($1)) > 0", vacuum.PgConn().PID()).Scan(&waits)
			if err == nil && !waits {
				err = errors.New("VACUUM FULL does not wait")
			}
			return err
		})
	})
}

func renewCertificates(ctx context.Context, r *run, _ []string) error {
	nodes := r.lab.Cluster.Nodes()
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { errs[i] = n.RenewCertificate(ctx) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func killStoreLeader(ctx context.Context, r *run, _ []string) error {
	if r.lab.Stores == nil {
		return errNoServers
	}
	leader, err := r.lab.Stores.Leader(ctx)
	if err != nil {
		return err
	}
	r.lostServers = append(r.lostServers, leader)
	return leader.Kill()
}

// eachServer does something to one server of the store after the other, until that fails.
func (r *run) eachServer(do func(*sandbox.StoreServer) error) error {
	if r.lab.Stores == nil {
		return errNoServers
	}
	for _, s := range r.lab.Stores.Members {
		if err := do(s); err != nil {
			return err
		}
	}
	return nil
}

func restartServers(ctx context.Context, r *run, _ []string) error {
	return r.eachServer(func(s *sandbox.StoreServer) error { return errors.Join(s.Kill(), s.Start(), r.lab.Stores.Await(ctx)) })
}

func defragment(ctx context.Context, r *run, a []string) error {
	if r.lab.Site == nil {
		return errNoHosts
	}
	return r.eachServer(func(s *sandbox.StoreServer) error {
		link, err := r.lab.Site.Cut(hosts.Partition{Hosts: []string{s.Name()}, Traffic: hosts.Store})
		if err != nil {
			return err
		}
		return errors.Join(s.Defragment(ctx), sandbox.Pause(ctx, r.span(a[0])), link.Heal())
	})
}

func endConsulSession(ctx context.Context, r *run, _ []string) error {
	if r.lab.key.store != sandbox.ConsulStore {
		return errors.New("the store is not Consul")
	}
	return r.lab.Stores.Members[0].EndSession(ctx, "service/"+scope+"/leader")
}
