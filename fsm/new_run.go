package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// A backup tool may copy a cluster's volumes into another Kubernetes namespace while the original runs. Names, passwords and the
// system identifier are equal, so only the address tells the two apart. The copy therefore uses none that it was copied with (S63).

// nowhere is the URL of a member that is remembered without an address. No request to it is sent, so a race waits for
// that member as for any that doesn't answer (S26). An empty URL would mean that it has no REST API, and doesn't count.
const nowhere = "unknown:"

// enterNamespace takes the namespace of a new run. An empty namespace is unknown, and changes nothing.
func (s *State) enterNamespace(namespace string) {
	m := &s.Memory
	if namespace == "" {
		return
	}
	if m.Namespace != "" && m.Namespace != namespace {
		m.Members, m.Departed = withoutAddresses(m.Members), withoutAddresses(m.Departed)
		m.Deposed, m.Version = nil, 0 // the copy's leaders replace none of the original's
		m.Copied, s.Pause.Left = true, nil
	}
	m.Namespace = namespace
}

// enterPath handles a run under another scope or namespace than the data last had. If patroni.dynamic.json was deleted too, an
// operator has made a new cluster of a copy, and the data's former primary is no reason to wait (S71).
func (s *State) enterPath(old *State, found *events.ConfigCache) {
	moved := old.Path != "" && s.Path != "" && old.Path != s.Path
	if moved {
		s.Memory.Deposed, s.Memory.Version = nil, 0 // the copy's leaders replace none of the original's
	}
	fileDeleted := found != nil && found.File.Sum == ""
	if fileDeleted && (moved || found.OtherScope) {
		s.Memory.Copied, s.Pause.Left, s.Pause.Origin = true, nil, originOwn
	}
}

func withoutAddresses(members []events.Member) []events.Member {
	out := slices.Clone(members)
	for i := range out {
		out[i].APIURL, out[i].ConnURL, out[i].ProxyURL = nowhere, "", ""
	}
	return out
}

// absorbStart begins a run of the agent. It keeps from the previous run only what prevents retry loops (S21). The lease
// deadline and all running actions are void (S10, S20), and everything is observed again.
func absorbStart(s *State, ev events.AgentStarted) {
	old := *s
	if old.Scope != "" && old.Scope != ev.Scope { // it joins another cluster: keep only facts about its data
		old = State{Seq: old.Seq, Now: old.Now, Wall: old.Wall, Defects: old.Defects, Postgres: Postgres{Wrote: old.Postgres.Wrote}}
	}
	*s = State{
		Schema: StateSchema, Seq: old.Seq, Now: old.Now, Wall: old.Wall, Boot: ev.Boot,
		Self: ev.Node, Scope: ev.Scope, Path: ev.Path, Version: ev.Version, Settings: ev.Settings,
		Phase: Init, Since: old.Now, NextTick: old.Now,
		Rejoin: old.Rejoin, Revive: old.Revive, Defects: old.Defects,
		Schedule: old.Schedule, Unfit: old.Unfit, Run: ev.Run, Arrived: ev.Arrived,
		Memory: old.Memory.begun(ev.Boot == old.Boot, ev.Arrived == old.Arrived),
		Keeper: Keeper{Base: ev.KeeperBase},
	}
	s.Postgres.Wrote = old.Postgres.Wrote // stays set until the histories have been compared
	s.Memory.Epoch = cmp.Or(s.Memory.Epoch, ev.Arrived)
	if old.Move.Epoch != ev.Arrived {
		s.Move.Epoch = old.Move.Epoch
	}
	s.carryPause(&old)
	s.enterNamespace(ev.Namespace)
	s.enterPath(&old, ev.Cache)
	s.Takeover.Sent = old.Takeover.Sent
	if old.mayHaveVoted() {
		s.Vote.Assume(old.Vote.Sync)
	}
	s.StandbyData = ev.Settings.StandbyData
	s.carryFailsafe(&old)
	s.Store.ResumedAt = s.Now // maintenance mode may have ended just now (S11)
	if ev.Settings.Pause {
		s.Pause.Since = s.Now
	}
	if ev.Boot != old.Boot {
		s.Unfit.barUntil(0)
	}
	s.Slots, s.Stuck = slices.Clone(old.Slots), slots.Restarted(old.Stuck, s.Now)
	for i := range s.Slots {
		s.Slots[i].At = s.Now // nothing was observed meanwhile, and instants of another boot are void (S9)
	}
	s.Rejoin.agentRestarted()
	s.Revive.agentRestarted()
	s.Lease.Former = old.Lease.All()
	if old.Move.Lease != "" {
		s.Lease.Former = append(s.Lease.Former, old.Move.Lease)
	}
	if ev.Boot != old.Boot {
		s.Lease.Former = nil // a clone of this host would remember the same leases
		// Instants of another boot mean nothing (S9).
		s.Rejoin.holdUntil(0)
		s.Revive.reset()
	}
}
