package api

import (
	"context"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/agent/metrics"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
)

const (
	// recentFailover is how long GET /why tells of a failover.
	recentFailover = 24 * time.Hour
	// historyLead is how far the history goes back before the last change of the leader, or before now if there was none.
	historyLead = time.Hour
	// recountAfter is how long the metrics use a history, unless this member has journaled something, or an outage goes on.
	recountAfter = time.Minute
)

// recentHistory returns the history of the cluster since before the present leader took over, or the zero value if the journal
// is busy.
func (s *Server) recentHistory(ctx context.Context) chronicle.History {
	if s.opt.Book == nil {
		return chronicle.History{}
	}
	done, refusal := s.turnAtJournal(ctx)
	if refusal != nil {
		return chronicle.History{}
	}
	since := s.wall()
	if changed := s.account(since.Add(-recentFailover), since).LastChange(); !changed.IsZero() {
		since = changed
	}
	done() // the others may be waiting for this member's account
	since = since.Add(-historyLead)
	accounts := s.gather(ctx, since, nil)
	return chronicle.Merge(since, s.wall(), accounts)
}

// recentOutages returns the failover that made the present leader, and the latest outage if GET /why tells of it separately.
func (s *Server) recentOutages(ctx context.Context) (*story.Failover, *story.Outage) {
	h := s.recentHistory(ctx)
	f, o := h.LastFailover(true), h.LastOutage()
	if o == nil || !o.Waited && !o.Ongoing || o.Planned || f != nil && !o.Began.After(f.Time) {
		return f, nil
	}
	return f, o
}

// outageCount keeps the metrics about outages current.
type outageCount struct {
	mu sync.Mutex
	// running is closed when the count that is under way has ended. It is nil if there is none.
	running chan struct{}
	// The last count was made at that time and record of the journal.
	at      time.Time
	seq     uint64
	ongoing bool
}

// countOutages tells the meter of the recent history. It leaves the count running if that takes long, because the journal's
// disk may hang.
func (s *Server) countOutages(ctx context.Context) {
	if s.opt.Journal == nil {
		return
	}
	c, seq := &s.counted, s.opt.Journal.LastSeq()
	c.mu.Lock()
	age := time.Since(c.at)
	if c.running == nil && (age > recountAfter || age > reassessAfter && (c.ongoing || seq != c.seq)) {
		c.running = make(chan struct{})
		go s.count(context.WithoutCancel(ctx), seq)
	}
	running := c.running
	c.mu.Unlock()
	if running == nil {
		return
	}
	select {
	case <-running:
	case <-ctx.Done():
	case <-time.After(peerTimeout + peerTimeout/4):
	}
}

func (s *Server) count(ctx context.Context, seq uint64) {
	h := s.recentHistory(ctx)
	o := h.LastOutage()
	successor, length := h.LastSuccession()
	told := metrics.Outages{Successor: successor, Succession: length}
	if o != nil {
		told.Began, told.Length, told.AtLeast, told.Ongoing = o.Began, o.Length, o.AtLeast, o.Ongoing
	}
	if !h.Until.IsZero() {
		s.opt.Meter.Recall(told)
	}
	c := &s.counted
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.running)
	c.running, c.at, c.seq, c.ongoing = nil, time.Now(), seq, told.Ongoing || h.Until.IsZero()
}
