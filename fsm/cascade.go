package fsm

import (
	"encoding/json"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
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

// noteIdleUpstream records that the standby follows this upstream and receives nothing.
func (s *State) noteIdleUpstream(up events.NodeName) {
	s.Rejoin.countStall()
	if up != s.leader().Name && s.Rejoin.Stalls >= detourStalls && !s.Postgres.Lasts {
		s.beginDetour(up)
		s.Rejoin.limitStalls(0)
	}
}

func (s *State) beginDetour(up events.NodeName) {
	m := s.memberKey(up)
	s.Detour = Detour{Around: up, Lease: m.Lease, Until: s.Now.Add(detourFor)}
}

// endDetour ends a detour that has expired or is not needed. A member that isn't running is not followed anyway.
func (s *State) endDetour() {
	d := s.Detour
	m := s.memberKey(d.Around)
	wentDown := m.State != "running" || m.Lease != d.Lease
	unneeded := d.Around != s.Settings.Tags.ReplicateFrom && !s.choosesUpstream()
	if s.Now >= d.Until || wentDown || unneeded {
		s.Detour = Detour{}
	}
}

// tagsInEffect returns the tags with the replicatefrom that is in effect: the chosen member of this site, or none during a detour.
func (s *State) tagsInEffect(tags events.Tags) events.Tags {
	if s.Detour.Around == "" && s.SiteUpstream == "" {
		return tags
	}
	tags.ReplicateFrom = s.SiteUpstream
	if s.SiteUpstream == "" {
		return withTag(tags, "replicatefrom", nil)
	}
	return withTag(tags, "replicatefrom", s.SiteUpstream)
}

// withTag sets a published tag to a plain value, or removes it if that is nil.
func withTag(tags events.Tags, name string, value any) events.Tags {
	var all map[string]json.RawMessage
	if json.Unmarshal(tags.Raw, &all) != nil || all == nil { // what isn't a mapping is not published
		all = map[string]json.RawMessage{}
	}
	delete(all, name)
	if value != nil {
		all[name], _ = json.Marshal(value)
	}
	tags.Raw, _ = json.Marshal(all) // its values have just been read
	return tags
}

// whyReplicateFromIgnored returns the end of a sentence that says why replicatefrom is ignored, or "" if it is obeyed or not set.
func (s *State) whyReplicateFromIgnored() string {
	why := topology.Bypassed(s.view(), events.Member{Name: s.Self, Tags: s.Settings.Tags}, s.leader().Name)
	if why == "" && s.Detour.Around != "" && s.Settings.Tags.ReplicateFrom != "" {
		why = "no stream came from " + string(s.Detour.Around) + ", which is tried again later"
	}
	if why == "" || !s.otherLeads() {
		return ""
	}
	return "; ignoring replicatefrom: " + why
}

// standIn returns the upstream that a cascading standby may compare its history with, or nil. A firewall or pg_hba.conf may keep
// it from the leader for good. Data that may have WAL of its own waits for the leader.
func (s *State) standIn() *events.Upstream {
	leader := s.leaderMember()
	m, cascades := s.view().Member(s.cascadedFrom())
	// An upstream on another timeline may itself have diverged, and would prove nothing.
	hasLeadersHistory := cascades && m.Timeline == leader.Timeline
	if !hasLeadersHistory || s.hasBeenPrimary() || s.ReadOnly() {
		return nil
	}
	return s.upstream()
}

// fromStandIn returns what counts of a comparison. A standby's answer shows that it can be followed, but is no evidence
// against the data (S45).
func (s *State) fromStandIn(d *events.Divergence) (_ *events.Divergence, counts bool) {
	byStandIn := d != nil && d.UpstreamRecovering && !s.ReadOnly() // a standby cluster's leader is in recovery too
	if !byStandIn || d.Verdict == events.VerdictWait {
		return d, true
	}
	follows := *d
	follows.Gone = false
	return &follows, d.Verdict == events.VerdictFollow
}

// With regent.site_cascade a standby outside the leader's site streams from a member of its own site. It publishes its choice
// as its replicatefrom tag. So slots, switchovers and older members treat it like any other cascade (ADR 0038).

// siteStallLimit is how long the chosen member may send nothing while the leader has more WAL.
const siteStallLimit = 5 * time.Second

// SiteStall is the position at which this standby stands while the leader is ahead, and since when.
type SiteStall struct {
	LSN   events.LSN     `json:"lsn,omitempty"`
	Since events.Instant `json:"since,omitempty"`
}

func (s *State) reviewSiteUpstream() {
	s.noteSiteStall()
	current := s.SiteUpstream
	if s.followsPromise() && s.choosesUpstream() && s.Hears(current).Since == 0 {
		return // a primary without the store would create no slot for this member
	}
	s.SiteUpstream = ""
	if !s.choosesUpstream() || !s.otherLeads() || s.neededAsSynchronous() {
		return
	}
	stalled := s.SiteStall.Since != 0 && s.Postgres.At.Sub(s.SiteStall.Since) >= siteStallLimit
	if current != "" && (s.Hears(current).Since != 0 || stalled) {
		s.beginDetour(current) // its key lasts for a ttl, and a stream that has fallen silent for wal_receiver_timeout
	}
	me := events.Member{Name: s.Self, Site: s.Settings.Site, Tags: s.Settings.Tags}
	if next := topology.SiteUpstream(s.view(), me, current, s.Detour.Around); next == current || s.levelWithUpstream(next) {
		s.SiteUpstream = next
	}
}

// noteSiteStall watches for an upstream that has stopped receiving, as on a hung disk. It goes on sending keepalives, and its key
// says that it streams. In strict mode commits would wait for ever, because only this member can replace it.
func (s *State) noteSiteStall() {
	leader := s.leaderMember()
	switch {
	case s.SiteUpstream == "" || !s.pg().Streaming || leader.XLogLocation <= s.position():
		s.SiteStall = SiteStall{}
	case s.SiteStall.LSN != s.position():
		s.SiteStall = SiteStall{LSN: s.position(), Since: s.Now}
	}
}

// choosesUpstream reports whether the settings leave the choice to this member. PostgreSQL's own slot synchronization needs a
// direct stream.
func (s *State) choosesUpstream() bool {
	tagsDecide := s.Settings.Tags.ReplicateFrom != "" || s.Settings.Tags.NoStream
	return s.Settings.SiteCascade && !tagsDecide && !s.pg().SyncsSlots
}

// neededAsSynchronous reports whether commits wait for this member, or should. That takes a direct stream too.
func (s *State) neededAsSynchronous() bool {
	if !s.Settings.Sync {
		return false
	}
	leader := s.leaderMember()
	q := s.quorum()
	q.Self, q.Site, q.Timeline, q.InForce = leader.Name, leader.Site, leader.Timeline, ""
	return quorum.Has(q.Key.Standbys, s.Self) || q.WouldPick(s.Member())
}

// levelWithUpstream reports whether this standby can change to that member without a pause. The member must not lag behind this one,
// nor be so far ahead that it may have removed the next WAL. Its key is up to a loop_wait old, and so is this member's own.
//
// Replay must be level too. PostgreSQL changes its upstream only while replay goes on, and then asks for the WAL from the replayed
// position, which the other member's slot doesn't retain.
func (s *State) levelWithUpstream(n events.NodeName) bool {
	up := topology.Address(s.view(), n)
	if up == nil || !s.pg().Streaming {
		return false
	}
	if s.pg().Upstream == up.Addr() { // the agent was restarted
		return true
	}
	mine := s.memberKey(s.Self)
	other := s.memberKey(n)
	replays := s.replayHeld() == "" && s.pg().ApplyDelay == 0
	level := mine.XLogLocation <= other.XLogLocation && other.XLogLocation <= s.pg().Replayed
	return !s.Settings.Pause && replays && level
}
