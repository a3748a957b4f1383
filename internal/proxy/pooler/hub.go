package pooler

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"log/slog"
	"reflect"
	"regexp"
	"sync"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/link"
)

const (
	maxSidecars = 256 // with the routers; half of the REST API's connections
	// maxRouters leaves room for sidecars, which lose more by polling.
	maxRouters = 192
	// answerWithin is how long a sidecar may take in addition to its drain time.
	answerWithin = time.Second
	// Clients are let in again if a stop's preparation takes longer than slowAfter. After that, the routers get hearWithin
	// to learn that it is over.
	slowAfter, hearWithin = 250 * time.Millisecond, 100 * time.Millisecond
)

// Member is what the hub reads of its agent.
type Member interface {
	Snapshot() *fsm.State
	Changed() <-chan struct{}
}

// Hub is the agent's side of the protocol. It sends the member's state to the connected sidecars and routers.
type Hub struct {
	// Namespace returns that of Kubernetes, or "". It may be set before the first Serve.
	Namespace func() string

	log   *slog.Logger
	open  context.Context
	close context.CancelFunc
	began time.Time

	path   string // of the roster; empty: it is not saved
	saving sync.Mutex

	mu       sync.Mutex // guards the rest
	sidecars map[*link.Report]struct{}
	roster   map[string]entry
	hold     string
	defaults string
	evict    link.Eviction
	delayed  bool // see Prepare
	changed  routines.Signal
}

// NewHub returns a hub, which has to be closed.
func NewHub(log *slog.Logger) *Hub {
	h := &Hub{log: log, sidecars: map[*link.Report]struct{}{}, roster: map[string]entry{}, began: time.Now()}
	h.open, h.close = context.WithCancel(context.Background())
	return h
}

// Close ends every Serve.
func (h *Hub) Close() { h.close() }

func (h *Hub) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
	h.changed.Raise()
}

// Full reports whether there is no room for another sidecar, or router.
func (h *Hub) Full(router bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.sidecars) >= maxSidecars || router && len(h.sidecars) >= maxRouters
}

// Poolers returns "ok" or the current problem for each sidecar and router that is connected.
func (h *Hub) Poolers() map[string]string {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]string{}
	for r := range h.sidecars {
		if r.Name != "" {
			all[r.Name] = cmp.Or(r.Trouble, "ok")
		}
	}
	return all
}

// Serve talks to one sidecar until that disconnects or the hub is closed. It closes conn.
func (h *Hub) Serve(conn io.ReadWriteCloser, m Member) { h.serve(conn, m, false) }

// ServeRouter is Serve for a router. That has shown no password, so nothing waits for it, and it can only name itself.
func (h *Hub) ServeRouter(conn io.ReadWriteCloser, m Member) { h.serve(conn, m, true) }

// routerName is a host's name and an address.
var routerName = regexp.MustCompile(`^[\w.-]{0,64} [\w.:*%\[\]-]{1,128}$`)

// asRouter keeps of a report what a router may say. Its first name stays.
func asRouter(r, last link.Report) link.Report {
	if last.Name == "" && routerName.MatchString(r.Name) {
		last.Name, last.Scope, last.Ephemeral = health.RouterPrefix+r.Name, r.Scope, r.Ephemeral
	}
	last.Retires = r.Retires
	return last
}

func (h *Hub) serve(conn io.ReadWriteCloser, m Member, router bool) {
	last := &link.Report{Router: router}
	h.change(func() { h.sidecars[last] = struct{}{} })
	defer h.change(func() {
		delete(h.sidecars, last)
		if e, known := h.roster[last.Name]; known && h.connected(last.Name) == nil {
			e.since = time.Now()
			h.roster[last.Name] = e
		}
	})
	ctx, end := context.WithCancel(h.open)
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // there is nothing left to send
	var telling sync.WaitGroup
	defer telling.Wait()
	defer end()
	telling.Go(func() {
		defer end()
		h.tell(ctx, conn, m, router)
	})
	err := link.Receive(conn, func(r link.Report) {
		if router {
			r = asRouter(r, *last)
		}
		if r == *last { // this is its only writer
			return
		}
		ours := r.Name != "" && (r.Scope == "" || r.Scope == m.Snapshot().Scope)
		h.change(func() {
			before := *last
			*last = r
			if ours && h.enroll(before, r) {
				telling.Go(func() { _ = h.save() }) // save logs its error
			}
		})
		if r.Retires {
			end()
		}
	})
	h.log.Debug("a pooler has disconnected", "pooler", last.Name, "err", err)
}

