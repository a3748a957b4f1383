package agent

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/routines"
)

// The timeouts for other members are meant for a LAN, so each is extended by some round trips to that member. A request every
// few seconds measures the round trip. It also keeps a connection open, and the member's IP addresses in the DNS cache.

const (
	// farthest is the longest round trip that is allowed for. It is assumed until a member's first request has ended.
	farthest = 400 * time.Millisecond
	// requestTrips are needed for a request on a new connection: one for TCP, up to two for TLS, and one for itself.
	requestTrips = 4
	// loginTrips are needed for a query in a new session of PostgreSQL, with TLS and SCRAM. The agent logs in twice if it
	// has not known the server's version.
	loginTrips = 16
	// The pause between two measurements doubles from the first to the last.
	measureFirst, measureLast = routines.Period / 2, 4 * routines.Period
)

// distances has the last two round trips to each member.
type distances struct {
	mu   sync.Mutex
	last map[events.NodeName][2]time.Duration
	// unknown are the members whose first request is under way.
	unknown map[events.NodeName]bool
}

// roundTrip returns how long a round trip to the member may take. It is 0 for one that has never answered.
func (d *distances) roundTrip(name events.NodeName) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.unknown[name] {
		return farthest
	}
	return min(max(d.last[name][0], d.last[name][1]), farthest)
}

func (d *distances) expect(name events.NodeName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last, d.unknown = map[events.NodeName][2]time.Duration{}, map[events.NodeName]bool{}
	}
	d.unknown[name] = d.last[name][0] == 0
}

// note records a measurement. 0 means that there was no answer, which says nothing about the distance.
func (d *distances) note(name events.NodeName, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.unknown, name)
	if took > 0 {
		d.last[name] = [2]time.Duration{took, d.last[name][0]}
	}
}

// allowing returns a context that ends after the timeout plus that many round trips to the member.
func (a *Agent) allowing(ctx context.Context, timeout time.Duration, trips int, to events.NodeName) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, timeout+time.Duration(trips)*a.distances.roundTrip(to))
}

// watchDistances measures the round trip to each member that has a key in the store.
func (a *Agent) watchDistances(ctx context.Context) {
	members := func() (out []peerTarget) {
		for _, m := range a.Snapshot().Store.View.Members {
			if up, ok := m.Upstream(); ok && m.Name != a.opt.Name && m.APIURL != "" {
				out = append(out, peerTarget{m.Name, m.APIURL, up.Addr()})
			}
		}
		return out
	}
	a.forEachPeer(ctx, members, func(ctx context.Context, t peerTarget) {
		a.distances.expect(t.name)
		for pause := measureFirst; ctx.Err() == nil; pause = min(2*pause, measureLast) {
			a.distances.note(t.name, measure(ctx, a.opt.Peers, t))
			routines.Tick(ctx, pause)
		}
	})
}

// forEachPeer keeps one call of watch running for each wanted member, until ctx ends.
func (a *Agent) forEachPeer(ctx context.Context, wanted func() []peerTarget, watch func(context.Context, peerTarget)) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	running := map[peerTarget]context.CancelFunc{}
	for ctx.Err() == nil {
		changed, stays := a.Changed(), map[peerTarget]bool{}
		for _, t := range wanted() {
			stays[t] = true
			if running[t] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[t] = stop
				watchers.Go(func() { a.guarded(func() { watch(ctx, t) }) })
			}
		}
		for t, stop := range running {
			if !stays[t] {
				stop()
				delete(running, t)
			}
		}
		notified(ctx, changed)
	}
}

// measure returns the time from a request to its answer, without the handshakes, or 0 if there was no answer. Patroni
// answers that request too, and neither asks its PostgreSQL for it.
func measure(ctx context.Context, client *http.Client, t peerTarget) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, time.Second+requestTrips*farthest)
	defer cancel()
	to, err := url.Parse(t.apiURL)
	if err != nil {
		return 0
	}
	if host, _, _ := net.SplitHostPort(t.postgres); host != to.Hostname() {
		defer func() { _, _ = dial.Lookup(ctx, host) }() // only to remember its addresses
	}
	var sent atomic.Pointer[time.Time]
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { sent.Store(new(time.Now())) }}
	to.Path = "/liveness"
	resp, err := client.Do((&http.Request{URL: to, Header: http.Header{}}).WithContext(httptrace.WithClientTrace(ctx, trace)))
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	took := time.Since(*sent.Load())
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<10)) // or the connection isn't kept
	return took
}
