package cutover

import (
	"fmt"
	"slices"
	"time"
)

// Step is what a member does next. The words are shown in the log and by `regent why`.
type Step string

// The steps at any time.
const (
	Rest         Step = ""
	Wait         Step = "wait"
	Remember     Step = "note the record"
	Remind       Step = "write the record back"
	Forget       Step = "forget the record"
	ScrapDraft   Step = "remove an unused upgrade"
	DropMirror   Step = "remove the copy of the relation files"
	MirrorFiles  Step = "copy the relation files"
	AbandonReuse Step = "give up reusing the files"
)

// The steps while the member's state machine runs.
const (
	Recognize      Step = "note that the data is current"
	Check          Step = "check"
	Checkpoint     Step = "run a checkpoint"
	Suspend        Step = "suspend the state machine"
	Resign         Step = "stop the primary"
	Settle         Step = "note the new journal"
	AwaitStart     Step = "await the primary"
	GiveUp         Step = "give up the start"
	Announce       Step = "let the standbys in"
	Tidy           Step = "look after the kept data"
	Analyze        Step = "run ANALYZE"
	PrepareArchive Step = "prepare the archive"
	WatchCopy      Step = "report on the copy"
)

// The steps while it is suspended.
const (
	Leave    Step = "give up the lease"
	Measure  Step = "find the end of WAL"
	Stop     Step = "stop PostgreSQL"
	Proceed  Step = "go on with the stopped cluster"
	Build    Step = "make the new data"
	Adopt    Step = "switch to the new data"
	GoBack   Step = "roll back to the old data"
	Exchange Step = "exchange the data"
	Reuse    Step = "reuse the relation files"
	Lead     Step = "take the leader lock"
	Resume   Step = "resume the state machine"
)

// Decision is a step with its reason.
type Decision struct {
	Step Step   `json:"step"`
	Why  string `json:"why"`
}

const (
	// tries is how often a step may fail in a row before the change is rolled back, if that is possible.
	tries = 5
	// stuckAfter is the number of failures after which waiting won't help.
	stuckAfter = 3 * tries
	// archiveTries is how often the archive may fail before ANALYZE goes first.
	archiveTries = 3
	// reuseTries is how often the new primary may be unreachable before a standby makes a full copy instead.
	reuseTries = 30
	// reportsWithin is how long the primary waits for the standbys to report the end of their WAL. That time does not
	// depend on the size of the data.
	reportsWithin = 30 * time.Second
)

// Next decides. The first case that applies wins.
func Next(s Situation) Decision {
	r, n, c := &s.Record, &s.Note, &s.Record.Change
	buildsDraft := c.Phase == Building && c.To.ID == n.Draft
	draftNeeded := n.Draft == r.Generation.ID || buildsDraft
	upgradeOver := c.Back || c.To.ID != n.Has.ID
	switch {
	case r.Serial < n.Record.Serial:
		return s.whenTheStoreIsBehind()
	case r.Serial > n.Record.Serial, c.Format > n.Record.Change.Format: // an old note may lack the options
		return Decision{Remember, c.Progress()}
	case n.Draft != "" && !draftNeeded:
		return Decision{ScrapDraft, "the upgraded data has never run, and is no longer needed"}
	case n.Reusing && n.Next == nil && upgradeOver:
		return Decision{AbandonReuse, "the upgrade is over"}
	case n.Suspended:
		return s.whileSuspended()
	default:
		return s.whileRunning()
	}
}

// whenTheStoreIsBehind handles a store that has lost the record, or was restored from a backup (S50).
func (s *Situation) whenTheStoreIsBehind() Decision {
	has := s.Machine.System
	sameCluster := has.Valid() && has == s.Note.Record.Generation.System
	switch {
	case s.Note.Suspended || s.Barred() || sameCluster:
		return Decision{Remind, "the DCS has an older record of the upgrade or restore than this member, or none"}
	case has.Valid():
		return Decision{Forget, "another cluster has been created here since"}
	default:
		return Decision{}
	}
}

