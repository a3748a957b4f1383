package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// In every world, each rewind or replacement of data is checked against the true state of the servers, not against what
// the state machine knows (S45).

// removal is a row of the table in docs/dev/guarantee-tests.md, by its first column.
type removal string

const (
	rowRewind      removal = "rewinds"
	rowUnreplayed  removal = "removes a delayed replica's unreplayed WAL"
	rowDiverged    removal = "replaces diverged data"
	rowRewound     removal = "replaces rewound data"
	rowHalfRewound removal = "replaces what an interrupted rewind has left"
	rowTooOld      removal = "replaces data that is too old"
	rowLeftover    removal = "removes what a failed or interrupted copy or bootstrap has left"
	rowReinit      removal = "reinitializes"
)

// harm is what has happened to a data directory. A new copy has none of it.
type harm struct {
	halfCopied, halfRewound bool
	// rewound is set if pg_rewind has changed it, and it has received no WAL since. It still ends at rewoundTo.
	rewound           bool
	rewoundTo         events.LSN
	noStart, noStream bool
}

// removals is what the world knows of a member's rewinds and copies.
type removals struct {
	reinitAsked bool
	// rewindsTried counts since the last copy.
	rewindsTried int
	// forked is set if, when the operation was ordered, the data had WAL that the history of its source or of the leader
	// lacked.
	forked bool
	// rewindBlocked makes a rewind fail for a cause outside the data.
	rewindBlocked bool
	// rewindFails makes pg_rewind refuse. nextRewind and nextCopy are the harm that the next rewind and copy leave.
	rewindFails          bool
	nextRewind, nextCopy harm
	removed              []removal
}

// applyDelay is recovery_min_apply_delay. Such a standby gets a walreceiver only when it has replayed all that it has. It is the
// worst case for the agent: no replay is seen until then.
type applyDelay struct {
	delay   time.Duration
	applied events.LSN
	due     events.Instant
}

func (p *server) beginDelay() {
	if p.delay != 0 && p.applied < p.lsn {
		p.streaming, p.due = false, p.node.w.now.Add(p.delay)
	}
}

func (p *server) awaitsDelay() bool {
	if p.due != 0 && p.node.w.now >= p.due {
		p.applied, p.due = p.lsn, 0
	}
	return p.due != 0
}

// learn performs the operations that need another server.
func (n *node) learn(o Ordered) (events.Class, events.Result) {
	p := n.pg
	switch a := o.Action.(type) {
	case Judge:
		return n.compare(a.Upstream)
	case Rewind:
		if n.rewindBlocked {
			return events.Refused, events.Result{Obstacle: true}
		}
		return n.rewind(p.reaches(&a.Upstream)), events.Result{}
	case Clone:
		up := p.reaches(&a.From)
		if a.From.Name == "" {
			up = n.w.backup
		}
		switch {
		case up == nil:
			return events.Unavailable, events.Result{}
		case p.running, p.data && !p.fresh && !a.Replace:
			return events.Refused, events.Result{}
		}
		n.checkReplacement(up)
		if n.nextCopy.halfCopied {
			p.wipe()
			p.harm, n.nextCopy = n.nextCopy, harm{}
			return events.Unavailable, events.Result{}
		}
		p.copyFrom(up)
	}
	return events.Done, events.Result{}
}

func (n *node) compare(with events.Upstream) (events.Class, events.Result) {
	p, up := n.pg, n.pg.reaches(&with)
	if up == nil {
		return events.Unavailable, events.Result{}
	}
	d, seen := events.Divergence{Verdict: events.VerdictRewind, Why: "forked off"}, p.observe()
	if with.Recovering {
		d.LocalTimeline, d.UpstreamTimeline, d.UpstreamRecovering = seen.CheckpointTimeline, up.branch.number, up.recovery
	}
	switch {
	case p.halfRewound, p.falseFork(up):
		d.Verdict = events.VerdictClone
	case up.recovery && !with.Recovering:
		d.Verdict = events.VerdictWait
	case !p.forkedFrom(up):
		// As in PostgreSQL, a standby that was restarted doesn't tell of the WAL that it has yet to replay.
		d.Verdict, d.Gone = events.VerdictFollow, seen.Ready && max(seen.Received, seen.Replayed) < up.oldest
	default:
		d.Unreplayed = p.unreplayedFrom(up) != 0
	}
	return events.Done, events.Result{Divergence: &d}
}

