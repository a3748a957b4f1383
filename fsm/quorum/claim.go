package quorum

import (
	"cmp"
	"fmt"

	"github.com/pgregent/regent/events"
)

// Claim says that each acknowledged commit is on at least Need of the standbys. Both the sync key and synchronous_standby_names
// are read as a Claim, so that they can be compared.
type Claim struct {
	Standbys []events.NodeName
	Need     int
}

// OfKey is what the sync key claims.
func OfKey(k events.Sync) Claim { return Claim{k.Standbys, max(len(k.Standbys)-k.Quorum, 0)} }

// OfNames is what the setting guarantees for the commits that are acknowledged under it.
func OfNames(n events.SyncNames) Claim { return Claim{n.Names, cmp.Or(n.Any, len(n.Names))} }

// Implies reports whether the other claim is true whenever this one is:
//
//	Need − (number of this claim's standbys that the other doesn't name) ≥ other.Need
func (c Claim) Implies(other Claim) bool { return c.certainAmong(other.Standbys) >= other.Need }

// certainAmong returns how many of these standbys have each commit for certain. In the worst case, all of the claim's standbys
// that are not among them have confirmed it.
func (c Claim) certainAmong(standbys []events.NodeName) int {
	_, beside := among(c.Standbys, standbys)
	return max(c.Need-len(beside), 0)
}

// mayLack returns how many of the standbys may lack a commit: N − W, which the sync key stores as "quorum".
func (c Claim) mayLack() int { return len(c.Standbys) - c.Need }

func (c Claim) same(other Claim) bool {
	return len(c.Standbys) == len(other.Standbys) && c.Implies(other) && other.Implies(c)
}

// String formats the claim for messages.
func (c Claim) String() string {
	if c.mayLack() == 0 {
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

// Elects reports whether the votes of these members elect a successor: R + W > N, or the key's leader is among them. A member that
// has all the WAL that they have ever confirmed then has all acknowledged commits.
func Elects(k events.Sync, members []events.NodeName) bool {
	votes, _ := among(k.Standbys, members)
	return Has(members, k.Leader) || len(votes) > k.Quorum
}

// Bears reports whether the claim is known to be true, so that the sync key may make it now. It must hold for new commits, by the
// setting, and for all earlier ones, by what the standbys have flushed. Otherwise a standby could lead without the commits from
// before it became synchronous.
func (s *Situation) Bears(c Claim) bool {
	key := OfKey(s.Key)
	if key.Implies(c) {
		return true
	}
	whole, _ := s.standbysWithAllCommits(c.Standbys)
	newCommitsKeepIt := s.settingProven() && (s.commitsBlocked() || OfNames(s.Asked).Implies(c))
	return newCommitsKeepIt && len(whole) >= c.Need
}

// awaitedSetting returns the standbys that commits wait for. While strict mode blocks all commits, any claim stays true. They then
// count as waiting for the standbys in the sync key, but only if this leader has written that key itself. One that it has only
// found may be older than its last commits.
func (s *Situation) awaitedSetting() events.SyncNames {
	if s.commitsBlocked() && s.Settled {
		return events.SyncNames{Names: s.Key.Standbys, Any: OfKey(s.Key).Need}
	}
	return events.ReadSyncNames(s.InForce)
}

// standbysWithAllCommits returns the standbys that have all commits from before the setting took effect, and why one of the others does
// not.
func (s *Situation) standbysWithAllCommits(standbys []events.NodeName) (out []events.NodeName, why string) {
	for _, n := range standbys {
		if ok, not := s.standbyHasAllCommits(n); ok || s.Key.Quorum == 0 && Has(s.Key.Standbys, n) {
			out = append(out, n)
		} else {
			why = not
		}
	}
	return out, why
}
