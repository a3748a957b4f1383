package quorum

import (
	"cmp"
	"fmt"

	"github.com/pgregent/regent/events"
)

// Claim says that each commit is on at least Need of the standbys. Key and setting are both read as one.
type Claim struct {
	Standbys []events.NodeName
	Need     int
}

// OfKey is what the sync key claims.
func OfKey(k events.Sync) Claim { return Claim{k.Standbys, max(len(k.Standbys)-k.Quorum, 0)} }

// OfNames is what holds of commits that are acknowledged under the setting.
func OfNames(n events.SyncNames) Claim { return Claim{n.Names, cmp.Or(n.Any, len(n.Names))} }

// Implies reports whether the other claim is true whenever this one is.
func (c Claim) Implies(other Claim) bool { return c.on(other.Standbys) >= other.Need }

// on is how many of these standbys have a commit for certain.
func (c Claim) on(standbys []events.NodeName) int {
	_, beside := among(c.Standbys, standbys)
	return max(c.Need-len(beside), 0)
}

// quorum is how many of the standbys may lack a commit.
func (c Claim) quorum() int { return len(c.Standbys) - c.Need }

func (c Claim) same(other Claim) bool {
	return len(c.Standbys) == len(other.Standbys) && c.Implies(other) && other.Implies(c)
}

// String formats the claim for messages.
func (c Claim) String() string {
	if c.quorum() == 0 {
		return Join(c.Standbys, ",")
	}
	return fmt.Sprintf("any %d of %s", c.Need, Join(c.Standbys, ","))
}

// Passed returns the key under a new leader, which has all commits and has acknowledged none of its own yet. It claims
// as much as before: the former leader has all commits too, and is listed among the standbys. If its name is not valid
// in that list, it is left out, and the key then elects fewer members.
func Passed(k events.Sync, to events.NodeName) events.Sync {
	if events.WhyNeverSync(k.Leader) != "" {
		k.Leader = ""
	}
	_, others := among(append([]events.NodeName{k.Leader}, k.Standbys...), []events.NodeName{to, ""})
	return events.Sync{Leader: to, Standbys: others, Quorum: k.Quorum, Data: k.Data}
}

// Elects reports whether a member has all acknowledged commits if it has everything that these members have ever
// confirmed.
func Elects(k events.Sync, members []events.NodeName) bool {
	votes, _ := among(k.Standbys, members)
	return Has(members, k.Leader) || len(votes) > k.Quorum
}

// Bears reports whether the claim is known to be true, so that the key may make it now.
func (s *Situation) Bears(c Claim) bool {
	key := OfKey(s.Key)
	if key.Implies(c) {
		return true
	}
	whole, _ := s.whole(c.Standbys)
	newCommitsKeepIt := s.proven() && (s.blocked() || OfNames(s.Asked).Implies(c))
	return newCommitsKeepIt && len(whole) >= c.Need
}

// awaited returns what commits wait for. Blocked commits keep any claim true, and so count as waiting for what this leader has
// written to the key. A key that it has only found may be older than its last commits.
func (s *Situation) awaited() events.SyncNames {
	if s.blocked() && s.Settled {
		return events.SyncNames{Names: s.Key.Standbys, Any: OfKey(s.Key).Need}
	}
	return events.ReadSyncNames(s.InForce)
}

// whole returns the standbys that have all commits from before the setting took effect, and why one of the others does
// not.
func (s *Situation) whole(standbys []events.NodeName) (out []events.NodeName, why string) {
	for _, n := range standbys {
		if ok, not := s.confirmed(n); ok || s.Key.Quorum == 0 && Has(s.Key.Standbys, n) {
			out = append(out, n)
		} else {
			why = not
		}
	}
	return out, why
}
