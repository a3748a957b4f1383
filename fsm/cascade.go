package fsm

import (
	"encoding/json"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// The member that replicatefrom names may be running by its key, and still send no WAL: its host has just died, it
// can't be reached from here, or it lacks the WAL. The tag is then ignored for a while. It is also left out of the
// member key, so that the leader keeps a slot, even if it is a Patroni. Otherwise rejoining would end in a
// reinitialization, which fixes none of these causes.

const (
	// detourStalls is the number of history comparisons without a finding after which the upstream is bypassed.
	detourStalls = 2
	// detourFor is how long it is bypassed, unless it leaves the cluster and returns before that.
	detourFor = 5 * time.Minute
)

// Detour names a member that this one does not stream from, although replicatefrom names it.
type Detour struct {
	Around events.NodeName `json:"around,omitempty"`
	// Lease is the lease of that member's key. A different one shows that its agent was restarted.
	Lease events.LeaseID `json:"lease,omitempty"`
	Until events.Instant `json:"until,omitempty"`
}

// stalled records that the standby follows this upstream and receives nothing.
func (s *State) stalled(up events.NodeName) {
	s.Rejoin.countStall()
	if up != s.leader().Name && s.Rejoin.Stalls >= detourStalls && !s.Postgres.Lasts {
		s.bypass(up)
		s.Rejoin.limitStalls(0)
	}
}

func (s *State) bypass(up events.NodeName) {
	m, _ := s.view().Member(up)
	s.Detour = Detour{Around: up, Lease: m.Lease, Until: s.Now.Add(detourFor)}
}

// endDetour ends a detour that has expired or is not needed. A member that isn't running is not followed anyway.
func (s *State) endDetour() {
	d := s.Detour
	if m, _ := s.view().Member(d.Around); s.Now >= d.Until || m.State != "running" || m.Lease != d.Lease ||
		d.Around != s.Settings.Tags.ReplicateFrom && !s.choosesUpstream() {
		s.Detour = Detour{}
	}
}

// routed returns the tags with the replicatefrom that is in effect: the chosen member of this site, or none during a detour.
func (s *State) routed(tags events.Tags) events.Tags {
	if s.Detour.Around == "" && s.SiteUpstream == "" {
		return tags
	}
	tags.ReplicateFrom = s.SiteUpstream
	var all map[string]json.RawMessage
	if json.Unmarshal(tags.Raw, &all) != nil || all == nil { // what isn't a mapping is not published
		all = map[string]json.RawMessage{}
	}
	delete(all, "replicatefrom")
	if s.SiteUpstream != "" {
		all["replicatefrom"], _ = json.Marshal(s.SiteUpstream) // a string
	}
	tags.Raw, _ = json.Marshal(all) // its values have just been read
	return tags
}

// bypassed returns the end of a sentence that says why replicatefrom is ignored, or "" if it is obeyed or not set.
func (s *State) bypassed() string {
	why := topology.Bypassed(s.view(), events.Member{Name: s.Self, Tags: s.Settings.Tags}, s.leader().Name)
	if why == "" && s.Detour.Around != "" && s.Settings.Tags.ReplicateFrom != "" {
		why = "no stream came from " + string(s.Detour.Around) + ", which is tried again later"
	}
	if why == "" || !s.otherLeads() {
		return ""
	}
	return "; ignoring replicatefrom: " + why
}
