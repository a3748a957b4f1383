package succession

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// In synchronous mode the sync key says who has all acknowledged commits (S30). It vouches for data, not for a name (S36). Where
// commits wait for any of several standbys, a standby needs votes to know that it has everything (S31).

func (s Situation) inSyncKey(n events.NodeName) bool { return quorum.Names(s.View.Sync, n) }

// Outsider reports whether synchronous mode keeps the member from leading.
func (s Situation) Outsider(n events.NodeName) bool { return s.Sync && !s.inSyncKey(n) }

// SyncBars reports whether synchronous mode keeps this member from leading. An operator's failover to it overrides that, and may
// lose acknowledged commits.
func (s Situation) SyncBars() (bool, string) {
	if !s.Sync || s.Chosen() {
		return false, ""
	}
	if replaced, why := s.Replaced(); replaced {
		return true, why + "; it waits for a leader, or for an operator's failover to it"
	}
	if s.inSyncKey(s.Self) {
		return false, ""
	}
	k := s.View.Sync
	return true, fmt.Sprintf("synchronous mode is on, and only %s may lead: other members may lack acknowledged commits",
		quorum.Join(append([]events.NodeName{k.Leader}, k.Standbys...), " or "))
}

// Recorded is what the sync key and the status key record of a member's data; without an ID: nothing.
func (s Situation) Recorded(n events.NodeName) events.SyncData {
	d := quorum.DataOf(s.SyncData, n)
	if newer := quorum.DataOf(s.View.Status.SyncData, n); newer.ID == d.ID {
		d.LSN = max(d.LSN, newer.LSN)
	}
	return d
}

// Replaced reports whether this member's data is not what the sync key names it for.
func (s Situation) Replaced() (bool, string) {
	switch d := s.Recorded(s.Self); {
	case !s.Settings.Sync || d.ID == "" || s.StandbyCluster:
		return false, ""
	case s.Postgres.Data.ID != d.ID && s.restoredWhole():
		return false, ""
	case s.Postgres.Data.ID != d.ID:
		return true, "the data directory was replaced after the sync key named this member, so it may lack acknowledged commits"
	case s.Postgres.Ready && s.Position < d.LSN:
		return true, fmt.Sprintf("the sync key names this member with WAL up to %s, and it has only %s", d.LSN, s.Position)
	default:
		return false, ""
	}
}

// PeerReplaced reports whether a peer's answer shows other data than the sync key names it for.
func (s Situation) PeerReplaced(p events.Peer) bool {
	d := s.Recorded(p.Name)
	if !s.Settings.Sync || d.ID == "" || !p.Reachable {
		return false
	}
	if p.DataID != d.ID { // other data is as good if it ends where the cluster's WAL does
		return p.AtLeast || !s.endsAtFinal(p.Position, p.Timeline)
	}
	return !p.AtLeast && p.Position < d.LSN // a snapshot keeps the identity, and goes back
}

// FormerLeader reports whether the peer is ahead only because it was the leader of this synchronous standby. Its
// additional WAL was never acknowledged to a client.
func (s Situation) FormerLeader(p events.Peer) bool {
	k := s.View.Sync
	ledThisStandby := quorum.Same(k.Leader, p.Name) && quorum.Has(k.Standbys, s.Self)
	return s.Sync && ledThisStandby && s.Behind(p)
}

// leaderReturns reports whether the peer is the last leader, and is being started with WAL that this standby lacks, as
// after a stop of the whole cluster. No commit would be lost without it, but it would have to be rewound. A standby that
// saw that leader end doesn't wait.
func (r *Race) leaderReturns(p events.Peer) (bool, string) {
	wasLeader := r.Sync && quorum.Same(r.View.Sync.Leader, p.Name) && !r.PeerReplaced(p)
	// The cluster has no primary while this member waits, so the peer must be on its way back, and able to lead.
	returning := p.Answered && p.Yields == "" && p.State != "stopping" && !p.Primary
	able := p.MayLead() && !p.NoData && !r.promotionFailed(p.Name)
	// While it starts, it reports no position, and then where its shutdown checkpoint begins.
	mayBeAhead := r.Behind(p) || p.AtLeast && (p.Position == 0 || r.peerHasAllWAL(p))
	// The wait only spares a rewind. It must not delay a failover after a crash, nor an operator's request.
	mayWait := r.Unlocked && r.FreeFor < r.ComebackWait() && !r.Lasted && !r.Request.Pending()
	return wasLeader && returning && able && mayBeAhead && mayWait,
		string(p.Name) + " was the last leader, and goes first so that it needs no rewind"
}

