package succession

import (
	"cmp"
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Candidate is what a member knows of itself when it is about to lead, in whatever way.
type Candidate struct {
	Situation
	// Unusable is why it can't apply the dynamic configuration; empty: it can.
	Unusable string
	// FailedUntil is until when it lets others go first because its promotion failed, and FailedWhy is the cause.
	FailedUntil events.Instant
	FailedWhy   string
	// KindUnknown is why it can't tell whether to lead as a primary or as a standby leader; empty: it can.
	KindUnknown string
	Promises    Promises
	// ResumedUntil is until when a member may not have heard that maintenance mode has ended.
	ResumedUntil events.Instant
	// Orphan is the primary that maintenance mode has left without its agent; nil: there is none.
	Orphan *events.Member
	// BacksOff is set while primary_race_backoff holds it back.
	BacksOff  bool
	HasLease  bool
	StoreDown bool
	// StandbyUp is set if PostgreSQL answers in recovery, and Replaying while it can't say yet how far its own WAL goes.
	StandbyUp bool
	Replaying bool
	// Seeded is set if the cluster that is being created begins with this member's data.
	Seeded bool
	// Ending is set once the agent has been asked to shut down.
	Ending bool
	// Holds is set if the leader lock is this member's already. Armed is set if its agent has made the server writable, and
	// the keeper has had a deadline ever since.
	Holds, Armed bool
	// Outdated is why the leader lock that names it comes from a backup of the DCS. Unchecked is set while that may be so,
	// and the peers have not answered.
	Outdated  string
	Unchecked bool
	// StoreBehind is set if the DCS is known to be behind. Absent is then a remembered member that has no key in it.
	StoreBehind bool
	Absent      events.NodeName
}

// bars is the one table that every way to leadership passes. A row applies to each way that it gives no reason to spare.
var bars = []waitRow[bar]{
	{"lock from a backup", "S29", until("when the lock is released"),
		bar{Release, foundLocksOnly, func(c *Candidate) (bool, string) { return barred(c.Outdated) }}},
	{"lock that may be from a backup", "S29", until("with their answers, or within a second"),
		bar{Wait, foundLocksOnly, func(c *Candidate) (bool, string) {
			return c.Unchecked, "asking the other members whether one of them has led since"
		}}},
	{"promoted by hand", "S11", until("within two ttl"), bar{Release, spared{
		Racing | Creating:          "it takes a lock that is free",
		Named | Adopting | Keeping: "the cluster's own primary has not failed, and the other one is stopped",
	}, func(c *Candidate) (bool, string) {
		n := c.PromotedByHand()
		return n != "" && !c.Holds, string(n) + " was promoted in maintenance mode, and waits for the leader lock"
	}}},
	{"another cluster", "S54", remedy("If the data of SELF is the right one, run `regent remove`. Otherwise move that data away."),
		bar{Refuse, spared{
			Creating: "it writes the initialize key itself",
			Keeping:  "under the leader's running primary it is the initialize key that is wrong",
		}, func(c *Candidate) (bool, string) {
			mine, theirs := c.Postgres.Data.SystemID, c.View.Initialize.SystemID
			return mine.Valid() && theirs.Valid() && mine != theirs, "the data directory belongs to another cluster than the DCS's"
		}}},
	{"invalid configuration", "S54", failoverIf("Correct that setting with `regent edit-config`, or in the file of SELF. Otherwise"),
		bar{Refuse, choiceOfSuccessor, func(c *Candidate) (bool, string) {
			return barred(c.whyMisconfigured(c.Unusable))
		}}},
	{"nofailover", "S53", remedy("Start a member that may lead. Or remove that tag from the file of SELF, and run `regent reload`."),
		bar{Refuse, choiceOfSuccessor, func(c *Candidate) (bool, string) { return barred(c.whyTagBars()) }}},
	{"hidden data", "S54", remedy("Undo the mount or move, or restart the agent of SELF."),
		bar{Refuse, choiceOfSuccessor, func(c *Candidate) (bool, string) { return barred(c.Postgres.Hidden) }}},
	{"watchdog", "S54", remedy("Fix the watchdog of SELF."),
		bar{Refuse, choiceOfSuccessor, func(c *Candidate) (bool, string) { return barred(c.lacksWatchdog()) }}},
	{"maintenance mode", "S11 S56", remedy("End maintenance mode: `regent resume`."),
		bar{Refuse, choiceOfSuccessor, func(c *Candidate) (bool, string) {
			return c.Settings.Pause && c.Request.Candidate != c.Self && !c.Restarted, "maintenance mode is on"
		}}},
	{"failed promotion", "S54 S56", until("with its next attempt, so fix that cause"),
		bar{Refuse, choiceOfSuccessor, func(c *Candidate) (bool, string) {
			return c.Now < c.FailedUntil && c.Request.Candidate != c.Self,
				"its last promotion failed (" + c.FailedWhy + "), and others may lead first"
		}}},
	{"sync key", "S30 S36", failoverOr(syncMembers), bar{Refuse, spared{
		Creating:           noCommitsYet,
		Named | Restarting: "the last leader has checked that it has all WAL, or it is that leader",
		Adopting | Keeping: "a primary must be the key's leader, which the row on a later leader checks",
	}, func(c *Candidate) (bool, string) { return c.SyncBars() }}},
	{"replaced data", "S36", failoverOr(syncMembers),
		bar{Refuse, spared{Creating: noCommitsYet, Racing: "the row on the sync key includes it"},
			func(c *Candidate) (bool, string) {
				replaced, why := c.Replaced()
				return replaced && !c.Settings.Pause && !c.Chosen(), why
			}}},
	{"a later leader", "S30", racesAsStandby, bar{Refuse, spared{
		Racing | Named | Restarting: "a successor writes its own name into the sync key before its promotion, and a leader has done so",
		Keeping:                     "it ceases to be the leader when it sees such a key",
		Creating:                    noCommitsYet,
	}, func(c *Candidate) (bool, string) {
		k := c.View.Sync
		superseded := c.Sync && !quorum.Same(k.Leader, c.Self)
		return superseded && !c.Settings.Pause && !c.Holds,
			fmt.Sprintf("synchronous mode is on, and %s was the last leader", k.Leader)
	}}},
	{"DCS behind", "S29", racesAsStandby, bar{Refuse, foundPrimariesOnly, func(c *Candidate) (bool, string) {
		return c.StoreBehind && !c.Armed && !c.Settings.Pause, "the DCS was emptied or restored, and can't show that no member has led since"
	}}},
	{"older timeline", "S55", racesAsStandby, bar{Refuse, foundPrimariesOnly, func(c *Candidate) (bool, string) {
		mine, known := c.Postgres.Timeline, c.View.History.Timeline()
		return mine < known, fmt.Sprintf("its timeline %d is behind the cluster's, %d", mine, known)
	}}},
	{"older WAL", "S55", racesAsStandby, bar{Refuse, foundPrimariesOnly, func(c *Candidate) (bool, string) {
		sameTimeline := c.Postgres.Timeline == c.clustersTimeline()
		lacksWAL := sameTimeline && c.lag(c.Position) > 0
		return lacksWAL && !c.Armed && !c.Settings.Pause,
			fmt.Sprintf("the last leader wrote WAL up to %s, and this primary has only %s", c.View.Status.Optime, c.Position)
	}}},
	{"may be a standby cluster", "S3", remedy("Set standby_cluster, or remove it, with `regent edit-config`."), bar{Refuse, spared{
		everyWay &^ Racing: "the lock then makes it the standby leader, and nothing is made writable",
	}, func(c *Candidate) (bool, string) { return barred(c.KindUnknown) }}},
	{"failsafe key", "S12", ending{ByFailover, "If you are sure that the old primary is down, " + forceIt, failsafeMembers},
		bar{Refuse, promisedPrimary, func(c *Candidate) (bool, string) {
			promised := c.Now < c.Promises.Until || c.mayHaveForgottenPromise(c.Promises) // a failover doesn't end that wait
			found := !c.Holds && !c.Armed
			unnamed := c.leftOutOfFailsafe(c.Self) && !c.Chosen()
			return found && unnamed && !promised, notInFailsafeKey
		}}},
	// The DCS can't confirm maintenance mode after `regent remove`, which is a step of a manual upgrade. A stopped primary would
	// stay a standby until the mode ends.
	{"unproven promise in maintenance mode", "S11 S12", until("a ttl after the agent's start"), bar{Wait, spared{
		everyWay &^ Adopting: "it has no primary that an operator has started, and the next row decides",
	}, func(c *Candidate) (bool, string) {
		pausedByMemory := c.Settings.Pause && c.View.Config.Stored() == 0
		found := !c.Holds && !c.Armed
		return pausedByMemory && found && c.mayHaveForgottenPromise(c.Promises), mayHavePromised
	}}},
	{"failsafe mode", "S12", until("a ttl after the primary's last request"),
		bar{Refuse, promisedPrimary, func(c *Candidate) (bool, string) {
			why := c.FailsafeBars(c.Promises)
			return why != "" && !c.Holds && !c.Armed, why
		}}},
	{"DCS migration", "S59", remedy("Run `regent dcs move --abort`. If the cluster has moved, name its new DCS in the file of SELF."),
		bar{Wait, spared{Named | Restarting: "it takes no free lock"}, func(c *Candidate) (bool, string) {
			why := MoveBars(c.View.Move)
			keepsLock := c.Holds && (c.View.Leader.Locked() || c.View.Move.Is(events.MoveBoth))
			return why != "" && !keepsLock, why
		}}},
	{"members in another DCS", "S12 S29", remedy("Point that member at this DCS, or stop its agent."), bar{Wait, spared{
		Racing | Creating:            "it asks the members, or there are none",
		Named | Restarting | Keeping: "its lock is of the DCS that the members have used all along",
	}, func(c *Candidate) (bool, string) {
		onPromises := c.Settings.Failsafe && c.Armed && !c.Holds
		return c.Absent != "" && onPromises,
			"the DCS was replaced, and " + string(c.Absent) + " may still use the former one"
	}}},
	{"resumed without the leader's agent", "S11", until("within a ttl"), bar{Refuse, timeToRace, func(c *Candidate) (bool, string) {
		if c.Now < c.ResumedUntil && c.Orphan != nil {
			return true, string(c.Orphan.Name) + " was the last leader, and its agent may be about to take the leader lock again"
		}
		return false, ""
	}}},
	{"resumed", "S11", until("within a ttl"), bar{Refuse, timeToRace, func(c *Candidate) (bool, string) {
		return c.Now < c.ResumedUntil, "maintenance mode has just ended, and not every member knows it yet"
	}}},
	{"backoff", "S53", until("after primary_race_backoff"), bar{Refuse, timeToRace, func(c *Candidate) (bool, string) {
		return c.BacksOff, "the last leader is still streaming, and primary_race_backoff is not over"
	}}},
	{"no lease", "S3", until("when the DCS grants one"),
		bar{Refuse, needsOfARace, func(c *Candidate) (bool, string) { return !c.HasLease, "no lease yet" }}},
	{"store down", "S17", remedy("Bring back a majority of the DCS's servers, or the network to them."),
		bar{Refuse, needsOfARace, func(c *Candidate) (bool, string) { return c.StoreDown, "the DCS does not answer" }}},
	{"no standby", "S54", ending{by: ByPostgres, advice: "Only a member whose PostgreSQL runs can lead. See `regent why --member SELF`."},
		bar{Refuse, positionInARace, func(c *Candidate) (bool, string) {
			return !c.StandbyUp, "PostgreSQL does not answer in recovery"
		}}},
	{"replaying", "S25", until("with the replay, or after primary_start_timeout"),
		bar{Refuse, positionInARace, func(c *Candidate) (bool, string) {
			return c.Replaying, "PostgreSQL is replaying the WAL that it has"
		}}},
	{"bootstrap", "S54", remedy("Wait for the member that creates it. If that one ran Patroni and is gone, run `regent remove`."),
		bar{Refuse, spared{
			everyWay &^ Racing: "it creates the cluster, or has led one and writes the initialize key back",
		}, func(c *Candidate) (bool, string) {
			k := c.View.Initialize
			return !k.SystemID.Valid() && k.Version != 0 && !c.Seeded, "the cluster is still being created"
		}}},
	{"ending", "S54", until("when the agent exits. Then start it again"),
		bar{Refuse, spared{everyWay &^ Racing: "a leader hands over when it shuts down"},
			func(c *Candidate) (bool, string) { return c.Ending, "the agent is shutting down" }}},
}

// MayRace reports whether this member may try for the leader lock now, or why not.
func (c *Candidate) MayRace() (bool, string) {
	verdict, why := c.MayLead(Racing)
	return verdict == Admit, why
}

func barred(why string) (bool, string) { return why != "", why }

// StandsAside returns why this member never leads, whatever happens in the cluster, or "" if it may lead. The argument
// is why it can't apply the dynamic configuration. A broken watchdog bars it here, because its keeper would refuse only
// after it has won the race.
func (s Situation) StandsAside(unusable string) string {
	return cmp.Or(s.whyMisconfigured(unusable), s.whyTagBars(), s.Postgres.Hidden, s.lacksWatchdog())
}

func (s Situation) whyMisconfigured(unusable string) string {
	return reasonIf(unusable != "" && !s.Resumes && !s.Chosen(), "it can't apply the dynamic configuration: "+unusable)
}

func (s Situation) whyTagBars() string {
	// A tag that only stands for a configuration that it can't apply yields to the last leader (S54), and to a failover (S56).
	overridden := s.Resumes || s.Misconfigured && s.Chosen()
	return reasonIf(s.Settings.Tags.NoFailover && !overridden, "tagged nofailover")
}

func (s Situation) lacksWatchdog() string {
	return reasonIf(s.Postgres.Watchdog != "", "the watchdog is required and doesn't work: "+s.Postgres.Watchdog)
}

func reasonIf(applies bool, why string) string {
	if applies {
		return why
	}
	return ""
}

// PromotedByHand returns another member that is in maintenance mode, and a primary on a timeline after the last leader's, or "".
func (s Situation) PromotedByHand() events.NodeName {
	for _, m := range s.View.Members {
		promoted := m.IsPrimary() && m.Timeline > s.clustersTimeline()
		if m.Name != s.Self && m.Pause && promoted {
			return m.Name
		}
	}
	return ""
}

// MoveBars returns why a DCS migration keeps all members from taking the leader lock, or "" if none does.
func MoveBars(m *events.StoreMove) string {
	switch {
	case m == nil || m.Is(events.MoveSettled):
		return ""
	case m.Is(events.MoveBoth):
		return "the cluster is being migrated to another DCS"
	case m.Is(events.MoveTarget):
		return "the cluster has been migrated to another DCS: " + m.To
	case m.Is(events.MoveIncoming):
		return "this DCS is the target of a migration that has not ended"
	default:
		return fmt.Sprintf("the config key has a DCS migration in the phase %q, which this version doesn't know", m.Phase)
	}
}

// Promises are what a member has promised in failsafe mode, or may have.
type Promises struct {
	// To is the primary that it has promised not to lead before Until.
	To    events.NodeName
	Until events.Instant
	// Unproven is set while a promise from before the agent's start may still bind it.
	Unproven bool
	// OffSince is when failsafe mode was seen to be off.
	OffSince events.Instant
}

const (
	notInFailsafeKey = "it is not in the failsafe key, so a primary may be running without the DCS and without its promise"
	mayHavePromised  = "it may have promised not to lead (failsafe mode) before the agent started"
)

// mayHaveForgottenPromise reports whether no promise is known to bind this member, but one from before the agent's start may.
func (s Situation) mayHaveForgottenPromise(p Promises) bool {
	k := s.View.Failsafe
	// A promotion against a forgotten promise would make a second primary. But no primary has asked for one if failsafe mode is not
	// in use, or if the failsafe key names only this member.
	alone := len(k.Members) == 1 && k.Has(s.Self)
	asked := s.Settings.Failsafe || len(k.Members) > 0
	unknown := p.Unproven && s.Now >= p.Until
	return unknown && asked && !alone
}

// FailsafeBars says why failsafe mode keeps this member from taking the leader lock; empty: it doesn't.
func (s Situation) FailsafeBars(p Promises) string {
	switch k := s.View.Failsafe; {
	case s.Now < p.Until:
		return fmt.Sprintf("it promised %s not to lead (failsafe mode)", p.To)
	case s.mayHaveForgottenPromise(p):
		return mayHavePromised
	case len(k.Members) == 0 || k.Has(s.Self) || s.Chosen():
		return ""
	case s.leftOutOfFailsafe(s.Self):
		return notInFailsafeKey
	case s.Now < p.OffSince.Add(s.Settings.TTL):
		return "failsafe mode has just ended, and a primary may still rely on it"
	default:
		return ""
	}
}