// forkedFrom reports that p has WAL that the other's history lacks. A standby that has yet to get it doesn't count.
func (p *server) forkedFrom(up *server) bool {
	return !p.contained(up) && !(up.recovery && up.contained(p))
}

// unreplayedFrom is where the other's history leaves a delayed replica's, if its replay has not got there yet; else 0.
func (p *server) unreplayedFrom(up *server) events.LSN {
	for b := up.branch; b != nil && p.delay != 0; b = b.parent {
		if b.parent == p.branch && p.applied <= b.fork && b.fork < p.lsn {
			return b.fork
		}
	}
	return 0
}

func (n *node) rewind(up *server) events.Class {
	p := n.pg
	switch {
	case up == nil:
		return events.Unavailable
	case !p.data: // it was removed meanwhile
		return events.Refused
	case !p.running && p.unreplayedFrom(up) != 0:
		n.removes(rowUnreplayed)
		p.lsn = p.unreplayedFrom(up)
		p.vouched = min(p.vouched, p.lsn)
		return events.Done
	case p.running, up.recovery, n.rewindFails, p.halfRewound:
		return events.Refused
	case !n.forked && !p.forkedFrom(up):
		n.w.fail("%s is rewound, and has nothing that %s lacks", n.name, up.node.name)
	case !n.set.UsePgRewind:
		n.w.fail("%s is rewound without use_pg_rewind", n.name)
	}
	n.removes(rowRewind)
	p.copyFrom(up)
	p.harm, n.nextRewind = n.nextRewind, harm{}
	p.rewound, p.rewoundTo = true, p.lsn
	if p.halfRewound {
		return events.Refused
	}
	return events.Done
}

// checkOrder notes what is true when a rewind or a copy is ordered. The leader may have changed when it is carried out.
func (n *node) checkOrder(a Action) {
	switch a.(type) {
	case Rewind:
		n.rewindsTried++
	case Clone:
	default:
		return
	}
	n.forked = false
	for _, other := range n.w.servers() {
		if (other.name == n.s.leader().Name || other.name == events.RemoteName) && other != n && other.pg.branch != nil && n.pg.data {
			n.forked = n.forked || n.pg.forkedFrom(other.pg)
		}
	}
}

// checkReplacement fails unless a row of the table allows to remove what the data directory holds, for a copy of up.
func (n *node) checkReplacement(up *server) {
	p, leader := n.pg, n.w.primary()
	switch {
	case p.fresh && p.data, p.halfCopied:
		n.removes(rowLeftover)
	case !p.data:
	case n.reinitAsked:
		n.removes(rowReinit)
	case !n.set.RemoveDataDir:
		n.w.fail("%s replaces its data, which no setting allows", n.name)
	case p.unreplayedFrom(up) != 0:
		n.w.fail("%s replaces data that has not diverged yet", n.name)
	case p.halfRewound:
		n.removes(rowHalfRewound)
	case n.forked && (!n.set.UsePgRewind || n.rewindsTried >= 2 || p.falseFork(up)):
		n.removes(rowDiverged)
	case p.rewound && p.lsn == p.rewoundTo && p.noStart:
		n.removes(rowRewound)
	case leader != nil && p.lsn < leader.pg.oldest:
		n.removes(rowTooOld)
	default:
		n.w.fail("%s replaces its data without evidence, by a copy of %s", n.name, up.node.name)
	}
	n.rewindsTried = 0
}

func (n *node) removes(why removal) {
	n.w.note("%s %s", n.name, why)
	n.removed = append(n.removed, why)
}
