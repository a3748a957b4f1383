package wire

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/restclient"
)

// Peer reads a member's answer to GET /patroni. A member whose PostgreSQL is down counts as unreachable, although its
// agent has answered. That agent may still report where the WAL ends.
func Peer(name events.NodeName, answer restclient.Answer, ttl time.Duration) events.Peer {
	own := answer.Regent
	p := events.Peer{
		Name: name, Answered: true, State: answer.State, Timeline: answer.Timeline, Tags: answer.Tags, Barred: answer.WatchdogFailed,
		System: answer.System, NoData: answer.Role == "uninitialized", HasStore: answer.HeardStoreWithin(ttl),
		DataID: own.DataID, Term: own.Term, SyncSeen: own.SyncSeen, Arrived: own.Arrived, Path: own.Path,
	}
	p.Tags.Raw = nil // no decision reads it
	if answer.WAL == nil {
		p.Why = "its PostgreSQL does not answer (" + answer.State + ")"
		p.Position, p.Timeline = own.DownAt, max(answer.Timeline, own.DownTimeline)
		p.AtLeast, p.Yields = !own.DownExact, own.Yields
		return p
	}
	p.Reachable, p.AtLeast, p.Detached, p.OwnTimeline = true, own.Replaying, own.Detached, own.OwnTimeline
	p.Position, p.Replayed, p.ReplayBlocked = answer.Position(), answer.WAL.Replayed, own.BlockedBy != ""
	p.LeftHistoryAt = own.LeftHistoryAt
	p.Primary = answer.Writes() || answer.Role == "primary" || answer.Role == "master"
	return p
}

// Candidate returns the peer as unreachable if a hand-over would go to a lease that the peer doesn't renew. Just after a
// restart of its agent, its member key still has the former run's lease. Under that lease the leader lock would lie unused
// for up to a ttl. digest identifies the peer's current lease; Patroni and earlier releases send none.
func Candidate(s *fsm.State, p events.Peer, digest string) events.Peer {
	m, _ := s.Store.View.Member(p.Name)
	if p.Reachable && digest != "" && scrub.Digest(m.HandOff) != digest {
		p.Reachable, p.Why = false, "its member key does not have its current lease yet"
	}
	return p
}
