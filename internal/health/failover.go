package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// Failover is what would happen if the primary died now.
type Failover struct {
	// Successor is the most likely new primary, or "" if no member is known to be able to take over. The members compare
	// their positions again in a real failover.
	Successor events.NodeName `json:"successor,omitempty"`
	// Obstacle is why there is none.
	Obstacle string `json:"obstacle,omitempty"`
	// Seconds is how long a dead host can go unnoticed. The replay of ReplayBytes and the promotion come on top.
	Seconds     float64 `json:"seconds,omitempty"`
	ReplayBytes int64   `json:"replay_bytes,omitempty"`
	// KeepsCommits is set if no acknowledged commit would be lost. Otherwise LagBytes is the WAL that the successor lacks
	// now.
	KeepsCommits bool  `json:"keeps_commits"`
	LagBytes     int64 `json:"lag_bytes,omitempty"`
	// LostSlots names the permanent slots that the successor lacks, with the reasons.
	LostSlots string `json:"lost_slots,omitempty"`
	// Unarchived counts the WAL files that the primary has yet to archive.
	Unarchived int `json:"unarchived_files,omitempty"`
}

// String says it in sentences.
func (f Failover) String() string {
	if f.Successor == "" {
		return "Nobody would take over: " + f.Obstacle + "."
	}
	text := fmt.Sprintf("%s would take over after at most %s", f.Successor, time.Duration(f.Seconds*float64(time.Second)))
	if f.ReplayBytes > inFlight {
		text += " and the replay of " + events.Size(f.ReplayBytes) + " of WAL"
	}
	switch {
	case f.KeepsCommits:
		text += ". No acknowledged commit would be lost."
	case f.LagBytes > 0:
		text += ". The last commits could be lost: it lacks " + events.Size(f.LagBytes) + " of WAL now."
	default:
		text += ". Replication is asynchronous, so the last commits could be lost."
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
	able, obstacles := a.candidates()
	f, stable := &a.Failover, a.leader.settled() && !a.has(Suspended, "")
	switch {
	case a.has(Suspended, ""):
		f.Obstacle = "an upgrade or restore is under way"
	case a.Rules.Paused:
		f.Obstacle = "maintenance mode is on"
		a.add(MaintenanceMode, Warning, "", "Maintenance mode is on.", "nothing fails over, and no primary is fenced",
			"Run `regent resume` when the work is done.")
	case len(able) > 0 && a.majorityNeedsLeader():
		if f.Obstacle = "the store would lose its majority together with " + string(a.Leader); stable {
			a.add(NoSuccessor, Warning, "", "Nobody could take over.", f.Obstacle, "Bring back the store's voters that are down.")
		}
	case len(able) > 0:
		a.forecast(able[0])
	case len(obstacles) == 0:
		f.Obstacle = "the cluster has no standby"
		if stable {
			a.add(NoSuccessor, Warning, "", "Nobody could take over.", f.Obstacle, "Add a member.")
		}
	default:
		remedy := "Remove what keeps a standby from taking over, or add a member."
		if _, cut := a.troubled(StoreUnreachable); cut {
			remedy = restoreStore
		}
		if f.Obstacle = strings.Join(obstacles, "; "); stable {
			a.add(NoSuccessor, Warning, "", "Nobody could take over.", f.Obstacle, remedy)
		}
	}
	if l := a.leader; a.Rules.Synchronous && l.LocalCommit {
		a.add(NotSynchronous, Warning, "", "Synchronous mode is on, and commits wait for no standby.",
			"synchronous_commit is local or off on the primary",
			"Set synchronous_commit to on, or accept that a failover can lose acknowledged commits.")
	} else if a.Rules.Synchronous && stable && l.Primary && !l.Partial && l.Needed == 0 {
		a.add(NotSynchronous, Warning, "", "Synchronous mode is on, and commits wait for no standby.", "no standby qualifies",
			"Bring back a standby that streams and has neither the tag nosync nor nofailover.")
	}
}

func (a *assessor) forecast(next Report) {
	f := &a.Failover
	wait := a.Rules.TTL
	if f.KeepsCommits = a.Rules.Standby || a.inSync(next.Member) && !a.leader.LocalCommit; !f.KeepsCommits {
		f.LagBytes = a.behind(next)
	} else if a.Rules.TakeoverAfter > 0 && len(a.members(func(r Report) bool { return !r.Key.Takeover })) == 0 && !a.Rules.Standby {
		wait = a.Rules.TakeoverAfter
	}
	f.Successor, f.Seconds, f.ReplayBytes = next.Member, wait.Seconds(), unreplayed(next)
	f.LostSlots, f.Unarchived = succession.LostSlots(a.leader.Key.Slots, next.Key), a.leader.Key.Archive.Waiting
}

func (a *assessor) inSync(name events.NodeName) bool {
	return a.Rules.Synchronous && quorum.Has(a.View.Sync.Standbys, name)
}

// candidates are the members that could take over, in the leader's order if it has one, and why the others could not.
func (a *assessor) candidates() (able []Report, obstacles []string) {
	for _, r := range a.Reports {
		if r.Member == a.Leader {
			continue
		}
		if why := a.obstacle(r); why != "" {
			obstacles = append(obstacles, string(r.Member)+" "+why)
		} else {
			able = append(able, r)
		}
	}
	rank := func(r Report) uint { return uint(slices.Index(a.leader.Successors, r.Member)) } // -1 comes last
	slices.SortStableFunc(able, func(x, y Report) int {
		return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(y.Position, x.Position),
			cmp.Compare(y.Key.Tags.FailoverPriority, x.Key.Tags.FailoverPriority))
	})
	return able, obstacles
}

// obstacle says why a member would not take over, as a phrase to follow its name. It returns "" if no reason is known.
func (a *assessor) obstacle(r Report) string {
	_, blocked := r.finding(PromotionBlocked)
	switch behind := a.behind(r); {
	case r.Unreachable != "":
		return "doesn't answer"
	case r.Key.Tags.NoFailover:
		return "is tagged nofailover"
	case !r.Answers:
		return "has no PostgreSQL that answers"
	case r.Trouble.Code == StoreUnreachable:
		return "can't reach the store"
	case r.Unusable != "":
		return "can't apply the configuration"
	case r.Key.Barred != "":
		return "needs a watchdog, which doesn't work"
	case blocked:
		return "can't run its pre_promote script"
	case a.inSync(r.Member):
		return a.missingVotes()
	case a.Rules.Synchronous && a.View.Sync.Leader != "":
		return "is not a synchronous standby"
	case !a.Rules.Standby && a.lags(r):
		return "is " + events.Size(behind) + " behind, more than maximum_lag_on_failover"
	}
	return ""
}

// missingVotes reports whether too few quorum standbys answer. If N standbys may lack a commit, N+1 must answer.
func (a *assessor) missingVotes() string {
	if voters := a.members(func(r Report) bool { return r.Answers && a.inSync(r.Member) }); len(voters) <= a.View.Sync.Quorum {
		return fmt.Sprintf("needs the answers of %d quorum standbys, and only %d answer", a.View.Sync.Quorum+1, len(voters))
	}
	return ""
}