func (h *Hub) tell(ctx context.Context, to io.Writer, m Member, router bool) {
	beat := time.NewTicker(link.BeatEvery)
	defer beat.Stop()
	var said *link.Notice
	for {
		h.mu.Lock()
		hold, delayed, changed := h.hold, h.delayed, h.changed.Next()
		defaults, evict := h.defaults, h.evict
		h.mu.Unlock()
		stepped := m.Changed()
		n := noticeOf(m.Snapshot(), hold, delayed)
		if !router {
			n.Defaults, n.Evict = defaults, evict
		}
		if h.Namespace != nil {
			n.Namespace = h.Namespace()
		}
		if !reflect.DeepEqual(&n, said) {
			said = &n
			if json.NewEncoder(to).Encode(n) != nil {
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			said = nil
		case <-changed:
		case <-stepped:
		}
	}
}

func noticeOf(s *fsm.State, hold string, delayed bool) link.Notice {
	n := link.Notice{Scope: s.Scope, Name: s.Self, Hold: hold}
	for _, m := range s.Store.View.Members {
		n.Members = append(n.Members, m.APIURL)
	}
	at, ok := s.Member().Upstream()
	n.Host, n.Port = at.Host, at.Port
	if !ok || hold != "" {
		return n
	}
	if n.Serves = s.Serves(mono.Now()) || delayed && s.AtLeisure(mono.Now()); n.Serves {
		p := s.Postgres.State
		_, onDisk := p.Data.End() // a server that refuses the agent tells no timeline
		n.Timeline, n.Started = cmp.Or(p.Timeline, max(s.Postgres.Led, onDisk)), p.StartedAt
	} else {
		n.Standby = s.ServesReads()
	}
	return n
}

// Prepare says that a planned stop begins with steps during which the server works, such as before_stop. If they are slow,
// the leader serves again until done is called. That may be called more than once.
func (h *Hub) Prepare(ctx context.Context) (done func()) {
	preparing, end := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		if !routines.Pause(preparing, slowAfter) {
			return
		}
		h.change(func() { h.delayed = true })
		<-preparing.Done()
		linked := false
		h.change(func() { h.delayed, linked = false, len(h.sidecars) > 0 })
		if linked {
			routines.Pause(ctx, hearWithin)
		}
	})
	return func() { end(); watching.Wait() }
}

// Hold asks the sidecars to pause their pools. It returns when no transaction is left in them, when the sidecars have
// timed out, or when ctx ends. There is no call to undo it: the pools are resumed when a member serves.
func (h *Hub) Hold(ctx context.Context) {
	id, began := rand.Text(), time.Now()
	h.change(func() { h.hold = id })
	defer h.change(func() {
		h.hold = ""
		for name, e := range h.roster {
			if !e.Retired && h.connected(name) == nil {
				h.log.Warn("a pooler is not connected; its clients may stay on the former primary", "pooler", name)
			}
		}
		for r := range h.sidecars {
			switch {
			case r.Router:
			case r.Held != id:
				h.log.Warn("a pooler did not pause in time; its clients may see errors", "pooler", r.Name)
			case r.Trouble != "":
				h.log.Warn("clients of a pooler may see errors", "pooler", r.Name, "err", r.Trouble)
			default:
				h.log.Info("a pooler has paused its clients", "pooler", r.Name, "took", time.Since(began))
			}
		}
	})
	h.await(ctx, func(r *link.Report) bool { return r.Held == id })
}

// await returns when all sidecars have answered or timed out, or when ctx ends.
func (h *Hub) await(ctx context.Context, answered func(*link.Report) bool) {
	for began := time.Now(); ; {
		timeout, changed := h.awaited(answered)
		if timeout == 0 {
			return
		}
		select {
		case <-changed:
		case <-time.After(timeout - time.Since(began)):
			return
		case <-ctx.Done():
			return
		}
	}
}

// awaited returns the longest timeout of the sidecars that have not answered yet, or 0 if all have.
func (h *Hub) awaited(answered func(*link.Report) bool) (timeout time.Duration, changed <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for r := range h.sidecars {
		if !answered(r) && !r.Router {
			timeout = max(timeout, r.Drain+answerWithin)
		}
	}
	return timeout, h.changed.Next()
}
