package agent

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

const (
	// activeWindow tells whether clients were writing. They were if a commit happened at most this long before the primary
	// was last known to be alive, or later.
	activeWindow = time.Second
	// firstWriteTimeout is how long to wait for the first write on the new primary.
	firstWriteTimeout = 30 * time.Second
)

// primaryTracker tracks until when a primary is known to have been working. It is used only to measure outages.
type primaryTracker struct {
	primary  events.NodeName
	workedAt events.Instant
	// shownRunning is set while the DCS shows the primary as running. A dead primary's key remains for one ttl.
	shownRunning bool
	// selfIsPrimary is set while this member is the primary.
	selfIsPrimary bool
	// storeSeenAt is when the store last answered. Before distrustUntil, the store may still show a primary that has stopped.
	storeSeenAt, distrustUntil events.Instant
}

// see updates the tracker from a state. If that ends an outage, it returns the former primary and when that was last
// known to work.
func (l *primaryTracker) see(s *fsm.State) (from events.NodeName, until events.Instant) {
	pg := &s.Postgres.State
	switch was := *l; {
	case pg.Running && (was.selfIsPrimary || s.Phase == fsm.Leading && pg.Ready && !pg.InRecovery):
		if !was.selfIsPrimary || pg.Ready {
			*l = primaryTracker{primary: s.Self, workedAt: s.Now, selfIsPrimary: !pg.InRecovery}
		}
		if !was.selfIsPrimary {
			return was.primary, was.workedAt
		}
	case was.selfIsPrimary:
		l.selfIsPrimary = false
		if d := s.Postgres.Down; d != nil && !d.Ours {
			l.workedAt = s.Now // a crash is noticed at once
		}
	case s.Store.Known:
		l.seeOther(s)
	}
	return "", 0
}

func (l *primaryTracker) seeOther(s *fsm.State) {
	view := &s.Store.View
	l.noteStoreGap(s.Now, s.Settings.TTL)
	if s.Store.DownSince == 0 {
		l.storeSeenAt = s.Now
	}
	switch leader, _ := view.Member(view.Leader.Name); {
	case leader.Role == events.RoleStandbyLeader:
		*l = primaryTracker{} // a standby cluster accepts no writes
	case leader.Name == l.primary && s.Now < l.distrustUntil:
	case s.Store.DownSince == 0 && leader.Name != s.Self && leader.IsPrimary() && leader.State == "running":
		*l = primaryTracker{primary: leader.Name, shownRunning: true, workedAt: s.Now.Add(-s.Settings.TTL), storeSeenAt: s.Now}
		if silent := s.Hears(leader.Name).Since; silent != 0 {
			l.shownRunning, l.workedAt = false, silent
		}
	case l.shownRunning: // the first view without the primary: it has stepped down, or all its keys have expired
		l.shownRunning, l.workedAt = false, s.Now
		if _, there := view.Member(l.primary); !there && !view.Leader.Locked() && view.Status.Final == nil {
			l.workedAt = s.Now.Add(-s.Settings.TTL)
		}
	}
}

// noteStoreGap records that the store has not answered for a long time. A store that was down gives every lease a full
// ttl again, and so it may show a primary that stopped long ago. The same can happen unnoticed while the agent is
// suspended, and the agent's first request afterwards may fail.
func (l *primaryTracker) noteStoreGap(now events.Instant, ttl time.Duration) {
	if l.storeSeenAt != 0 && now.Sub(l.storeSeenAt) > ttl/2 {
		l.distrustUntil = now.Add(2 * ttl)
		if l.shownRunning {
			l.shownRunning, l.workedAt = false, l.storeSeenAt
		}
	}
}

// measureOutage reports the outage that clients saw to the state machine, if this step has ended one.
func (a *Agent) measureOutage(ctx context.Context) {
	from, until := a.primaries.see(&a.state)
	if from == "" {
		return
	}
	o := events.OutageMeasured{From: from, Opened: a.state.Wall, Began: a.state.Wall - int64(a.state.Now.Sub(until))}
	a.work.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, firstWriteTimeout)
		defer cancel()
		since := time.Unix(0, o.Began).Add(-activeWindow)
		last, first, err := a.opt.Postgres.Writes(ctx, since)
		if err != nil {
			a.log.Debug("no first write was seen", "err", err)
		}
		if last.After(since) && last.UnixNano() < o.Opened { // otherwise the former primary's clock is ahead
			o.Began = last.UnixNano()
			if !first.IsZero() {
				o.Written = first.UnixNano()
			}
		}
		a.mail.put(o)
	})
}
