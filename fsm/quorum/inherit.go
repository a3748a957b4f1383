package quorum

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// Heirs is what a successor knows of the other members of the sync key, before its promotion.
type Heirs struct {
	// Related can't be on a timeline that the successor's history lacks. Only they may stay in the key (S72).
	Related []events.NodeName
	// Expected are those of them that seem able to follow without a rewind. Level have all of the successor's WAL.
	Expected, Level []events.NodeName
	// Stopped don't run as standbys yet, and may never: the agent of a leader that has handed over may be leaving.
	Stopped []events.NodeName
}

// Inherit returns the sync key for this member's promotion, and the setting that keeps it true from the first commit on. Outside
// of quorum mode, neither names a standby.
func (s Situation) Inherit(h Heirs) (events.Sync, events.SyncNames) {
	inherited := OfKey(Passed(s.Key, s.Self))
	if !s.Any || !s.allHeedQuorum(inherited.Standbys) {
		return events.Sync{Leader: s.Self}, events.SyncNames{}
	}
	mayStay := slices.DeleteFunc(slices.Clone(h.Related), func(n events.NodeName) bool { return s.wrongSite(s.member(n)) != "" })
	names := s.pickAmong(h.Expected)
	newCommits := OfNames(names)
	// The key must be true for the last leader's commits too. Each standby that leaves the key may have been one of those that
	// confirmed them, so it lowers W by one.
	oldCommits := Claim{mayStay, inherited.certainAmong(mayStay)}
	key := impliedByBoth(oldCommits, newCommits)
	// Standbys that have all of this member's WAL have all old commits, whatever the last key guaranteed.
	if level, _ := among(newCommits.Standbys, h.Level); len(level) >= newCommits.Need {
		key = newCommits
	}
	// The next election needs R > N − W votes. It may not get them if the key names a member that is away. In strict mode a primary
	// that has acknowledged a commit must have a successor, so commits stay blocked until nameFirst has narrowed the key.
	stopped, _ := among(key.Standbys, h.Stopped)
	hasUnexpected := len(key.Standbys) != len(newCommits.Standbys)
	needsStoppedVoter := len(stopped) >= key.Need && key.mayLack() > 0
	if s.Strict && (hasUnexpected || needsStoppedVoter) {
		names = events.SyncNames{Hold: true}
	}
	return events.Sync{Leader: s.Self, Standbys: key.Standbys, Quorum: key.mayLack()}, names
}

// pickAmong returns what Pick would choose if exactly these members streamed. It leaves out those that are known not to connect.
func (s Situation) pickAmong(names []events.NodeName) events.SyncNames {
	then := s
	then.Members, then.Standbys, then.MaxLag, then.Strict = nil, nil, 0, false
	for _, m := range s.Members {
		if Has(names, m.Name) && s.mayConnect(m) {
			m.State, m.ReplicationState, m.Timeline = "running", "streaming", s.Timeline
			then.Members = append(then.Members, m)
			then.Standbys = append(then.Standbys, events.StandbyState{Name: m.Name, State: "streaming", Flushed: 1})
		}
	}
	picked, _ := then.Pick()
	return picked
}

// mayConnect reports whether nothing is known that keeps the member from streaming from this one soon, alone under its name. The
// first commits would otherwise block on it, or be confirmed by an impostor.
func (s *Situation) mayConnect(m events.Member) bool {
	streams := Streams(s.Standbys, m.Name)
	elsewhere := m.Tags.NoStream || m.Tags.ReplicateFrom != "" && !Same(events.NodeName(m.Tags.ReplicateFrom), s.Self)
	broken := m.State == "crashed" || m.State == "creating replica" || m.Stranded != ""
	alone := len(streams) < 2 && !hasForeignStream(streams)
	willStream := !elsewhere && !broken && !m.AwaitsDelay
	return willStream && alone
}

// AwaitsReturn reports whether commits could wait for more standbys than now, once those that are Returning stream again.
func (s *Situation) AwaitsReturn() bool {
	if len(s.Returning) == 0 {
		return false
	}
	able, _ := s.candidates()
	return len(able) < min(OfNames(s.pickAmong(s.Returning)).Need, max(OfNames(s.awaitedSetting()).Need, OfKey(s.Key).Need))
}

// member returns a member's key, which is empty if it has none.
func (s *Situation) member(n events.NodeName) events.Member {
	if i := slices.IndexFunc(s.Members, func(m events.Member) bool { return Same(m.Name, n) }); i >= 0 {
		return s.Members[i]
	}
	return events.Member{}
}
