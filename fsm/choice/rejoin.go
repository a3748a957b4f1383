package choice

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// Comparison has the facts from which Rejoin decides.
type Comparison struct {
	// Divergence has the positions of both sides. Its Why says how the local WAL or history files differ from the upstream's, and is
	// empty if no difference was found. Its Verdict is not read.
	events.Divergence
	Upstream events.Upstream

	// Interrupted describes the operation that has left the data unusable, if there is one. Nothing is compared then.
	Interrupted string
	// EndedRecovery is set if this standby was recovered in single-user mode, for a rewind that has not happened.
	EndedRecovery bool
	// Trails is set if the upstream is a standby that lacks local WAL, and may still receive it.
	Trails bool

	// The other facts matter only if there is a difference.

	// OnlyHistoryFiles is set if the data could follow but for history files of timelines that it has no change of.
	OnlyHistoryFiles bool
	// SameNumber is set if each side has written its own timeline under one number.
	SameNumber bool
	// OnlyUnreplayed is set if this is a delayed replica, and has replayed none of the WAL that differs.
	OnlyUnreplayed bool
	// UsePgRewind is the setting. CanRewind is set if the data has wal_log_hints or checksums.
	UsePgRewind, CanRewind bool
	// CheckpointPending is set if the upstream's last checkpoint is on an earlier timeline than its own.
	CheckpointPending bool
}

// Rejoin decides whether a member follows the upstream, is rewound, is reinitialized, or waits (S23).
func Rejoin(c Comparison) events.Divergence {
	d := c.Divergence
	verdict := func(v events.Verdict, format string, args ...any) events.Divergence {
		d.Verdict = v
		d.Why += fmt.Sprintf(format, args...)
		return d
	}
	name := c.Upstream.Name
	switch {
	case c.Interrupted != "":
		return verdict(events.VerdictClone, "the data directory was %s", c.Interrupted)
	case c.UpstreamRecovering && !c.Upstream.Recovering: // the fork is not known before its promotion
		return verdict(events.VerdictWait, "%s is still in recovery", name)

	case c.Why != "": // the histories differ, and the next switch chooses the remedy
	case c.Trails:
		return verdict(events.VerdictFollow, "%s is a standby that has not yet received the WAL that this member has", name)
	case c.EndedRecovery: // it has WAL of its own before the fork, where pg_rewind doesn't look
		return verdict(events.VerdictClone, "this standby has ended its recovery for a rewind from an earlier primary, and can't follow %s", name)
	case c.LocalTimeline == c.UpstreamTimeline:
		return verdict(events.VerdictFollow, "both are on timeline %d", c.LocalTimeline)
	default:
		return verdict(events.VerdictFollow, "the local WAL on timeline %d doesn't go beyond %s, where the upstream's history left that timeline",
			c.LocalTimeline, c.ForkLSN)
	}

	// The replicas of a standby leader are rewound from the remote, so the standby leader's checkpoint doesn't matter.
	rewindsFromUpstream := !c.UpstreamRecovering || c.Upstream.Remote
	switch {
	case c.OnlyHistoryFiles:
		d.Unreplayed = true
		return verdict(events.VerdictRewind, "; the data has no change of that timeline")
	case c.SameNumber: // pg_rewind would report success, and leave corrupt data
		return verdict(events.VerdictClone, "; pg_rewind can't tell two timelines of one number apart")
	case c.OnlyUnreplayed:
		d.Unreplayed = true
		return verdict(events.VerdictRewind, "; this delayed replica has replayed none of that")
	case !c.UsePgRewind:
		return verdict(events.VerdictClone, "; pg_rewind isn't allowed (use_pg_rewind)")
	case !c.CanRewind:
		return verdict(events.VerdictClone, "; pg_rewind needs wal_log_hints or data checksums")
	case c.CheckpointPending && rewindsFromUpstream: // pg_rewind would read the old timeline there, and find nothing to do
		return verdict(events.VerdictWait, "; %s hasn't had its first checkpoint on timeline %d", name, c.UpstreamTimeline)
	}
	return verdict(events.VerdictRewind, "")
}

// ConfirmDeletion is the last check before data is deleted for a finding (S45). It returns nil only if fresh facts show that cause.
//
// d is the result of a new comparison with the primary. rewound is set if pg_rewind has made the data. walGone is set if both the
// primary and the archive are known to lack the WAL that the data needs next.
func ConfirmDeletion(cause events.ReplaceCause, d events.Divergence, rewound, walGone bool) error {
	// The verdict "wait" proves nothing. Data whose pages have not diverged is repaired by removing WAL or history files.
	diverged := d.Verdict == events.VerdictClone || d.Verdict == events.VerdictRewind && !d.Unreplayed
	follows := d.Verdict == events.VerdictFollow
	switch {
	case cause == events.ReplaceDiverged && diverged,
		cause == events.ReplaceRewound && follows && rewound,
		cause == events.ReplaceWALRemoved && follows && walGone:
		return nil
	case cause == events.ReplaceWALRemoved && follows:
		d.Why = "the primary or the archive may have the WAL that it needs next"
	}
	return fmt.Errorf("a new check does not confirm the cause %q: %s", cause, d.Why)
}