// Elected reports whether this member has all acknowledged commits, by the sync key and the peers' answers. Under a quorum that
// takes more votes than standbys may lack a commit: R + W > N (see package quorum).
func (r *Race) Elected() bool {
	k := r.View.Sync
	if replaced, _ := r.Replaced(); replaced {
		return false
	}
	if k.Quorum == 0 || quorum.Same(k.Leader, r.Self) {
		return r.inSyncKey(r.Self)
	}
	return r.inSyncKey(r.Self) && quorum.Elects(k, r.Votes())
}

// Votes returns the members that vote for this one. A voter has no acknowledged commit that this member lacks, and can confirm no
// further one. The list includes this member, and is empty until it has voted itself.
func (r *Race) Votes() (out []events.NodeName) {
	k := r.View.Sync
	if !r.Voted || r.OnOwnTimeline() {
		return nil
	}
	for _, p := range r.Peers {
		if !exactStandby(p) || r.PeerReplaced(p) { // the sync key vouches for data, not for a name (S36)
			continue
		}
		m, known := r.member(p.Name)
		detached := p.Detached != nil && *p.Detached == k.Version
		// If the key's leader answers as a standby, it can acknowledge nothing.
		demoted := quorum.Same(p.Name, k.Leader) && r.AskedUnder == k.Version
		// A Patroni makes no such commitment, and is trusted as Patronis trust each other.
		patroni := known && m.Regent == ""
		binds := detached || demoted || patroni
		if binds && r.hasCommitsOf(p) {
			out = append(out, p.Name)
		}
	}
	return append(out, r.Self)
}

// OnOwnTimeline reports whether this server may have begun its timeline itself. Its WAL position then can't be compared with any
// other member's.
func (r *Race) OnOwnTimeline() bool {
	h, timeline := r.View.Sync.History, r.Postgres.Timeline
	// A server that was promoted by hand may have given its timeline the same number as the leader did. Only a stream shows that its
	// timeline is the leader's.
	mayShareNumber := timeline > h.Timeline || timeline == h.Timeline && h.Fork == 0
	namesake := h.Timeline != 0 && mayShareNumber && r.Postgres.Received == 0
	return r.Wrote && (namesake || timeline > r.clustersTimeline())
}

// Contains reports whether all of the peer's WAL is a part of this member's.
func (s Situation) Contains(p events.Peer) bool {
	onSameTimeline := p.Timeline == s.Postgres.Timeline && p.Position <= s.Position
	beforeFork := p.Timeline != 0 && p.Timeline == s.Postgres.Parent && p.Position <= s.Postgres.ForkedAt
	return onSameTimeline || beforeFork
}

// hasCommitsOf reports whether this member has every acknowledged commit that the peer has. One on an earlier timeline has not
// followed the key's leader yet, and its WAL beyond the fork was never acknowledged (S72).
func (r *Race) hasCommitsOf(p events.Peer) bool {
	h, own := r.View.Sync.History, r.Postgres
	switch {
	case p.Timeline == own.Timeline:
		return r.Contains(p)
	case p.Timeline == 0, p.Timeline > own.Timeline, quorum.Same(p.Name, r.View.Sync.Leader):
		return false
	case own.Timeline == h.Timeline:
		return true
	case own.Timeline < h.Timeline: // the leader skips the number of a timeline that is only in the archive
		return r.Contains(p) || slices.ContainsFunc(r.View.History.Lines, func(l events.HistoryLine) bool { return l.Timeline == own.Timeline })
	default: // the leader has not recorded its new timeline, and this one may have come from the archive instead
		forksFromRecorded := h.Fork != 0 && own.Parent == h.Timeline
		return forksFromRecorded && (own.ForkedAt >= h.Fork || r.Contains(p))
	}
}

// LacksVotes reports whether a quorum keeps this member from leading. An operator's failover to it overrides that, once the leader's
// lease is over.
func (r *Race) LacksVotes() (bool, string) {
	k := r.View.Sync
	if !r.Sync || k.Quorum == 0 || r.Elected() {
		return false, ""
	}
	if r.Unlocked && (r.Complete() || r.Chosen()) { // the final LSN, or the operator, stands in for the votes
		return false, ""
	}
	return true, fmt.Sprintf("commits waited for %s, so %d of them must be detached and not ahead of this member (so far: %s). "+
		"Waiting for them or for %s; a failover to a named member ends the wait, and may lose acknowledged commits",
		quorum.OfKey(k), k.Quorum+1, orNone(quorum.Join(r.Votes(), ",")), k.Leader)
}

// Outvoted reports whether the peer can't be elected under a quorum, because it is on another timeline, while this member has all
// commits. Waiting for it would never end.
func (r *Race) Outvoted(p events.Peer) bool {
	underQuorum := r.Sync && r.View.Sync.Quorum > 0
	otherTimeline := p.Timeline != r.Postgres.Timeline || p.OwnTimeline
	return underQuorum && otherTimeline && r.Complete()
}
