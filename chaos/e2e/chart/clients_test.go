package chart

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// release is the installed chart, with a writer that goes through the primary's Service and a watcher for each pod.
type release struct {
	*cluster
	members  int
	user     string
	password string
	sslmode  string
	origin   time.Time
	writer   *workload.Writer
	stop     func()

	mu       sync.Mutex
	watchers map[string]*workload.Watcher // by address
}

// pods leaves out those of applications.
func (r *release) pods() []*kubelet.Pod {
	return slices.DeleteFunc(r.node.Pods(), func(p *kubelet.Pod) bool { return p.Container("regent") == nil })
}

func address(p *kubelet.Pod) string { return p.IP + ":5432" }

// connect starts the clients of a release with three members, and returns when it is healthy.
func (c *cluster) connect(password string) *release {
	c.Helper()
	return c.connectWith(password, "disable")
}

func (c *cluster) connectWith(password, sslmode string) *release {
	c.Helper()
	return c.connectAs("postgres", password, sslmode)
}

func (c *cluster) connectAs(user, password, sslmode string) *release {
	c.Helper()
	r := &release{
		cluster: c, members: 3, user: user, password: password, sslmode: sslmode, origin: time.Now(), watchers: map[string]*workload.Watcher{},
	}
	r.writer = workload.NewWriter(workload.WriterConfig{
		DSN: r.dsn("127.0.0.1"), Dial: r.dialService, Origin: r.origin, Every: 20 * time.Millisecond, Pause: 100 * time.Millisecond,
	})
	stopWriter, stopWatchers := c.background(r.writer.Run), c.background(r.watch)
	r.stop = func() { stopWriter(); stopWatchers() }
	r.healthy()
	return r
}

func (r *release) dsn(address string) string {
	return "postgres://" + r.user + ":" + r.password + "@" + address + "/postgres?connect_timeout=2&sslmode=" + r.sslmode
}

func (r *release) dialService(ctx context.Context, network, _ string) (net.Conn, error) {
	found := r.addresses(ctx, "shop")
	if len(found) == 0 {
		return nil, errors.New("the Service has no address")
	}
	return new(net.Dialer).DialContext(ctx, network, found[rand.N(len(found))])
}

// watch runs a watcher for each pod, as long as that pod exists.
func (r *release) watch(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	stops := map[*kubelet.Pod]func(){}
	for procs.Pause(ctx, 20*time.Millisecond) == nil {
		for _, p := range r.pods() {
			if stops[p] != nil {
				continue
			}
			w := workload.NewWatcher(r.origin, []workload.Target{{Name: address(p), DSN: r.dsn(address(p))}})
			ctx, stop := context.WithCancel(ctx)
			stops[p] = stop
			work.Go(func() { _ = w.Run(ctx) })
			r.mu.Lock()
			r.watchers[address(p)] = w
			r.mu.Unlock()
		}
		for p, stop := range stops {
			if p.State().Ended {
				stop()
			}
		}
	}
	return nil
}

// healthy waits until one Service names only a writable primary, and the other all its ready and streaming replicas.
func (r *release) healthy() (primary *kubelet.Pod, replicas []*kubelet.Pod) {
	r.Helper()
	since := time.Since(r.origin)
	r.Await("the Services name a writable primary and its replicas", func() bool {
		writes, reads, ack := r.addresses(r.Context(), "shop"), r.addresses(r.Context(), "shop-replicas"), r.writer.Last()
		primary, replicas = nil, nil
		for _, p := range r.pods() {
			switch {
			case !p.State().Ready:
				return false
			case slices.Contains(reads, address(p)):
				replicas = append(replicas, p)
			case slices.Equal(writes, []string{address(p)}) && ack.Node == address(p) && ack.Sent > since:
				primary = p
			default:
				return false
			}
		}
		if primary == nil || len(replicas) != r.members-1 || len(reads) != len(replicas) {
			return false
		}
		streaming, err := workload.Streaming(r.Context(), r.dsn(address(primary)))
		return err == nil && len(streaming) == len(replicas)
	})
	return primary, replicas
}

// step does something to a healthy cluster. That must become healthy again, without two primaries or a lost row.
func (r *release) step(name string, do func(primary *kubelet.Pod, replicas []*kubelet.Pod)) {
	r.Helper()
	e := judge.Evidence{Fault: name, From: time.Since(r.origin)}
	do(r.healthy())
	primary, _ := r.healthy()
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	e.To = time.Since(r.origin)
	var err error
	e.Present, err = workload.Rows(ctx, r.dsn(address(primary)), workload.Table)
	r.Must(err)
	e.Writes, e.WriterSpans = r.writer.Log(), r.writer.Spans()
	r.mu.Lock()
	for member, w := range r.watchers {
		e.Members, e.WatcherSpans = append(e.Members, member), append(e.WatcherSpans, w.Spans()...)
	}
	r.mu.Unlock()
	verdict := judge.Judge(e)
	if !verdict.OK() {
		r.Fatal(verdict)
	}
	r.Logf("%s: healthy after %.1f s, longest outage %.1f s, %d rows",
		name, (e.To - e.From).Seconds(), verdict.Outage.Length().Seconds(), len(e.Present))
}

// endInTime waits until the pods have ended, which must take no SIGKILL.
func (c *cluster) endInTime(pods ...*kubelet.Pod) {
	c.Helper()
	for _, p := range pods {
		c.Await(p.Name+" has ended", func() bool { return p.State().Ended })
		if p.State().Killed {
			c.Errorf("%s at %s was killed at the end of its grace period", p.Name, p.IP)
		}
	}
}
