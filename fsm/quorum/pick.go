package quorum

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// longDelay is the recovery_min_apply_delay from which a failover must not depend on a standby's vote.
const longDelay = 10 * time.Second

// candidate is a member that streams from the primary.
type candidate struct {
	name events.NodeName
	site events.Site
	tags events.Tags
	// votesLate is set for a delayed replica in quorum mode. After a restart it can't tell where its WAL ends until the delay has
	// passed, and PostgreSQL 12 is restarted for each vote (S25, S31). So it is picked only for the count, or for a switchover.
	votesLate bool
	// rank is 2 if the member is in the sync key, 1 if commits wait for it, and 0 otherwise.
	rank int
	// state is PostgreSQL's sync_state.
	state string
	at    events.LSN // what commits wait for: flushed, or replayed as well
}

// Pick chooses the synchronous standbys. If there are not enough, it picks fewer than requested. If there is none, it
// says why.
func (s *Situation) Pick() (picked events.SyncNames, why string) {
	picked.Hold = s.Strict
	able, not := s.candidates()
	slices.SortFunc(able, preferred)
	s.orderBySite(able)
	most := s.Position
	// With remote_only, lag can replace a standby but never removes the last one (S60).
	remoteOnly := s.Site != "" && s.CrossSite == events.CrossSiteRemoteOnly
	if len(able) > 1 || len(able) == 1 && remoteOnly {
		most = slices.MaxFunc(able, func(a, b candidate) int { return cmp.Compare(a.at, b.at) }).at
	}
	able = slices.DeleteFunc(able, func(c candidate) bool {
		behind := int64(most) - int64(c.at)
		far := s.MaxLag > 0 && behind > s.MaxLag
		if far {
			not = append(not, fmt.Sprintf("%s is %d bytes behind", c.name, behind))
		}
		return far
	})
	if len(able) == 0 {
		if s.Strict && s.mayAwaitReturn() {
			picked = s.awaitedSetting()
			picked.Hold = true
		}
		if not == nil {
			not = []string{"there is no other member"}
		}
		return picked, strings.Join(not, ", ")
	}
	count := min(max(s.Count, 1), len(able))
	for i, c := range able {
		// A quorum takes further standbys beyond the count. But each may be the only one to confirm a commit, so it must be able to
		// lead, and be in a preferred site.
		wanted := s.Any && !c.votesLate || c.name == s.Requested
		if i < count || wanted && !c.tags.NoFailover && !s.secondChoice(c.site) {
			picked.Names = append(picked.Names, c.name)
		}
	}
	slices.Sort(picked.Names)
	if s.Any {
		picked.Any = count
	}
	return picked, ""
}

// mayAwaitReturn reports whether commits can keep waiting for the standbys in the key while these are disconnected. In
// strict mode nothing is acknowledged without them, so they may lead when they return.
func (s *Situation) mayAwaitReturn() bool {
	unwanted := func(n events.NodeName) bool {
		i := slices.IndexFunc(s.Members, func(m events.Member) bool { return Same(m.Name, n) })
		if i < 0 { // its PostgreSQL may keep streaming without the agent
			return len(Streams(s.Standbys, n)) > 1 || hasForeignStream(Streams(s.Standbys, n))
		}
		m := s.Members[i]
		barred := m.Tags.NoSync || s.wrongSite(m) != ""
		otherData := m.State == "running" && s.dataReplaced(m)
		// An impostor would acknowledge commits that the standby lacks. blockSuspects prevents that, except in these cases.
		unguarded := hasForeignStream(Streams(s.Standbys, n)) || s.Failed || DataOf(s.Key.Data, n).ID == ""
		impostor := s.mayBeImpersonated(m) && unguarded
		return barred || otherData || impostor
	}
	return len(s.Key.Standbys) > 0 && OfNames(s.awaitedSetting()).Implies(OfKey(s.Key)) &&
		!slices.ContainsFunc(s.Key.Standbys, unwanted)
}

// preferred orders candidates, the best first. A standby that is already chosen is kept, because during a change
// no standby can take over alone.
func preferred(a, b candidate) int {
	return cmp.Or(
		cmp.Compare(yes(a.tags.NoFailover), yes(b.tags.NoFailover)), cmp.Compare(yes(a.votesLate), yes(b.votesLate)),
		cmp.Compare(max(b.tags.SyncPriority, 1), max(a.tags.SyncPriority, 1)),
		cmp.Compare(b.rank, a.rank), strings.Compare(b.state, a.state), cmp.Compare(b.at, a.at), cmp.Compare(a.name, b.name),
	)
}

// candidates returns the members that can be synchronous standbys, and why the others can't.
func (s *Situation) candidates() (able []candidate, not []string) {
	waited := events.ReadSyncNames(s.InForce).Names
	for _, m := range s.Members {
		i := slices.IndexFunc(s.Standbys, func(st events.StandbyState) bool {
			return Same(st.Name, m.Name) && st.State == "streaming" && st.Flushed != 0
		})
		if i >= 0 && s.streamsUnobserved(m) {
			m.State, m.ReplicationState = "running", "streaming"
		}
		// A standby that the key names need not publish its timeline again. That is different if the key records a timeline, because
		// an inherited key may name standbys that have yet to follow (S72).
		vouched := Has(s.Key.Standbys, m.Name) && (m.Timeline == 0 || s.Key.History.Timeline == 0)
		switch {
		case Same(m.Name, s.Self):
		case events.WhyNeverSync(m.Name) != "":
			not = append(not, fmt.Sprintf("the name %q %s", m.Name, events.WhyNeverSync(m.Name)))
		case s.wrongSite(m) != "":
			not = append(not, s.wrongSite(m))
		case i < 0:
			not = append(not, string(m.Name)+" does not stream from this member")
		case m.State != "running":
			not = append(not, fmt.Sprintf("%s is %s", m.Name, cmp.Or(m.State, "none")))
		case Has(s.Silent, m.Name):
			not = append(not, string(m.Name)+" is unreachable, or confirms no WAL")
		case Impersonated(s.Standbys, m) && len(Streams(s.Standbys, m.Name)) == 1: // as a rule, the stream is merely new
			not = append(not, string(m.Name)+" has not yet said that the stream under its name is its own")
		case Impersonated(s.Standbys, m):
			not = append(not, "another program streams under the name "+string(m.Name))
		case s.dataReplaced(m):
			not = append(not, fmt.Sprintf("the data of %s was replaced", m.Name))
		case m.Timeline != s.Timeline && !vouched:
			// A diverged standby also streams for moments, and confirms positions of another history.
			not = append(not, string(m.Name)+" is not on the primary's timeline yet")
		case m.Tags.NoSync:
			not = append(not, string(m.Name)+" is tagged nosync")
		default:
			st := s.Standbys[i]
			c := candidate{name: m.Name, site: m.Site, tags: m.Tags, state: st.SyncState, at: st.Flushed}
			if s.Applied {
				c.at = st.Replayed
			}
			c.tags.NoFailover = m.Tags.NoFailover || m.Barred != "" // it couldn't take over either
			c.votesLate = s.Any && m.ApplyDelay >= longDelay
			if Has(s.Key.Standbys, m.Name) {
				c.rank = 2
			} else if Has(waited, m.Name) {
				c.rank = 1
			}
			able = append(able, c)
		}
	}
	return able, not
}

func yes(b bool) int {
	if b {
		return 1
	}
	return 0
}
