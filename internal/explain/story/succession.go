package story

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// Succession is what a member knew of the former leader when its own promotion began.
type Succession struct {
	From events.NodeName `json:"from"`
	// Cause is why From stopped leading, as far as its successor could tell.
	Cause string `json:"cause"`
	// Planned is set if From handed over, or said that it stopped on request. Only its own journal tells a handover after a
	// failure from a switchover.
	Planned bool    `json:"planned,omitempty"`
	Commits Commits `json:"commits"`
	// Patroni is set if From ran Patroni, which saves nothing before a rewind.
	Patroni bool `json:"patroni,omitempty"`
	// Data identifies the data directory on which From was the primary.
	Data events.DataID `json:"data,omitempty"`
}

// Commits says whether a successor has all commits of the former primary, or why that is not certain.
type Commits string

// The values of Commits.
const (
	// CommitsComplete means that the former primary stopped cleanly, and that the successor received all its WAL.
	CommitsComplete Commits = "complete"
	// CommitsAcknowledged means that the sync key vouched for the successor (S30).
	CommitsAcknowledged Commits = "acknowledged"
	// CommitsAsynchronous means that synchronous mode was off.
	CommitsAsynchronous Commits = "asynchronous"
	// CommitsForced means that an operator overrode synchronous mode.
	CommitsForced Commits = "forced"
	// CommitsLocal means that synchronous_commit made the former primary wait for no standby.
	CommitsLocal Commits = "local"
	// CommitsUnproven means that synchronous mode was on, and yet doesn't vouch for the successor.
	CommitsUnproven Commits = "unproven"
)

// NoneAcknowledged is the most that can be said of a synchronous failover. Nobody has seen the setting of each session, or a
// change of it just before the failure.
const NoneAcknowledged = "no acknowledged commit was lost, except with synchronous_commit off or local"

// Safe reports whether no acknowledged commit was lost.
func (c Commits) Safe() bool { return c == CommitsComplete || c == CommitsAcknowledged }

// Loss says what the succession has lost, as far as that is known before the former primary returns.
func (s Succession) Loss(successor events.NodeName) string {
	why := fmt.Sprintf("%s is not known to have been a synchronous standby", successor)
	switch s.Commits {
	case CommitsComplete:
		return fmt.Sprintf("nothing: the successor has all that %s had", s.From)
	case CommitsAcknowledged:
		return fmt.Sprintf("%s: %s was a synchronous standby", NoneAcknowledged, successor)
	case CommitsAsynchronous:
		why = "replication was asynchronous"
	case CommitsForced:
		why = "an operator forced the failover"
	case CommitsLocal:
		why = "synchronous_commit was off or local"
	case CommitsUnproven:
	}
	return fmt.Sprintf("not known yet: %s, so the last commits may be only on the disk of %s", why, s.From)
}

// Remedy says what to do while the former primary is away.
func (s Succession) Remedy() string {
	if s.Commits.Safe() {
		return fmt.Sprintf("Bring %s back. It rejoins as a replica by itself.", s.From)
	}
	if s.Patroni {
		return fmt.Sprintf("If you may need those commits, copy the data directory of %s before you bring it back. Its Patroni can "+
			"discard them without a copy.", s.From)
	}
	return fmt.Sprintf("Bring %s back, and don't delete its data. It then rejoins as a replica, and reports what was lost.", s.From)
}

// SuccessionTracker follows the events and decisions of one run of an agent. It needs no state, so it works on the
// journals of any release. The log and the chronicle share it, and so agree.
type SuccessionTracker struct {
	// view is the newest. leader is the last leader in any view, and asPrimary its last key with a running primary.
	view      events.ClusterView
	leader    events.NodeName
	asPrimary events.Member
	// unconfirmed is where its commits began to wait for standbys again, for as long as this member is not known to be there.
	unconfirmed events.LSN
	// sync is the last sync key that leader has written.
	sync events.Sync
	// freed is the first view without that leader's lock, and final its final LSN. Both are nil while it holds the lock.
	freed *events.ClusterView
	final *events.FinalPosition
	// dead is why this member has begun an early failover.
	dead string
	// asked is the last request for a switchover or failover, until the leader has refused it.
	asked events.FailoverRequest
}

