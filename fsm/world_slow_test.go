package fsm

import (
	"cmp"
	"time"

	"github.com/pgregent/regent/events"
)

// Servers that take their time: for a promotion, for a new stream, for the archive, and to answer. In a world that is not
// gradual, all of that is immediate.

// archive is how restore_command behaves. It never has the file.
type archive struct {
	name string
	// call is how long it takes to say so, or to fail.
	call time.Duration
	// oneMember limits that to the member that is first in line.
	oneMember bool
}

const (
	forever = time.Hour
	// usualCall is what a call of a healthy archive takes.
	usualCall = 200 * time.Millisecond
	// PostgreSQL makes that many calls to end its recovery, and before it connects to a new upstream.
	callsToPromote, callsToFollow = 5, 2
	// recoveryEnds is how long a promotion takes without them.
	recoveryEnds = 150 * time.Millisecond
)

// slowness is a server's part of that.
type slowness struct {
	archiveCall time.Duration
	// called counts the calls that are over, and calling is since when the next one runs. gaveUp is the limit that one has exceeded.
	called  int
	calling events.Instant
	gaveUp  time.Duration
	// leaving is since when the server is being promoted, or 0.
	leaving events.Instant
	// mute is until when it gives its agent no answer. It serves everybody else.
	mute events.Instant
	// lateLook delays the next observation, after it was made.
	lateLook bool
	// busyCheckpointer keeps it from reading the names before a promotion.
	busyCheckpointer bool
	crashes          int
	// dialing is set once it has begun to connect to an upstream that answers.
	dialing bool
	dialed  events.Instant
}

func (p *server) muted() bool { return p.node.w.now < p.mute }

// connects reports whether a standby whose upstream answers has yet to get its stream.
func (p *server) connects(was bool) bool {
	w := p.node.w
	if !w.gradual || was || p.reaches(p.upstream) == nil {
		p.dialing = false
		return false
	}
	if !p.dialing {
		p.dialing, p.dialed, p.called = true, w.now, 0
	}
	return w.now < p.dialed.Add(300*time.Millisecond) || !p.hasAsked(callsToFollow)
}

// crashBackend ends all sessions and streams. The postmaster stays, and recovers.
func (p *server) crashBackend(recovery time.Duration) {
	p.node.w.note("a backend of %s crashes", p.node.name)
	p.ready, p.crashes = false, p.crashes+1
	pid := p.pid
	p.node.w.after(recovery, func() { p.ready = p.ready || p.pid == pid })
}

// promoteSlowly reports whether it has handled the operation. Once PostgreSQL has the signal, it needs its agent no more.
func (n *node) promoteSlowly(o Ordered, over func()) bool {
	a, promotes := o.Action.(Promote)
	w, p, pid := n.w, n.pg, n.pg.pid
	if !w.gradual || !promotes || !p.running || !p.recovery || p.unverifiable(a) {
		return false
	}
	var replay, await func()
	replay = func() {
		switch {
		case p.pid != pid:
		case !p.recovery: // it was promoted by hand first
			p.leaving = 0
			p.arm(p.armed)
		case n.frozen || w.now < p.leaving.Add(recoveryEnds) || !p.hasAsked(callsToPromote):
			w.after(w.pace, replay)
		default:
			p.leaving = 0
			p.endRecovery(a)
		}
	}
	await = func() {
		class := events.Done
		switch {
		case n.aborted == o.ID:
			over()
			return
		case p.pid != pid, p.muted() && p.leaving != 0 && w.pick(10) == 0:
			class = events.Unknown
		case p.recovery:
			if p.leaving == 0 && !p.muted() {
				p.leaving, p.upstream, p.called = w.now, nil, 0
				p.signalPromotion(a)
				replay()
			}
			n.later(w.pace, await)
			return
		case p.rogue != 0: // it only gets its deadline
			p.arm(n.s.Freshest(a.Fence))
		}
		n.finished(o, class, events.Result{Postgres: new(p.observe())})
		over()
	}
	n.later(w.between(2*time.Millisecond, 60*time.Millisecond), await)
	return true
}

// unanswered reports whether the operation fails because it needs a session.
func (p *server) unanswered(a Action) bool {
	switch a.(type) {
	case Follow, SetSyncNames, Judge:
		return p.running && p.muted()
	}
	return false
}

func (p *server) unverifiable(a Promote) bool { return a.Verify && p.busyCheckpointer }

// hasAsked advances the standby's calls of the archive under its agent's rule, and reports whether that many are over. They are for
// a segment and a history file in turn.
func (p *server) hasAsked(calls int) bool {
	now, rule := p.node.w.now, p.node.s.ArchiveRule()
	for ; p.called < calls; p.called, p.calling = p.called+1, 0 {
		skips := []bool{rule.SkipWAL, rule.SkipHistory}[p.called%2] || rule.Once && p.called >= 2 || p.gaveUp != 0 && p.gaveUp == rule.Patience
		if p.calling == 0 && skips || rule.SkipWAL && rule.SkipHistory {
			continue
		}
		p.calling = cmp.Or(p.calling, now)
		if rule.Patience != 0 && now.Sub(p.calling) >= rule.Patience {
			p.gaveUp = rule.Patience
		} else if now.Sub(p.calling) < p.archiveCall {
			return false
		}
	}
	return true
}

// observeSlowness adds to an observation.
func (p *server) observeSlowness(st *events.PostgresState) {
	st.Checkpointer, st.CanBypassArchive = p.crashes, p.archiveCall != 0 && (p.recovery || !p.ready)
	st.BypassesArchive = st.CanBypassArchive && p.node.s.ArchiveRule().On
	if took := p.node.w.now.Sub(p.calling); p.calling != 0 && took >= time.Second/2 && (p.dialing || p.leaving != 0) {
		st.ArchiveCall = events.ArchiveCall{For: took, Guarded: st.BypassesArchive}
	}
}

func (n *node) askArchiveAhead(o Ordered, a BypassArchive) {
	class := map[bool]events.Class{true: events.Done, false: events.Unavailable}[n.pg.archiveCall < a.Timeout]
	n.later(min(n.pg.archiveCall, a.Timeout), func() { n.finished(o, class, events.Result{}) })
}
