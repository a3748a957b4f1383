package router

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/proxy/link"
)

// kind is what one of the router's addresses is for.
type kind string

const (
	writes  kind = "writes"
	reads   kind = "reads"
	scrapes kind = "metrics"
)

// server is a member's PostgreSQL.
type server struct {
	member  events.NodeName
	address string
}

func serverOf(n link.Notice) server {
	return server{n.Name, net.JoinHostPort(n.Host, strconv.Itoa(n.Port))}
}

// route ties a client to a server. Ending its context closes the connection to that server.
type route struct {
	to   server
	kind kind
	end  context.CancelFunc
	// answered is set once the server has answered. Until then the client can still be given another route.
	answered bool
}

// routes knows where clients go, and where they are.
type routes struct {
	log     *slog.Logger
	changed routines.Signal

	mu sync.Mutex // guards the rest, and each route's field answered
	// primary is the last server that served. open is cleared when its agent takes that back.
	primary server
	open    bool
	// standbys are those that their agents report as up, and passing those that have passed the latest read check.
	standbys, passing []server
	// checked is set after the first read checks. Before that, a pool's readers would all land on the primary.
	checked bool
	active  map[server]map[*route]struct{}
	turn    int
	closed  map[string]uint64 // sessions that the router has ended, by the reason
}

func newRoutes(log *slog.Logger) *routes {
	return &routes{log: log, active: map[server]map[*route]struct{}{}, closed: map[string]uint64{}}
}

// follow applies the four rules.
func (t *routes) follow(now link.Situation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	primary, open := t.primary, t.open
	var standbys []server
	for _, at := range slices.Sorted(maps.Keys(now.Notices)) {
		n := now.Notices[at]
		open = open && n.Name != primary.member // if its agent answers, only now.Leader counts
		if n.Standby && !slices.Contains(standbys, serverOf(n)) {
			standbys = append(standbys, serverOf(n))
		}
	}
	if now.Leader != nil {
		primary, open = serverOf(*now.Leader), true
	}
	if primary == t.primary && open == t.open && slices.Equal(standbys, t.standbys) {
		return
	}
	switch {
	case primary != t.primary:
		t.log.Info("clients go to a new primary", "member", string(primary.member), "address", primary.address,
			"closed_sessions", t.closeAll(t.primary, replaced))
	case open && !t.open:
		t.log.Info("the primary serves again", "member", string(primary.member))
	case !open && t.open:
		t.log.Info("the primary does not serve; new connections wait", "member", string(primary.member))
	}
	t.primary, t.open, t.standbys = primary, open, standbys
	t.reroute()
}

// pass records which standbys pass the read check.
func (t *routes) pass(passing []server) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Equal(passing, t.passing) || !t.checked {
		t.passing, t.checked = passing, true
		t.reroute()
	}
}

// reroute ends the attempts to reach a server that is no longer wanted, and wakes the clients that wait.
func (t *routes) reroute() {
	readable := t.readable()
	for to, all := range t.active {
		for r := range all {
			if !r.answered && !(t.open && to == t.primary || r.kind == reads && slices.Contains(readable, to)) {
				t.drop(r)
			}
		}
	}
	t.changed.Raise()
}

func (t *routes) readable() []server {
	return slices.DeleteFunc(slices.Clone(t.standbys), func(s server) bool { return !slices.Contains(t.passing, s) })
}

// The reasons for which the router ends a session.
const (
	replaced    = "replaced"
	unreachable = "unreachable"
)

// closeAll ends the routes to a server, and returns how many of them were sessions.
func (t *routes) closeAll(on server, reason string) (sessions uint64) {
	for r := range t.active[on] {
		t.drop(r)
		if r.answered {
			sessions++
		}
	}
	t.closed[reason] += sessions
	return sessions
}

// abandon ends the sessions on a server whose host is dead.
func (t *routes) abandon(s server) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.closeAll(s, unreachable); n > 0 {
		t.log.Warn("neither a member's agent nor its host has answered for server_timeout", "member", string(s.member), "closed_sessions", n)
	}
}

func (t *routes) drop(r *route) {
	r.end()
	delete(t.active[r.to], r)
	if len(t.active[r.to]) == 0 {
		delete(t.active, r.to)
	}
}

var errNoPrimary = errors.New("no member is known to be the primary")

// choose returns a route, which has to be released. A reader gets the standby with the fewest sessions, or with oneStandby
// that with the most, except for those to avoid. end is called when the route must no longer be used.
func (t *routes) choose(k kind, oneStandby bool, avoid []server, end context.CancelFunc) (*route, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &route{to: t.primary, kind: k, end: end}
	standbys := slices.DeleteFunc(t.readable(), func(s server) bool { return slices.Contains(avoid, s) })
	bySessions := func(a, b server) int { return len(t.active[a]) - len(t.active[b]) }
	switch {
	case k == reads && len(standbys) > 0 && oneStandby:
		first := rand.IntN(len(standbys)) // so that the routers of many hosts spread the load
		r.to = slices.MaxFunc(slices.Concat(standbys[first:], standbys[:first]), bySessions)
	case k == reads && len(standbys) > 0:
		t.turn = (t.turn + 1) % len(standbys) // equals take turns
		r.to = slices.MinFunc(slices.Concat(standbys[t.turn:], standbys[:t.turn]), bySessions)
	case !t.open || k == reads && !t.checked:
		return nil, errNoPrimary
	}
	if t.active[r.to] == nil {
		t.active[r.to] = map[*route]struct{}{}
	}
	t.active[r.to][r] = struct{}{}
	return r, nil
}

// confirm makes a route a session. It returns false if the route has been ended meanwhile.
func (t *routes) confirm(r *route) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, r.answered = t.active[r.to][r]
	return r.answered
}

func (t *routes) release(r *route) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drop(r)
}

// sessions counts the sessions of these kinds on each server that has some.
func (t *routes) sessions(kinds ...kind) map[server]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts := map[server]uint64{}
	for to, all := range t.active {
		for r := range all {
			if r.answered && slices.Contains(kinds, r.kind) {
				counts[to]++
			}
		}
	}
	return counts
}