// See takes a view of the store. The caller leaves out those that are older than the last.
func (t *SuccessionTracker) See(self events.NodeName, v events.ClusterView) {
	switch name := v.Leader.Name; {
	case name == self:
	case name != "" && (name != t.leader || t.freed != nil):
		*t = SuccessionTracker{leader: name}
	case name == "" && t.freed == nil:
		t.freed = new(v)
	}
	t.view = v
	if m, _ := v.Member(t.leader); m.IsPrimary() && m.State == "running" {
		if t.asPrimary.LocalCommit {
			t.unconfirmed = m.XLogLocation
		}
		t.asPrimary = m
	}
	if own, _ := v.Member(self); own.XLogLocation >= t.unconfirmed {
		t.unconfirmed = 0
	}
	if v.Sync.Leader != self {
		t.sync = v.Sync
	}
	if v.Leader.Name == "" {
		t.final = v.Status.Final
	}
	if v.Failover.Pending() || v.Leader.Name == t.leader {
		t.asked = v.Failover
	}
}

// Hear takes a change of another member's heartbeats.
func (t *SuccessionTracker) Hear(ev events.PulseChanged) {
	if ev.Member == t.leader && ev.Pulse == events.PulseBeats && t.view.Leader.Name == t.leader {
		t.dead = ""
	}
}

// Turn takes a change of phase. It returns the succession if a promotion begins, and the former leader is known.
func (t *SuccessionTracker) Turn(self events.NodeName, to fsm.Phase, trigger fsm.Trigger, reason string) *Succession {
	switch {
	case trigger == fsm.LeaderDead:
		t.dead, _, _ = strings.Cut(reason, ", and it can acknowledge") // the rest is why a takeover is safe
	case to == fsm.Leading || to == fsm.Relaying:
		*t = SuccessionTracker{}
	case to == fsm.Promoting && t.leader != "":
		handed := trigger == fsm.HandedOver && t.freed == nil && t.dead == ""
		s := Succession{From: t.leader, Commits: t.commits(self, handed), Patroni: t.asPrimary.Name != "" && t.asPrimary.Regent == ""}
		s.Data = t.asPrimary.DataID
		s.Cause, s.Planned = t.cause(handed)
		if t.forced(self) && !s.Planned {
			s.Cause += "; an operator then asked for a failover"
		}
		return &s
	}
	return nil
}

func (t *SuccessionTracker) forced(self events.NodeName) bool {
	return t.asked.Candidate == self && t.asked.Leader == ""
}

func (t *SuccessionTracker) cause(handed bool) (cause string, planned bool) {
	var key events.Member
	if t.freed != nil {
		key, _ = t.freed.Member(t.leader)
	}
	switch leader := string(t.leader); {
	case handed:
		return leader + " stopped its PostgreSQL and handed over", true
	case t.final != nil:
		return leader + " stopped its PostgreSQL and released the leader lock", t.final.Planned
	case t.dead != "":
		return t.dead, false
	case t.asked.Leader == t.leader && key.Name != "" && key.Regent == "": // a Patroni publishes no final LSN
		return leader + " released the leader lock for a switchover", true
	case t.freed == nil:
		return leader + " lost the leader lock", false
	case key.Name == "" && t.asPrimary.Regent != "":
		return "the lease of " + leader + " ended: its host, its agent or its link to the DCS failed", false
	case key.Name != "" && key.State != "running":
		return fmt.Sprintf("%s gave up the leader lock, with PostgreSQL in the state %q", leader, key.State), false
	default:
		return "the leader lock of " + leader + " expired, or was released", false
	}
}

func (t *SuccessionTracker) commits(self events.NodeName, handed bool) Commits {
	config, _ := pyjson.Parse(t.view.Config.Raw) // an unreadable one proves nothing
	mode := config.Get("synchronous_mode")
	commit := config.Get("postgresql").Get("parameters").Get("synchronous_commit")
	switch was := t.asPrimary; {
	case handed, t.final != nil && slices.Contains(t.final.Holders, self):
		return CommitsComplete
	case !mode.IsOn() && !strings.EqualFold(mode.Str(), "quorum"):
		return CommitsAsynchronous
	case t.forced(self):
		return CommitsForced
	case was.LocalCommit, t.unconfirmed > 0, slices.Contains([]string{"off", "local", "false", "no", "0"}, strings.ToLower(commit.Text())):
		return CommitsLocal
	case t.sync.Leader != t.leader || !quorum.Has(t.sync.Standbys, self), was.Impostors != "", was.Unfenced != "", t.view.Term.Behind:
		return CommitsUnproven
	default:
		return CommitsAcknowledged
	}
}
