package link

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Board is the state that a sidecar or router shares with its links to the members, so that neither waits for the other.
type Board struct {
	mu      sync.Mutex
	notices map[string]Notice // of the members that answer, by address
	claims  map[events.NodeName]claim
	news    routines.Signal
	report  Report
	amended routines.Signal
}

// claim is a member's latest word that it serves. It outlasts the link, because a cut-off primary may repeat it later.
type claim struct {
	timeline events.Timeline
	started  string
	// deposed is set once another member has served on a later timeline. Only a member that answers can depose another,
	// because timelines fall after a major upgrade or a restore.
	deposed bool
}

// NewBoard returns a board whose links send this report.
func NewBoard(r Report) *Board {
	return &Board{notices: map[string]Notice{}, claims: map[events.NodeName]claim{}, report: r}
}

// Post records what the member with this REST API says.
func (b *Board) Post(address string, n Notice) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notices[address] = n
	switch c := b.claims[n.Name]; {
	case !n.Serves:
		delete(b.claims, n.Name)
	case c.timeline != n.Timeline || n.Started != "" && c.started != n.Started:
		b.claims[n.Name] = claim{timeline: n.Timeline, started: n.Started}
	}
	for name, c := range b.claims {
		for _, other := range b.notices {
			if other.Serves && other.Name != name && c.timeline < other.Timeline {
				c.deposed = true
				b.claims[name] = c
			}
		}
	}
	b.news.Raise()
}

// Lost records that a member doesn't answer.
func (b *Board) Lost(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, had := b.notices[address]
	if !had {
		return
	}
	delete(b.notices, address)
	if c := b.claims[n.Name]; c.started == "" && !c.deposed {
		delete(b.claims, n.Name) // a later claim could not be told from this one
	}
	b.news.Raise()
}

// Situation summarizes the members' notices.
type Situation struct {
	// Leader is nil if no member that answers claims to serve, or two do on the same timeline.
	Leader *Notice
	Hold   string
	// Members are the REST APIs that any member names.
	Members []string
	// Notices are those of the members that answer, by the addresses of their REST APIs.
	Notices map[string]Notice
}

// Read returns the situation, and a channel that is closed when it may have changed.
func (b *Board) Read() (s Situation, news <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.Notices = maps.Clone(b.notices)
	doubt := false
	for _, n := range b.notices {
		if n.Serves && !b.claims[n.Name].deposed {
			doubt = doubt || s.Leader != nil && s.Leader.Name != n.Name
			s.Leader = &n
		}
		for _, m := range n.Members {
			if at := origin(m); at != "" && !slices.Contains(s.Members, at) {
				s.Members = append(s.Members, at)
			}
		}
	}
	for _, n := range b.notices {
		s.Hold = max(s.Hold, n.Hold)
		// A member that is linked under two addresses may report on one of them first.
		doubt = doubt || s.Leader != nil && n.Name == s.Leader.Name && !n.Serves
	}
	if doubt {
		s.Leader = nil
	}
	return s, b.news.Next()
}

// Amend changes the report.
func (b *Board) Amend(change func(*Report)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.report
	change(&b.report)
	if b.report != before {
		b.amended.Raise()
	}
}

// Retire tells the members not to miss this process, and waits until they have noted that or ctx ends.
func (b *Board) Retire(ctx context.Context) {
	b.Amend(func(r *Report) { r.Retires = true })
	for now, news := b.Read(); len(now.Notices) > 0 && ctx.Err() == nil; now, news = b.Read() {
		select { // a member hangs up when it has noted the retirement
		case <-news:
		case <-ctx.Done():
		}
	}
}

// Reported returns the report, and a channel that is closed when it changes.
func (b *Board) Reported() (Report, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.report, b.amended.Next()
}

// origin returns the address of a REST API without its path, or "" if it is invalid.
func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}
