package router

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/agent/metrics"
)

// tally counts a failure that many clients can have at once, and logs it at most every 10 s.
type tally struct {
	count  atomic.Uint64
	logged atomic.Pointer[time.Time]
}

func (t *tally) note(log *slog.Logger, message string, args ...any) {
	count, now := t.count.Add(1), time.Now()
	if last := t.logged.Load(); (last == nil || now.Sub(*last) >= 10*time.Second) && t.logged.CompareAndSwap(last, &now) {
		log.Warn(message, append(args, "times_since_start", count)...)
	}
}

func (r *Router) serveMetrics(ctx context.Context) {
	s := &http.Server{
		ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(r.log.Handler(), slog.LevelDebug),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path != "/metrics" {
				http.NotFound(w, req)
				return
			}
			w.Header().Set("Content-Type", metrics.ContentType)
			_, _ = w.Write(r.metrics()) // the client has gone
		}),
	}
	defer s.Close()
	err := s.Serve(r.listeners[scrapes])
	if ctx.Err() == nil {
		r.log.Error("the metrics are no longer served", "err", err)
	}
}

// DescribeMetrics returns the metrics of a router that has just started, for the reference.
func DescribeMetrics() []byte {
	return newRouter(Settings{}, "", slog.New(slog.DiscardHandler)).metrics()
}

func (r *Router) metrics() []byte {
	set := r.settings.Load()
	p := metrics.NewPage(metrics.Label{Name: "scope", Value: set.Scope})
	family := ""
	begin := func(k metrics.Kind, name, help string) { family = "regent_router_" + name; p.Family(k, family, help) }
	sample := func(n uint64, labels ...string) {
		var all []metrics.Label
		for pair := range slices.Chunk(labels, 2) {
			all = append(all, metrics.Label{Name: pair[0], Value: pair[1]})
		}
		p.Sample(family, metrics.Whole(n), all...)
	}
	gauge := func(name, help string, n int) { begin(metrics.Gauge, name, help); sample(uint64(n)) }

	t := r.routes
	t.mu.Lock()
	open, standbys, closed := t.open, len(t.readable()), maps.Clone(t.closed)
	t.mu.Unlock()
	now, _ := r.board.Read()
	heard := map[events.NodeName]bool{}
	for _, n := range now.Notices {
		heard[n.Name] = true
	}
	delete(heard, "")

	begin(metrics.Gauge, "info", "Value is 1. The label version is that of the running router.")
	sample(1, "version", r.version)
	p.Add(metrics.Gauge, "regent_router_has_primary", "Value is 1 if new connections go to a primary, 0 if they wait.", metrics.Flag(open))
	gauge("standbys", "Standbys that get new sessions for reads.", standbys)
	gauge("members_reached", "Members whose agents answer the router.", len(heard))
	gauge("connections", "Open connections of clients, including those that wait.", int(r.clients.Load()))
	gauge("max_connections", "The limit on those connections.", set.MaxConnections)
	gauge("waiting_connections", "Clients that wait for a server.", int(r.waiting.Load()))
	begin(metrics.Gauge, "sessions", "Sessions, by kind (writes or reads) and by the member and address that they are on.")
	for _, k := range []kind{writes, reads} {
		for s, n := range t.sessions(k) {
			sample(n, "kind", string(k), "member", string(s.member), "address", s.address)
		}
	}
	begin(metrics.Counter, "accepted_total", "Connections that clients have opened.")
	sample(r.accepted.Load())
	begin(metrics.Counter, "refused_total", "Connections that got no server, by reason: limit, or timeout of the wait.")
	sample(r.atLimit.count.Load(), "reason", "limit")
	sample(r.timedOut.count.Load(), "reason", "timeout")
	begin(metrics.Counter, "closed_sessions_total", "Sessions that the router has ended, by reason: the server was replaced, or unreachable.")
	sample(closed[replaced], "reason", replaced)
	sample(closed[unreachable], "reason", unreachable)
	return p.Bytes()
}