func (s *Situation) whileRunning() Decision {
	c, p, m := &s.Record.Change, s.Record.Proposed, s.Machine
	upgraded := c.Kind == Upgrade && !c.Back
	analyzes := upgraded && !c.Analyzed && m.Serves
	analyzesFirst := analyzes && s.failed(PrepareArchive, archiveTries)
	knowsData := m.Serves || m.Copies || m.System.Valid()
	stopsSoon := p != nil && p.Imminent && p.Former == s.Self
	switch {
	case s.Barred():
		return Decision{Suspend, c.Progress()}
	case s.otherGeneration(&s.Record):
		return Decision{Recognize, "this member leads, and has no note of the last upgrade or restore"}
	case s.replacedByHand() && s.Note.Has.ID != "":
		return Decision{Recognize, "the cluster was upgraded or created again by hand since the last upgrade or restore"}
	case s.Note.Failure != "":
		return Decision{Suspend, s.Note.Failure}
	case m.Ends:
		return Decision{}
	case s.Note.Fresh && knowsData:
		return Decision{Settle, "the state machine now knows the current data"}
	case c.Phase == Stopping:
		return s.stopsLast()
	case c.Phase == Starting:
		return s.starts()
	case s.Note.Mirror != "" && s.Note.Mirror != s.Record.Proposal():
		return Decision{DropMirror, "the copy is no longer needed"}
	case p != nil && slices.Contains(p.Members, s.Self) && p.Reports[s.Self].Findings == nil:
		return Decision{Check, "an operator has run regent " + string(p.Kind)}
	case p != nil && p.Fallback == s.Self && !p.Reports[s.Self].Mirrored:
		return Decision{MirrorFiles, "this standby keeps its old data for --revert"}
	case stopsSoon && !p.Reports[s.Self].Checkpointed:
		// In synchronous mode, a checkpoint that begins as the standbys leave would block commits until it ends.
		return Decision{Checkpoint, "the cluster is about to stop"}
	case c.Phase != "" && c.Reports[s.Self].Tidied != s.Record.Serial:
		return Decision{Tidy, c.Progress()}
	case m.Serves && c.OwesArchive(s.Self) && !analyzesFirst:
		return Decision{PrepareArchive, "the archive must accept the WAL of the version that runs now"}
	case analyzes:
		return Decision{Analyze, "the planner needs statistics after an upgrade"}
	case c.Phase == Serving && m.Copies:
		return Decision{WatchCopy, "this standby is being copied"}
	default:
		return Decision{}
	}
}

// stopsLast stops the primary after the other agents have left. Their standbys still run, so they get all its WAL.
func (s *Situation) stopsLast() Decision {
	c := &s.Record.Change
	switch {
	case slices.ContainsFunc(s.Cluster.Members, func(m Member) bool { return m.Name != s.Self }):
		return Decision{Wait, "waiting for the other members to leave first"}
	case !s.Machine.Serves && !c.Back && c.Kind == Upgrade:
		return Decision{Wait, "only a running primary can be upgraded"}
	default:
		return Decision{Resign, "all other members have left"}
	}
}

func (s *Situation) starts() Decision {
	switch {
	case s.Machine.Serves:
		return Decision{Announce, "the primary accepts writes"}
	case s.failed(AwaitStart, tries) && s.neverRan():
		return Decision{GiveUp, s.Memory.Problem}
	default:
		return Decision{AwaitStart, s.Record.Change.Progress()}
	}
}

func (s *Situation) whileSuspended() Decision {
	c, n := &s.Record.Change, &s.Note
	holds := s.Cluster.Leader == s.Self
	mayBeReverted := c.Open() && !c.Back
	isFallback := s.Self == c.Fallback && !c.Back
	switch {
	case n.Next != nil:
		return Decision{Exchange, "the exchange of the data directories was interrupted"}
	case n.Reusing:
		return s.reuses()
	case !c.Halts() && !s.outdated(&s.Record):
		return Decision{Resume, "this member has the cluster's current data"}
	case holds && !s.Memory.Down:
		return Decision{Stop, "a primary stops before its leader lock is released"}
	case holds || s.Cluster.has(s.Self):
		return Decision{Leave, "no member may have a key while the data is replaced"}
	case c.Phase == Stopping:
		return s.awaitsTheStop()
	case mayBeReverted && n.Has.ID == c.From.ID && c.Reports[s.Self].Reached == nil:
		return Decision{Measure, "--revert needs a member that has all of the old data"}
	case !s.Memory.Down:
		return Decision{Stop, "the data directory is going to be replaced"}
	case !c.Halts():
		return Decision{Exchange, "the cluster no longer runs on the data that this member has"}
	case s.Self == c.Primary && c.Phase == Building:
		return s.builds()
	case s.Self == c.Primary:
		return s.takesTheLead()
	case isFallback && !s.Memory.Mirrored && !s.failed(MirrorFiles, 1):
		return Decision{MirrorFiles, "files have changed since the first copy"}
	default:
		return Decision{Wait, c.Progress()}
	}
}

