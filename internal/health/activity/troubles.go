package activity

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/health"
)

const (
	// longQueue is beyond the waits of a healthy application, and oldTransaction beyond most reports and dumps.
	longQueue      = 10 * time.Second
	oldTransaction = 2 * time.Hour
	// nearLimit is the percentage of the connections.
	nearLimit = 90
)

// Watch finds the troubles in a series of samples of one server.
type Watch struct {
	last time.Time
	// holders has those that held up others in the last sample.
	holders map[string]holder
	// waiting has since when each waiter of the last sample has waited, in every sample of its statement.
	waiting map[string]time.Time
}

type holder struct {
	// queued is when its queue began. tookOver is when it was first seen, if the queue is older than its hold.
	queued, tookOver time.Time
}

// see takes the next sample, and returns its queues. It knows the age of a queue whose sessions time out and try again,
// and of one for a row, where PostgreSQL restarts the wait with each holder.
func (w *Watch) see(s Sample) []Queue {
	const inexact, settles = 500 * time.Millisecond, 3 * time.Second
	queues, holders, waiting := s.Queues(), map[string]holder{}, map[string]time.Time{}
	for i, q := range queues {
		var starts []time.Time
		for _, one := range q.Waiters() {
			since, seen := w.waiting[one.key()]
			if !seen || one.Since.Duration() < s.At.Sub(w.last) {
				since = s.At.Add(-one.Awaits.For.Duration())
			}
			waiting[one.key()], starts = since, append(starts, since)
		}
		slices.SortFunc(starts, time.Time.Compare)
		began := s.At.Add(-q.summary.For.Duration())
		if len(starts) > fewByDesign && starts[fewByDesign].Before(began) { // a few may have waited twice by chance
			began = starts[fewByDesign]
		}
		h, seen := w.holders[q.key()]
		if !seen && began.Add(inexact).Before(w.last) {
			h.tookOver = s.At
		}
		if !seen || began.Before(h.queued) {
			h.queued = began
		}
		for _, one := range append(q.Others, q.Session) {
			holders[one.key()] = h
		}
		queues[i].summary.For = health.Seconds(s.At.Sub(h.queued).Seconds())
		queues[i].summary.Moves = s.At.Sub(h.tookOver) < settles
	}
	w.last, w.holders, w.waiting = s.At, holders, waiting
	return queues
}

// troubles returns what is wrong in a sample with these queues, which count from that age on.
func (s Sample) troubles(queues []Queue, age time.Duration) (t health.Sessions, worst Queue) {
	if i := slices.IndexFunc(queues, func(q Queue) bool { return !q.routine && q.summary.For.Duration() >= age }); i >= 0 {
		worst = queues[i]
		t.Queue = &worst.summary
	}
	if old := s.oldest(func(one *Session) bool { return one.Horizon && one.Open.Duration() >= oldTransaction }); old != nil && s.HoldsVacuum {
		t.Old = &old.Session
	}
	if c, _ := s.Connections(); 100*c.Used >= nearLimit*c.Limit {
		t.Connections = &c
	}
	return t, worst
}

// Troubles takes the next sample, and returns what health reports of it.
func (w *Watch) Troubles(s Sample) health.Sessions {
	t, _ := s.troubles(w.see(s), longQueue)
	return t
}

func (s Sample) oldest(which func(*Session) bool) *Session {
	if i := slices.IndexFunc(s.Sessions, which); i >= 0 {
		return s.Sessions[i]
	}
	return nil
}

// isClient reports whether the session takes one of max_connections.
func (s *Session) isClient() bool { return s.Kind == "" && s.PID != 0 }

// isAgent reports whether the session is one of Regent's or Patroni's own.
func (s *Session) isAgent() bool {
	return strings.HasPrefix(s.Application, "Patroni") && s.Application != "Patroni ctl"
}

// Connections also returns the applications' groups of clients, the largest first.
func (s Sample) Connections() (c health.Connections, groups []health.Clients) {
	c.Limit = s.Limit
	counts := map[health.Clients]int{}
	for _, one := range s.Sessions {
		if one.isClient() {
			c.Used++
		}
		if one.isClient() && !one.isAgent() {
			counts[health.Clients{Role: one.Role, Application: one.Application, State: cmp.Or(one.State, "starting")}]++
		}
	}
	for _, g := range ranked(counts, health.Clients.String) {
		g.Count = counts[g]
		groups = append(groups, g)
	}
	if len(groups) > 0 {
		c.Most = groups[0]
	}
	return c, groups
}

// ranked returns the keys by falling counts, and then by their names.
func ranked[K comparable](counts map[K]int, name func(K) string) []K {
	return slices.SortedFunc(maps.Keys(counts), func(a, b K) int {
		if counts[a] != counts[b] {
			return counts[b] - counts[a]
		}
		return strings.Compare(name(a), name(b))
	})
}
