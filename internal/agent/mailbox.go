package agent

import (
	"fmt"
	"slices"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
)

// maxRequests limits the operators' requests that may be queued. Other events need no limit, because there are few
// sensors and few running actions.
const maxRequests = 100

// mailbox collects events for the loop. A newer observation replaces an older one that is still waiting. All other
// events keep their order and are never dropped.
type mailbox struct {
	mu       sync.Mutex
	waiting  []events.Event
	requests int
	oldest   events.Instant // when the first waiting event arrived
	wake     chan struct{}  // holds one token while something waits
}

func newMailbox() *mailbox { return &mailbox{wake: make(chan struct{}, 1)} }

// put adds an event. It never blocks.
func (m *mailbox) put(ev events.Event) {
	m.mu.Lock()
	m.stamp()
	m.add(ev)
	m.mu.Unlock()
	routines.Notify(m.wake)
}

// request adds an operator's request, unless too many wait already.
func (m *mailbox) request(ev events.Event) error {
	m.mu.Lock()
	if m.requests >= maxRequests {
		m.mu.Unlock()
		return fmt.Errorf("submit %s: %d requests are waiting already", ev.Kind(), maxRequests)
	}
	m.requests++
	m.stamp()
	m.waiting = append(m.waiting, ev)
	m.mu.Unlock()
	routines.Notify(m.wake)
	return nil
}

func (m *mailbox) add(ev events.Event) {
	if i := slices.IndexFunc(m.waiting, func(old events.Event) bool { return observationSupersedes(ev, old) }); i >= 0 {
		// The newer observation goes to the end of the queue, because the events behind the older one happened before it.
		m.waiting = slices.Delete(m.waiting, i, i+1)
	}
	m.waiting = append(m.waiting, ev)
}

// observationSupersedes reports whether the newer observation supersedes the older one.
func observationSupersedes(newer, older events.Event) bool {
	switch n := newer.(type) {
	case events.PostgresObserved:
		_, ok := older.(events.PostgresObserved)
		return ok
	case events.ClusterObserved:
		o, ok := older.(events.ClusterObserved)
		return ok && n.Read == 0 && o.Read == 0
	default:
		return false
	}
}

// stamp records the arrival time of an event if the mailbox is empty.
func (m *mailbox) stamp() {
	if len(m.waiting) == 0 {
		m.oldest = mono.Now()
	}
}

// arrived returns when the first waiting event arrived.
func (m *mailbox) arrived() events.Instant {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.waiting) == 0 {
		return mono.Now()
	}
	return m.oldest
}

// take empties the mailbox.
func (m *mailbox) take() []events.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := m.waiting
	m.waiting, m.requests = nil, 0
	return out
}
