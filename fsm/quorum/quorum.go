// Package quorum computes which standbys commits wait for in synchronous mode. It also computes the order in which two things
// change: the sync key, which names the members that may lead, and synchronous_standby_names ("the setting"). It is pure, so that
// tests can try every small case.
//
// # The arithmetic
//
//	N  is the number of standbys in the sync key.
//	W  is how many of them have each acknowledged commit, at least (Claim.Need).
//	R  is how many of them a successor has compared its WAL with, itself included (the votes).
//
// The successor has every acknowledged commit if none of those R is ahead of it, and
//
//	R + W > N
//
// because the R and the W then have a standby in common. The sync key stores N − W as "quorum": how many standbys may lack a
// commit. So the same condition reads R > quorum. Outside quorum mode W = N, so that any one standby is enough, except while one
// standby replaces another. The key's leader always has every commit.
//
// # The order of changes
//
// What the key says is called its claim. The claim is true at every instant (S30). It is weakened before commits wait for fewer
// standbys. It is strengthened only when the matching setting is proven to be in effect, and enough standbys have all earlier
// commits. A crash between two steps leaves a key that claims less than it could.
package quorum

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// Situation is all that the leader's next step depends on.
type Situation struct {
	Self    events.NodeName
	Members []events.Member
	// Standbys are those connected to the primary, whose WAL goes up to Position.
	Standbys []events.StandbyState
	Position events.LSN
	// Stale is set if Standbys were observed before Members. A standby may have disconnected since, and published that.
	Stale bool
	// Applied is set if commits wait until a standby has replayed them, and not only flushed them.
	Applied bool
	// Key is the sync key. Settled is set if no pending write of this member can still change it.
	Key     events.Sync
	Settled bool
	// InForce is synchronous_standby_names as the server has it.
	InForce string
	// Asked is the last setting that this member applied. Each commit beyond the position Since waits for it. Since is 0
	// if that isn't known.
	Asked events.SyncNames
	Since events.LSN
	// Count is how many standbys a commit should wait for. Any is set in quorum mode, where any of the streaming standbys
	// will do.
	Count int
	Any   bool
	// Requested is picked beyond Count, if its tags and site allow. It replaces no standby, so the leader keeps its successors meanwhile.
	Requested events.NodeName
	// Timeline and Site are the primary's. CrossSite says from which sites standbys are chosen.
	Timeline  events.Timeline
	Site      events.Site
	CrossSite events.CrossSite
	// Silent are the members that are unreachable, or confirm nothing. PostgreSQL may still list their connections.
	Silent []events.NodeName
	// Returning are the synchronous standbys whose streams the primary's own start, crash or promotion has just ended.
	Returning []events.NodeName
	// Stopping is set once the leader's agent has been asked to shut down. AllMayStop is set while the other agents may have been
	// asked at the same moment, and have yet to say so.
	Stopping, AllMayStop bool
	// Strict is set if commits block when there is no synchronous standby.
	Strict bool
	// MaxLag is how far a standby may be behind to be chosen, in bytes; 0: any distance.
	MaxLag int64
	// Paused is why the setting must not be changed now, which is that an attempt has just failed. It is empty otherwise.
	Paused string
	// Failed is set if the last change of the setting has failed.
	Failed bool
}

// Step is one write of the key or one change of the setting, or neither, and why.
type Step struct {
	Write    bool
	Standbys []events.NodeName // to be in the key
	Quorum   int               // of them may lack a commit
	Remove   bool              // delete the key
	Set      *events.SyncNames
	Why      string
	// Status is Patroni's line for it.
	Status string
}

// Same compares as PostgreSQL compares the names of standbys.
func Same(a, b events.NodeName) bool { return strings.EqualFold(string(a), string(b)) }

// Has reports whether the list names the member.
func Has(list []events.NodeName, n events.NodeName) bool {
	return slices.ContainsFunc(list, func(x events.NodeName) bool { return Same(x, n) })
}

// Names reports whether the sync key names the member, as the leader or as a standby.
func Names(k events.Sync, n events.NodeName) bool { return Same(k.Leader, n) || Has(k.Standbys, n) }

// Synchronous reports whether the member is to be shown as a synchronous or quorum standby. Outside of quorum mode that means
// that it has every commit. While one standby replaces another, the key names both and can't say so of either.
func Synchronous(k events.Sync, n events.NodeName, quorumMode bool) bool {
	return Has(k.Standbys, n) && (quorumMode || k.Quorum == 0)
}

// Join prints names for a sentence.
func Join(names []events.NodeName, sep string) string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = string(n)
	}
	return strings.Join(out, sep)
}

// list prints names as Patroni's log does.
func list(names []events.NodeName) string {
	if len(names) == 0 {
		return "[]"
	}
	return "['" + Join(names, "', '") + "']"
}

// among splits the names into those that are in the list and those that are not.
func among(names, list []events.NodeName) (in, beside []events.NodeName) {
	for _, n := range names {
		if Has(list, n) {
			in = append(in, n)
		} else {
			beside = append(beside, n)
		}
	}
	return in, beside
}

// settingProven reports whether each commit beyond Since is known to wait as the current setting says.
func (s *Situation) settingProven() bool { return s.Since != 0 && s.Asked.Text() == s.InForce }

// commitsBlocked reports whether the setting is strict mode's placeholder, under which no commit is acknowledged.
func (s *Situation) commitsBlocked() bool { return s.InForce == events.SyncHolder }

// standbyHasAllCommits reports whether the standby has every commit from before the current setting took effect, and new commits
// wait for it or are blocked. If not, it says why.
func (s *Situation) standbyHasAllCommits(n events.NodeName) (bool, string) {
	if !s.settingProven() || !Has(s.Asked.Names, n) && !s.commitsBlocked() {
		return false, fmt.Sprintf("the WAL position from which commits wait for %s is not known", n)
	}
	for _, st := range s.Standbys {
		if !Same(st.Name, n) {
			continue
		}
		awaited := st.SyncState == "sync" || st.SyncState == "quorum" || s.commitsBlocked()
		if awaited && st.Flushed >= s.Since {
			return true, ""
		}
		return false, fmt.Sprintf("%s is %s and has flushed %s, but needs %s", n, cmp.Or(st.SyncState, "none"), st.Flushed, s.Since)
	}
	return false, string(n) + " is not connected"
}
