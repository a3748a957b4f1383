package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/choice"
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
	// lacked. sameNumber is set if that WAL was on another timeline of the same number, which pg_rewind can't undo.
	forked, sameNumber bool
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
		return n.rewind(a.Upstream), events.Result{}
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
		row := n.evidenceAgainstData(up) // first, so that the last check hides no mistake of the state machine
		if class := n.confirm(a); class != events.Done {
			return class, events.Result{}
		}
		n.replaces(row)
		if n.nextCopy.halfCopied {
			p.wipe()
			p.harm, n.nextCopy = n.nextCopy, harm{}
			return events.Unavailable, events.Result{}
		}
		p.copyFrom(up)
	}
	return events.Done, events.Result{}
}

// compare gathers the facts of a comparison from the model, as package rejoin does from the servers.
func (n *node) compare(with events.Upstream) (events.Class, events.Result) {
	p, up := n.pg, n.pg.reaches(&with)
	if up == nil || !p.data || p.fresh {
		return events.Unavailable, events.Result{}
	}
	seen := p.observe()
	c := choice.Comparison{
		Upstream: with, Trails: up.recovery && !p.contained(up) && up.contained(p),
		SameNumber:     p.falseFork(up) || p.data && p.namesake(&with),
		OnlyUnreplayed: p.unreplayedFrom(up) != 0, UsePgRewind: n.set.UsePgRewind, CanRewind: seen.Data.CanRewind,
		CheckpointPending: up.checkpointTimeline() != up.branch.number,
	}
	c.LocalTimeline, c.UpstreamTimeline, c.UpstreamRecovering = seen.CheckpointTimeline, up.branch.number, up.recovery
	if p.halfRewound {
		c.Interrupted = "left unusable by an interrupted rewind"
	} else if p.forkedFrom(up) || p.falseFork(up) {
		c.Why = "forked off"
	}
	d := choice.Rejoin(c)
	// As in PostgreSQL, a standby that was restarted doesn't tell of the WAL that it has yet to replay.
	d.Gone = d.Verdict == events.VerdictFollow && seen.Ready && max(seen.Received, seen.Replayed) < up.oldest
	return events.Done, events.Result{Divergence: &d}
}

// confirm is the last check before data is deleted for a finding. It compares with the leader, as the agent does.
func (n *node) confirm(a Clone) events.Class {
	p, with := n.pg, a.From
	requested := a.Cause == events.ReplaceRequested || a.Cause == events.ReplaceOtherCluster
	if requested || !p.data || p.fresh {
		return events.Done
	}
	leader := n.s.leaderMember()
	if at, known := leader.Upstream(); known {
		with, with.Recovering = at, leader.Role == events.RoleStandbyLeader
	}
	class, r := n.compare(with)
	if class != events.Done {
		return class
	}
	if err := choice.ConfirmDeletion(a.Cause, *r.Divergence, p.rewound, p.lsn < p.reaches(&with).oldest); err != nil {
		n.w.note("%s keeps its data: %v", n.name, err)
		return events.Refused
	}
	return events.Done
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

func (n *node) rewind(from events.Upstream) events.Class {
	p, up := n.pg, n.pg.reaches(&from)
	switch {
	case up == nil:
		return events.Unavailable
	case p.running, !p.data: // it may have been removed meanwhile
		return events.Refused
	case p.unreplayedFrom(up) != 0, up.recovery, n.rewindFails, p.halfRewound:
	case !n.forked && !p.forkedFrom(up):
		n.w.fail("%s is rewound, and has nothing that %s lacks", n.name, up.node.name)
	case !n.set.UsePgRewind:
		n.w.fail("%s is rewound without use_pg_rewind", n.name)
	}
	switch _, r := n.compare(from); { // the real one compares again too
	case r.Divergence.Verdict == events.VerdictFollow:
		return events.Done
	case r.Divergence.Verdict == events.VerdictWait:
		return events.Unavailable
	case r.Divergence.Unreplayed:
		n.removes(rowUnreplayed)
		p.lsn = p.unreplayedFrom(up)
		p.vouched = min(p.vouched, p.lsn)
		return events.Done
	case r.Divergence.Verdict == events.VerdictClone, up.recovery, n.rewindFails:
		return events.Refused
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
	n.forked, n.sameNumber = false, false
	for _, other := range n.w.servers() {
		if (other.name == n.s.leader().Name || other.name == events.RemoteName) && other != n && other.pg.branch != nil && n.pg.data {
			n.forked = n.forked || n.pg.forkedFrom(other.pg)
			n.sameNumber = n.sameNumber || n.pg.branch != other.pg.branch && n.pg.branch.number == other.pg.branch.number
		}
	}
}

// evidenceAgainstData returns the row of the table that allows to remove what the data directory holds, for a copy of up. It
// fails if there is none. An empty directory needs none.
func (n *node) evidenceAgainstData(up *server) removal {
	p, leader := n.pg, n.w.primary()
	switch {
	case p.fresh && p.data, p.halfCopied:
		return rowLeftover
	case !p.data:
	case n.reinitAsked:
		return rowReinit
	case !n.set.RemoveDataDir:
		n.w.fail("%s replaces its data, which no setting allows", n.name)
	case p.unreplayedFrom(up) != 0:
		n.w.fail("%s replaces data that has not diverged yet", n.name)
	case p.halfRewound:
		return rowHalfRewound
	case n.forked && (!n.set.UsePgRewind || n.rewindsTried >= 2 || n.sameNumber || p.falseFork(up)):
		return rowDiverged
	case p.rewound && p.lsn == p.rewoundTo && p.noStart:
		return rowRewound
	case leader != nil && p.lsn < leader.pg.oldest:
		return rowTooOld
	default:
		n.w.fail("%s replaces its data without evidence, by a copy of %s", n.name, up.node.name)
	}
	return ""
}

func (n *node) replaces(row removal) {
	if row != "" {
		n.removes(row)
	}
	n.rewindsTried = 0
}

func (n *node) removes(why removal) {
	n.w.note("%s %s", n.name, why)
	n.removed = append(n.removed, why)
}
