package succession

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// Candidate is what a member knows of itself before it has asked any peer.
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
}

// bars keep a member from trying for the leader lock.
var bars = []row[func(*Candidate) (bool, string)]{
	{"stands aside", "S53 S54", func(c *Candidate) (bool, string) { return barred(c.StandsAside(c.Unusable)) }},
	{"negative priority", "S53", func(c *Candidate) (bool, string) {
		return c.Settings.Tags.FailoverPriority < 0, "failover_priority is negative"
	}},
	{"maintenance mode", "S11 S56", func(c *Candidate) (bool, string) {
		return c.Settings.Pause && c.Request.Candidate != c.Self, "maintenance mode is on"
	}},
	{"failed promotion", "S54 S56", func(c *Candidate) (bool, string) {
		return c.Now < c.FailedUntil && c.Request.Candidate != c.Self,
			"its last promotion failed (" + c.FailedWhy + "), and others may lead first"
	}},
	{"sync key", "S30 S36", func(c *Candidate) (bool, string) { return c.SyncBars() }},
	{"may be a standby cluster", "S3", func(c *Candidate) (bool, string) { return barred(c.KindUnknown) }},
	{"DCS migration", "S59", func(c *Candidate) (bool, string) { return barred(MoveBars(c.View.Move)) }},
	{"failsafe mode", "S12", func(c *Candidate) (bool, string) { return barred(c.FailsafeBars(c.Promises)) }},
	{"resumed without the leader's agent", "S11", func(c *Candidate) (bool, string) {
		if c.Now < c.ResumedUntil && c.Orphan != nil {
			return true, string(c.Orphan.Name) + " was the last leader, and its agent may be about to take the leader lock again"
		}
		return false, ""
	}},
	{"resumed", "S11", func(c *Candidate) (bool, string) {
		return c.Now < c.ResumedUntil, "maintenance mode has just ended, and not every member knows it yet"
	}},
	{"backoff", "S53", func(c *Candidate) (bool, string) {
		return c.BacksOff, "the last leader is still streaming, and primary_race_backoff is not over"
	}},
	{"no lease", "S3", func(c *Candidate) (bool, string) { return !c.HasLease, "no lease yet" }},
	{"store down", "S17", func(c *Candidate) (bool, string) { return c.StoreDown, "the DCS does not answer" }},
	{"no standby", "S54", func(c *Candidate) (bool, string) { return !c.StandbyUp, "PostgreSQL does not answer in recovery" }},
	{"replaying", "S25", func(c *Candidate) (bool, string) { return c.Replaying, "PostgreSQL is replaying the WAL that it has" }},
	{"bootstrap", "S54", func(c *Candidate) (bool, string) {
		k := c.View.Initialize
		return !k.SystemID.Valid() && k.Version != 0 && !c.Seeded, "the cluster is still being created"
	}},
	{"ending", "S54", func(c *Candidate) (bool, string) { return c.Ending, "the agent is shutting down" }},
}

// MayRace reports whether this member may try for the leader lock now, or why not.
func (c *Candidate) MayRace() (bool, string) {
	for _, bar := range bars {
		if applies, why := bar.check(c); applies {
			return false, why
		}
	}
	return true, ""
}

func barred(why string) (bool, string) { return why != "", why }

// StandsAside returns why this member never leads, whatever happens in the cluster, or "" if it may lead. The argument
// is why it can't apply the dynamic configuration. A broken watchdog bars it here, because its keeper would refuse only
// after it has won the race.
func (s Situation) StandsAside(unusable string) string {
	switch {
	case unusable != "":
		return "it can't apply the dynamic configuration: " + unusable
	case s.Settings.Tags.NoFailover:
		return "tagged nofailover"
	case s.Postgres.Watchdog != "":
		return "the watchdog is required and doesn't work: " + s.Postgres.Watchdog
	default:
		return ""
	}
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

// FailsafeBars says why failsafe mode keeps this member from taking the leader lock; empty: it doesn't.
func (s Situation) FailsafeBars(p Promises) string {
	k := s.View.Failsafe
	alone := len(k.Members) == 1 && k.Has(s.Self)
	asked := s.Settings.Failsafe || len(k.Members) > 0
	switch {
	case s.Now < p.Until:
		return fmt.Sprintf("it promised %s not to lead (failsafe mode)", p.To)
	case p.Unproven && asked && !alone:
		return "it may have promised not to lead (failsafe mode) before the agent started"
	case len(k.Members) == 0 || k.Has(s.Self) || s.Chosen():
		return ""
	case s.leftOut(s.Self):
		return "it is not in the failsafe key, so a primary may be running without the DCS and without its promise"
	case s.Now < p.OffSince.Add(s.Settings.TTL):
		return "failsafe mode has just ended, and a primary may still rely on it"
	default:
		return ""
	}
}
