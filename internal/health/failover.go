package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// Failover is what would happen if the primary died now.
type Failover struct {
	// Successor is the most likely new primary, or "" if no member is known to be able to take over. The members compare
	// their positions again in a real failover.
	Successor events.NodeName `json:"successor,omitempty"`
	// Obstacle is why there is none. Unknown is set if there may be one among the members that a TLS error hides.
	Obstacle string `json:"obstacle,omitempty"`
	Unknown  bool   `json:"unknown,omitempty"`
	// Seconds is how long a dead host can go unnoticed, plus the successor's wait for other members. An election in the store,
	// the replay of ReplayBytes and the promotion come on top.
	Seconds     float64 `json:"seconds,omitempty"`
	ReplayBytes int64   `json:"replay_bytes,omitempty"`
	// StoreInDoubt is set if the store has not answered here, although the successor has noticed no failure.
	StoreInDoubt bool `json:"store_in_doubt,omitempty"`
	// KeepsCommits is set if no acknowledged commit would be lost. Otherwise LagBytes is the WAL that the successor lacks
	// now.
	KeepsCommits bool  `json:"keeps_commits"`
	LagBytes     int64 `json:"lag_bytes,omitempty"`
	// LostSlots names the permanent slots that the successor lacks, with the reasons.
	LostSlots string `json:"lost_slots,omitempty"`
	// Unarchived counts the WAL files that the primary has yet to archive.
	Unarchived int `json:"unarchived_files,omitempty"`
}

// SaysAsynchronous reports whether String says that replication is asynchronous.
func (f Failover) SaysAsynchronous() bool {
	return !f.Unknown && f.Successor != "" && !f.KeepsCommits && f.LagBytes <= 0
}

// String says it in sentences.
func (f Failover) String() string {
	if f.Unknown {
		return "It is not known who would take over: " + f.Obstacle + "."
	}
	if f.Successor == "" {
		return "Nobody would take over: " + f.Obstacle + "."
	}
	wait := time.Duration(f.Seconds * float64(time.Second)).Round(100 * time.Millisecond)
	text := fmt.Sprintf("%s would take over after at most %s plus its promotion", f.Successor, wait)
	if f.ReplayBytes > inFlight {
		text += " and the replay of " + events.Size(f.ReplayBytes) + " of WAL"
	}
	if f.StoreInDoubt {
		text += ", but only if the store works"
	}
	switch {
	case f.SaysAsynchronous():
		text += ". Replication is asynchronous, so the last commits could be lost."
	case f.KeepsCommits:
		text += ". No acknowledged commit would be lost."
	default:
		text += ". The last commits could be lost: it lacks " + events.Size(f.LagBytes) + " of WAL now."
	}
	if f.LostSlots != "" {
		text += " These slots would be lost: " + f.LostSlots + "."
	}
	if f.Unarchived > 0 {
		text += fmt.Sprintf(" WAL files not yet archived: %d.", f.Unarchived)
	}
	return text
}

func (a *assessor) checkFailover() {
	f, stable := &a.Failover, a.leader.settled() && (a.leader.Primary || a.Rules.Standby) && !a.has(Suspended, "")
	e, remedy := a.successor(), ""
	switch repair, majorityLost := a.majorityNeedsLeader(); {
	case slices.ContainsFunc(a.Reports, func(r Report) bool { return r.Phase == events.PhaseAside }) && e.winner.Member == "":
		f.Obstacle = "an upgrade or restore is under way"
	case a.Rules.Paused:
		f.Obstacle = "maintenance mode is on"
		a.add(MaintenanceMode, Warning, "", "Maintenance mode is on: nothing fails over, and no primary is fenced.", "",
			"Run `regent resume` when the work is done.")
	case e.winner.Member == "" && a.hiddenStandbys() != "":
		f.Unknown, f.Obstacle = true, "a TLS error keeps "+a.hiddenStandbys()+" from being asked"
	case e.winner.Member == "" && len(e.obstacles) == 0:
		f.Obstacle, remedy = "the cluster has no standby", "Add a member."
	case e.winner.Member == "":
		f.Obstacle, remedy = strings.Join(e.obstacles, "; "), a.successorRemedy()
		if _, cut := a.troubled(StoreUnreachable); cut {
			remedy = restoreStore
		}
	case majorityLost:
		f.Obstacle = wouldLoseMajority + string(a.Leader)
		remedy = repair
		if repair == "" && !a.has(SiteStoreMajority, "") { // which says the same
			remedy = "Give the store three voters on three hosts. A witness can be one of them."
		}
	default:
		a.forecast(e)
	}
	if remedy != "" && stable {
		a.add(NoSuccessor, Warning, "", "If the leader failed now, nobody would take over.", f.Obstacle, remedy)
	}
	if l := a.leader; a.Rules.Synchronous && l.LocalCommit {
		a.add(NotSynchronous, Warning, "", "Synchronous mode is on, and commits wait for no standby.",
			"synchronous_commit is local or off on the primary",
			"Set synchronous_commit to on, or accept that a failover can lose acknowledged commits.")
	} else if a.Rules.Synchronous && stable && l.Primary && !l.Partial && l.Needed == 0 {
		a.add(NotSynchronous, Warning, "", "Synchronous mode is on, and commits wait for no standby.", "no standby qualifies",
			"Bring back a standby"+a.allowedSites()+" that streams and has neither the tag nosync nor nofailover.")
	}
}

// successorRemedy is for a cluster in which none of the standbys would take over.
func (a *assessor) successorRemedy() string {
	if a.Rules.CrossSite != "" && a.siteOf(a.Leader) != "" {
		chosen := a.members(func(r Report) bool { return a.inSync(r.Member) })
		untagged := a.members(func(r Report) bool { return a.couldConfirm(r, a.Leader) && !r.Key.Tags.NoFailover })
		if len(chosen) > 0 && len(untagged) > 0 && !slices.ContainsFunc(chosen, func(n events.NodeName) bool {
			return !a.report(n).Key.Tags.NoFailover
		}) {
			return fmt.Sprintf("With synchronous_cross_site: %s, all synchronous standbys are tagged nofailover. Remove the tag from %s, "+
				"or change that setting so that %s can be synchronous.", a.Rules.CrossSite, join(chosen), join(untagged))
		}
	}
	return "Remove what keeps a standby from taking over, or add a member."
}

func (a *assessor) forecast(e election) {
	f, next := &a.Failover, e.winner
	if f.KeepsCommits = a.Rules.Standby || a.inSync(next.Member) && !a.leader.LocalCommit; !f.KeepsCommits {
		f.LagBytes = a.behind(next)
	}
	f.Successor, f.Seconds, f.ReplayBytes = next.Member, (a.unnoticed(next) + e.waits).Seconds(), unreplayed(next)
	f.StoreInDoubt = a.StoreError != "" || a.StoreWaited > 0
	f.LostSlots, f.Unarchived = succession.LostSlots(a.leader.Key.Slots, next.Key), a.leader.Key.Archive.Waiting
}

// unnoticed is how long a leader can be dead before this member begins a race.
func (a *assessor) unnoticed(next Report) time.Duration {
	wait := next.TakesOver.Alone
	if slices.ContainsFunc(a.Reports, func(r Report) bool { return r.Member != a.Leader && r.Member != next.Member && r.Answers }) {
		wait = next.TakesOver.Confirmed
	}
	return min(cmp.Or(wait, a.Rules.TTL), a.Rules.TTL)
}