// awaitsTheStop keeps anything from being built or started while a primary may run (S49). The standbys still run
// meanwhile.
func (s *Situation) awaitsTheStop() Decision {
	c := &s.Record.Change
	confirmed := c.Reports[c.Last].Stopped == s.Record.Serial
	switch {
	case s.Self == c.Last && !confirmed:
		return Decision{Stop, "the last primary has to confirm that it is down"}
	case s.Self != c.Primary, s.Cluster.Leader != "", len(s.Cluster.Members) > 0:
		return Decision{Wait, c.Progress()}
	case confirmed, c.Last == "" && s.Cluster.System == Closed:
		return Decision{Proceed, "all members have left, and no primary runs"}
	case c.Last != "" && s.Cluster.Failsafe && !c.Named:
		return Decision{Wait, fmt.Sprintf("%s has not confirmed that it is down, and in failsafe mode it may run without the DCS", c.Last)}
	}
	// A store that has lost its keys shows no leader, although that leader's lease may still be running. This member may
	// also have promised a primary in failsafe mode not to lead for a ttl.
	const why = "no primary has confirmed that it is down, so this member waits one ttl for its lease to expire"
	if !s.waited(why, s.TTL) {
		return Decision{Wait, why}
	}
	return Decision{Proceed, "all members have left, and any lease has expired"}
}

func (s *Situation) builds() Decision {
	const why = "--link needs a standby that has all of the old data"
	c := &s.Record.Change
	unsafe := c.Links() && len(c.Members) > 1 && c.wholeStandby() == ""
	switch {
	case s.Note.Made != nil && c.Short():
		return Decision{Wait, c.Progress()}
	case s.Note.Made != nil:
		return Decision{Adopt, "the new data is complete"}
	case s.failed(Build, 1): // clients are waiting
		return Decision{GoBack, s.Memory.Problem}
	case unsafe && !s.waited(why, reportsWithin):
		return Decision{Wait, why}
	case unsafe:
		return Decision{GoBack, "no replica is known to have all that the primary wrote, so --link would leave no way back"}
	default:
		return Decision{Build, "all members have stopped"}
	}
}

// takesTheLead puts the data in place and takes the leader lock. The server is down, so the result of neverRan can't
// change.
func (s *Situation) takesTheLead() Decision {
	switch {
	case s.neverRan() && s.Note.Failure != "":
		return Decision{GoBack, s.Note.Failure}
	case s.neverRan() && (s.failed(Exchange, tries) || s.failed(Lead, tries)):
		return Decision{GoBack, s.Memory.Problem}
	case s.outdated(&s.Record):
		return Decision{Exchange, s.Record.Change.Progress()}
	default:
		return Decision{Lead, "the data is in place"}
	}
}

func (s *Situation) reuses() Decision {
	c := &s.Record.Change
	awaited := fmt.Sprintf("%s has not confirmed that it still has the old data", c.Fallback)
	noWayBack := s.Self != c.Fallback && (c.Reports[c.Fallback].Tidied == 0 || c.Reports[c.Fallback].Lacks) // S51
	switch {
	case s.Self == c.Fallback && c.Reports[s.Self].Tidied != s.Record.Serial:
		return Decision{Tidy, "this standby keeps the old data for --revert, and has to report that"}
	case s.Cluster.Leader != "" && s.Cluster.Leader != c.Primary:
		return Decision{AbandonReuse, fmt.Sprintf("%s is no longer the primary", c.Primary)}
	case s.failed(AbandonReuse, 1):
		return Decision{AbandonReuse, "the files could not be reused"}
	case s.failed(Reuse, 1) && s.Memory.Refused, s.failed(Reuse, reuseTries):
		return Decision{AbandonReuse, s.Memory.Problem}
	case noWayBack && s.waited(awaited, 2*reportsWithin):
		return Decision{AbandonReuse, awaited}
	case noWayBack:
		return Decision{Wait, awaited}
	default:
		return Decision{Reuse, "this standby had all of the old data"}
	}
}

func (s *Situation) failed(step Step, times int) bool {
	return s.Memory.Failing == step && s.Memory.Failures >= times
}

func (s *Situation) waited(why string, long time.Duration) bool {
	return s.Memory.Awaits == why && s.Memory.Waited >= long
}
