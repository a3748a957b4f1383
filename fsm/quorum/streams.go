package quorum

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// Streams are the replication connections under a member's name. PostgreSQL counts each of them as that standby. One that has not
// begun to stream is left out: it confirms nothing, and may be an attempt that fails because an older connection has the slot.
func Streams(all []events.StandbyState, n events.NodeName) (out []events.StandbyState) {
	for _, st := range all {
		if Same(st.Name, n) && st.State != "startup" {
			out = append(out, st)
		}
	}
	return out
}

// DataOf returns a member's entry. Its ID is empty if there is none.
func DataOf(all []events.SyncData, n events.NodeName) events.SyncData {
	if i := slices.IndexFunc(all, func(d events.SyncData) bool { return Same(d.Member, n) }); i >= 0 {
		return all[i]
	}
	return events.SyncData{}
}

// Impersonated reports whether another program streams under the member's name, such as pg_receivewal, a subscription,
// or a member of another cluster. That is so if there are two connections, or if there is one and the member publishes
// that it doesn't stream. Only agents that publish a DataID are known to publish that promptly.
func Impersonated(all []events.StandbyState, m events.Member) bool {
	streams := slices.DeleteFunc(Streams(all, m.Name), func(st events.StandbyState) bool { return st.State == "backup" })
	oneStream := len(streams) == 1 && streams[0].State == "streaming"
	deniesStream := m.DataID != "" && m.ReplicationState != "streaming"
	return len(streams) > 1 || oneStream && deniesStream
}

// hasForeignStream reports whether one of the connections is no standby's, because it confirms WAL and replays none.
func hasForeignStream(streams []events.StandbyState) bool {
	return slices.ContainsFunc(streams, func(st events.StandbyState) bool { return st.Flushed != 0 && st.Replayed == 0 })
}

// mayBeImpersonated is Impersonated, except with a stale observation of the primary. That does not begin to block commits, and
// does not release blocked ones.
func (s *Situation) mayBeImpersonated(m events.Member) bool {
	return (!s.Stale || s.commitsBlocked()) && Impersonated(s.Standbys, m)
}

// ConfirmedAs returns how far WAL was confirmed under the member's name by what may be another program, or 0. The sync key has to
// record that position, so that the member can't lead unless it was the one (S36).
func (s *Situation) ConfirmedAs(m events.Member) (at events.LSN) {
	if !s.mayBeImpersonated(m) {
		return 0
	}
	for _, st := range Streams(s.Standbys, m.Name) {
		at = max(at, st.Flushed)
	}
	return min(at, s.Position)
}

// blockSuspects handles a synchronous standby that returns in strict mode. Its stream looks like an impostor's until its agent has
// published that it streams, and while the primary still lists its previous connection. If it is an impostor, its confirmations
// must acknowledge nothing, so commits are blocked meanwhile. The key goes on naming the standby, with the position that was
// confirmed under its name.
func (s *Situation) blockSuspects() (step Step, due bool) {
	for _, m := range s.Members {
		if !Has(s.Key.Standbys, m.Name) || !s.mayBeImpersonated(m) {
			continue
		}
		step, due = Step{Why: "strict mode: commits wait until " + string(m.Name) + " says that the stream under its name is its own"}, true
		switch {
		case s.Settled && !(s.commitsBlocked() && s.settingProven()):
			step.Set = &events.SyncNames{Hold: true}
			return step, true
		case !s.Settled || DataOf(s.Key.Data, m.Name).LSN < min(s.ConfirmedAs(m), s.Since):
			step.Write, step.Standbys, step.Quorum = true, s.Key.Standbys, s.Key.Quorum
			return step, true
		}
	}
	return step, due
}

// dataReplaced reports that the key names the member for other data than it has now (S36). It has to leave the key, and join it again
// as a new standby does.
func (s *Situation) dataReplaced(m events.Member) bool {
	id := DataOf(s.Key.Data, m.Name).ID
	return id != "" && id != m.DataID
}

// streamsUnobserved reports whether a synchronous standby's server doesn't answer its own agent, which then can't say whether it
// streams. The primary sees that it does.
func (s *Situation) streamsUnobserved(m events.Member) bool {
	return m.State == "starting" && Has(s.Key.Standbys, m.Name) && !hasForeignStream(Streams(s.Standbys, m.Name))
}
