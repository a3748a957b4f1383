package succession

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// A store may lose all its keys, or be restored from a backup. Its keys then prove nothing (S29).

// KnowsLater reports whether the peer remembers a later term than the store has. arrived identifies this store.
func (s Situation) KnowsLater(p events.Peer, arrived string) bool {
	return p.Arrived == arrived && p.Term > s.View.Term.Number
}

// storeOutdated reports whether the store's keys are outdated, as this member or a peer knows. A member that was down
// before the store was restored can learn that only from the others.
func (r *Race) storeOutdated() bool {
	return r.Forgotten || slices.ContainsFunc(r.Peers, func(p events.Peer) bool { return r.KnowsLater(p, r.Arrived) })
}

// syncKeyDoubted reports whether the sync key is a remembered one, or comes from a backup of the store. There may have been
// a newer one. So the key can bar a member, but proves nothing for those that it names. A peer that keeps no terms
// reports the key's version instead.
func (r *Race) syncKeyDoubted() bool {
	sawNewer := func(p events.Peer) bool {
		return p.Term == 0 && p.Arrived == r.Arrived && p.SyncSeen > r.View.Sync.Version
	}
	return r.Settings.Sync && (r.storeOutdated() || slices.ContainsFunc(r.Peers, sawNewer))
}

// awaitsWriteBack reports whether a peer has yet to write back what it remembers. That may say that synchronous mode or
// maintenance mode is on. The peer accepts a replaced store only after a ttl.
func (r *Race) awaitsWriteBack() (bool, string) {
	i := slices.IndexFunc(r.Peers, func(p events.Peer) bool { return r.KnowsLater(p, r.Arrived) })
	if i < 0 || r.FreeFor >= 2*r.ComebackWait() {
		return false, ""
	}
	return true, fmt.Sprintf("the DCS was emptied or restored, and %s has yet to write back what it remembers", r.Peers[i].Name)
}

// clusterElsewhere reports whether this store lacks the cluster, and a member that could lead uses another store or path. That one
// would take this member for a copy, and be promoted beside it (S71).
func (r *Race) clusterElsewhere() (bool, string) {
	for _, p := range r.Peers {
		couldLead := r.isKnownMember(p.Name) && p.MayLead() && !p.NoData
		usesOtherStore := p.HasStore && !r.hasMemberKey(p.Name)
		if r.Forgotten && couldLead && usesOtherStore {
			return true, string(p.Name) + " has no key here, and may lead under another DCS or namespace"
		}
	}
	return false, ""
}

// knowsCluster reports whether the store or this member knows the cluster and its members.
func (r *Race) knowsCluster() bool {
	return r.Last.Known || r.View.Initialize.Version != 0 && !r.storeOutdated()
}

// OutdatedKey keeps a member from leading while the sync key may be outdated. It may lead once every other member has reported its
// exact position, and none is ahead. There is no timeout, since any of them may have been the last synchronous standby or the last
// leader.
func (r *Race) OutdatedKey() (bool, string) {
	if !r.syncKeyDoubted() || r.Chosen() {
		return false, ""
	}
	const lost = "the DCS has lost the newest sync key, and "
	for _, p := range r.Peers {
		switch {
		case p.Primary: // a later row says that in Patroni's words
		case r.Behind(p) || p.Timeline > r.Postgres.Timeline:
			return true, fmt.Sprintf(lost+"%s is ahead, at %s on timeline %d", p.Name, p.Position, p.Timeline)
		case r.UnheardOf(p):
			return true, fmt.Sprintf(lost+
				"%s has not reported its WAL position; waiting for it, or for an operator's failover to a named member", p.Name)
		}
	}
	return false, ""
}

// UnheardOf reports whether the peer has not reported its exact position, and may have commits that the outdated sync
// key doesn't show.
func (r *Race) UnheardOf(p events.Peer) bool {
	answered := p.Reachable || p.Answered
	told := p.NoData || answered && !p.AtLeast
	return r.syncKeyDoubted() && !told && r.isKnownMember(p.Name)
}

// TooFewAnswer reports that the store has forgotten the cluster, and fewer than half of its members answer. The others may have
// a primary.
func (r *Race) TooFewAnswer() (bool, string) {
	if !r.storeOutdated() {
		return false, ""
	}
	there, all := 1, len(r.Last.Members)+1
	for _, m := range r.Last.Members {
		for _, p := range r.Peers {
			if p.Name == m.Name && (p.Reachable || p.Answered) {
				there++
			}
		}
	}
	if 2*there >= all {
		return false, "enough members answer"
	}
	return true, fmt.Sprintf("the DCS has lost the cluster's keys, and only %d of its %d members answer; if the others are gone for good, "+
		"fail over to a named member", there, all)
}

// Unproven reports that neither the store nor this member knows a cluster, and the data here follows the peer, which can't be
// reached. That may be the primary of a cluster which another store knows. A primary's data follows nobody, nor does a backup that
// is being recovered.
func (r *Race) Unproven(p events.Peer) (bool, string) {
	silentUpstream := r.Orphan != nil && r.Orphan.Name == p.Name && !p.Reachable
	followsNobody := r.Wrote || r.FromBackup
	if !silentUpstream || followsNobody || r.knowsCluster() {
		return false, ""
	}
	return true, fmt.Sprintf("the DCS has no cluster, and the data here is a standby of %s, which may be a primary (its answer: %s); "+
		"if that is gone for good, fail over to this member by name", p.Name, orNone(p.Why))
}

// Stray reports whether neither the store nor this member knows a cluster, and the data is a standby's whose files name no
// upstream. It may follow a running primary through an archive. Or the agent had detached it, and the agent's directory was lost
// since.
func (r *Race) Stray() (bool, string) {
	if !r.UnnamedUpstream || r.StandbyCluster || r.knowsCluster() {
		return false, ""
	}
	return true, "the DCS has no cluster, and the data here is a standby of an unknown server; if that is gone for good, fail over to this " +
		"member by name"
}
