package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// operate runs the PostgreSQL operations one after another.
func (n *node) operate() {
	if n.busy || len(n.lane) == 0 {
		return
	}
	o := n.lane[0]
	n.lane = n.lane[1:]
	n.busy = true
	took := map[string]time.Duration{
		"bootstrap": 300 * time.Millisecond, "clone": 400 * time.Millisecond, "rewind": 200 * time.Millisecond,
	}[o.Action.Kind()]
	if took > 0 {
		took += n.w.long()
	}
	if over := func() { n.busy = false; n.operate() }; n.stopSlowly(o, over) || n.promoteSlowly(o, over) {
		return
	}
	end := func() {
		n.busy = false
		class, r := n.perform(o)
		if n.aborted != o.ID { // a cancelled operation reports nothing
			if n.w.pick(20) > 0 {
				p := n.pg.observe()
				r.Postgres = &p
			}
			n.finished(o, class, r)
		}
		n.operate()
	}
	n.later(took+n.w.between(2*time.Millisecond, 60*time.Millisecond), func() {
		if a, ok := o.Action.(Stop); ok && a.Mode == "fast" && n.pg.writable() && n.w.pick(3) == 0 {
			// An archiver or a distant standby keeps the last processes alive.
			n.take(events.CleanShutdown{ID: o.ID, End: n.pg.close()})
			n.later(n.w.between(time.Millisecond, 3*time.Second), end)
			return
		}
		if _, restarts := o.Action.(RestartStandby); restarts && n.aborted != o.ID {
			// The server is down for a while, and stays so if the action is cancelled or the agent dies meanwhile.
			n.pg.die(true, false)
			n.later(n.w.between(20*time.Millisecond, 300*time.Millisecond), end)
			return
		}
		end()
	})
}

// perform does one operation. During faults it may fail, before or after it took effect.
func (n *node) perform(o Ordered) (events.Class, events.Result) {
	if n.pg.unanswered(o.Action) {
		return events.Unavailable, events.Result{}
	}
	if !n.w.calm && n.w.pick(15) == 0 {
		if n.w.pick(2) == 0 {
			n.effect(o)
			return events.Unknown, events.Result{}
		}
		return events.Unavailable, events.Result{}
	}
	return n.effect(o)
}

func (n *node) effect(o Ordered) (events.Class, events.Result) {
	p := n.pg
	refused := func() (events.Class, events.Result) { return events.Refused, events.Result{} }
	past := func(f Fence) bool { return n.w.now >= f.Deadline.Add(-f.Budget) }
	switch a := o.Action.(type) {
	case Bootstrap:
		if p.data && !p.fresh {
			return refused()
		}
		n.replaces(n.evidenceAgainstData(nil))
		p.fresh, p.harm = true, harm{}
		p.id, p.data, p.branch, p.lsn, p.vouched = "", true, &branch{number: 1}, 100, 100
		p.system = events.SystemID(fmt.Sprintf("70000000000%08d", n.w.pick(1e8)))
	case PostBootstrap:
		if !p.writable() {
			return events.Unavailable, events.Result{}
		}
	case Clone, Rewind, Judge:
		return n.learn(o)
	case StartStandby:
		if p.running || !p.data || p.fresh || p.halfRewound || p.noStart {
			return refused()
		}
		p.point(a.Upstream)
		p.start(true)
	case RestartStandby:
		if n.aborted != o.ID {
			return n.effect(Ordered{Action: StartStandby(a)})
		}
	case StartPrimary:
		if p.running || !p.data || p.noStart || past(a.Fence) || a.Data != "" && a.Data != p.id {
			return refused()
		}
		if p.lsn < a.Reach {
			return events.Refused, events.Result{Position: p.lsn}
		}
		p.upstream, p.armed, p.fresh = nil, a.Fence, false
		p.start(false)
		p.firstCommits()
	case Promote:
		if p.running && !p.recovery && !past(a.Fence) { // it was promoted by hand first, and only gets its deadline
			p.arm(a.Fence)
			return events.Done, events.Result{}
		}
		if !p.running || !p.recovery || past(a.Fence) || n.broken || p.outgrown() {
			return refused()
		}
		if p.unverifiable(a) {
			return events.Refused, events.Result{Obstacle: true}
		}
		p.signalPromotion(a)
		p.endRecovery(a)
	case SetSyncNames:
		if !p.writable() {
			return refused()
		}
		p.names = a.Sync
		return events.Done, events.Result{Position: p.lsn}
	case Follow:
		if !p.running || a.Timeline != 0 && p.branch.number != a.Timeline {
			return refused()
		}
		if a.Timeline != 0 && p.namesake(a.Upstream) {
			return events.Refused, events.Result{Divergence: &events.Divergence{}}
		}
		if p.ignoresReload(a.Upstream) {
			return events.Refused, events.Result{NeedsRestart: a.Upstream != nil || a.Certain, Upstream: a.Upstream}
		}
		if !a.Certain || n.w.without != ruleReceiver {
			p.point(a.Upstream)
		}
	case Stop:
		return events.Done, n.stop(a)
	}
	return events.Done, events.Result{}
}

// stop is clean: connected standbys get everything before the server is gone.
func (n *node) stop(a Stop) events.Result {
	p := n.pg
	var r events.Result
	if a.Mode == "fast" && p.data {
		if p.writable() {
			r.EndLSN = p.close()
		}
	}
	p.die(true, false)
	return r
}
