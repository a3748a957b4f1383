package pooler

import (
	"net/url"
	"slices"
	"sync"

	"github.com/pgregent/regent/events"
)

// board is the state that a sidecar shares with its links to the members, so that links never wait for PgBouncer.
type board struct {
	mu      sync.Mutex
	notices map[string]notice // of the members that answer, by address
	// deposed holds the members that still claimed to serve on this timeline while another member served on a later one.
	deposed map[events.NodeName]events.Timeline
	news    changeSignal
	report  report
	amended changeSignal
}

func newBoard(r report) *board {
	return &board{notices: map[string]notice{}, deposed: map[events.NodeName]events.Timeline{}, report: r}
}

func (b *board) post(address string, n notice) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notices[address] = n
	if !n.Serves {
		delete(b.deposed, n.Name)
	}
	for _, one := range b.notices {
		for _, other := range b.notices {
			if one.Serves && other.Serves && one.Timeline < other.Timeline {
				b.deposed[one.Name] = one.Timeline
			}
		}
	}
	b.news.ring()
}

func (b *board) lost(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, had := b.notices[address]; had {
		delete(b.notices, address)
		b.news.ring()
	}
}

// situation summarizes the members' notices.
type situation struct {
	leader  *notice // nil if no member claims to serve, or two do on the same timeline
	hold    string
	members []string
	linked  int // how many members answer
}

func (b *board) read() (s situation, news <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.linked = len(b.notices)
	doubt := false
	for _, n := range b.notices {
		if timeline, deposed := b.deposed[n.Name]; n.Serves && (!deposed || timeline != n.Timeline) {
			doubt = doubt || s.leader != nil && s.leader.Name != n.Name
			s.leader = &n
		}
		for _, m := range n.Members {
			if at := origin(m); at != "" && !slices.Contains(s.members, at) {
				s.members = append(s.members, at)
			}
		}
	}
	for _, n := range b.notices {
		s.hold = max(s.hold, n.Hold)
		// A member that is linked under two addresses may report on one of them first.
		doubt = doubt || s.leader != nil && n.Name == s.leader.Name && !n.Serves
	}
	if doubt {
		s.leader = nil
	}
	return s, b.news.rung()
}

func (b *board) amend(held, trouble string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.report.Held != held || b.report.Trouble != trouble {
		b.report.Held, b.report.Trouble = held, trouble
		b.amended.ring()
	}
}

func (b *board) retire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.report.Retires = true
	b.amended.ring()
}

func (b *board) reported() (report, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.report, b.amended.rung()
}

// origin returns the address of a REST API without its path, or "" if it is invalid.
func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}
