package fsm

import "slices"

// This file writes the keys that only the leader maintains.

// keepLeaderKeys maintains the keys that the primary writes, and requests a checkpoint that a rewind waits for.
func (e *effects) keepLeaderKeys() {
	v, p := e.view(), e.pg()
	if e.knowsMoreThanStore() {
		return // keepMemory comes first
	}
	if !v.Initialize.SystemID.Valid() && p.Data.SystemID.Valid() {
		e.once(WriteInitialize{SystemID: p.Data.SystemID, Version: v.Initialize.Version})
	}
	if remembered := e.Recall(v); remembered != nil {
		e.once(WriteConfig{JSON: string(remembered), Version: v.Config.Version})
	} else if v.Config.Version == 0 && e.Settings.BootstrapConfig != "" {
		e.once(WriteConfig{JSON: e.Settings.BootstrapConfig})
	}
	e.keepStatus()
	if p.Timeline > 1 && v.History.Timeline() != p.Timeline {
		e.once(WriteHistory{Timeline: p.Timeline, Version: v.History.Version})
	}
	if e.firstCheckpointDue() {
		e.once(Checkpoint{})
	}
	// The request that made this member the leader has been answered. Keep clearing it until it is gone.
	if f := v.Failover; f.Pending() && f.Version == e.Store.Answered {
		e.once(ClearFailover{Version: f.Version})
	}
}

// keepStatus publishes the leader's position and those of its slots, once per loop_wait.
func (e *effects) keepStatus() {
	v, at := e.view(), e.position()
	due := !e.Publish.Status && e.Now >= e.Publish.Again && !e.InFlight(WriteStatus{})
	if !due || e.Lease.ID == "" || at == 0 {
		return
	}
	local := e.slotSituation()
	positions, data := local.Positions(), e.currentSyncData()
	slotsChanged := local.Outdated(positions) || len(e.Permanent.Unrecorded) > 0
	advanced := at != v.Status.Optime || !slices.Equal(data, v.Status.SyncData)
	if slotsChanged || advanced || e.Settings.Site != v.Status.CurrentSite {
		e.Publish.wroteStatus()
		write := WriteStatus{
			Optime: at, Lease: e.Lease.ID, Slots: positions, RetainSlots: local.Retained(), SyncData: data, SlotLosses: e.SlotLosses(),
			Site: e.Settings.Site,
		}
		if len(v.Status.SlotLosses) > 0 {
			write.Version = v.Status.Version
		}
		e.order(write)
	}
}
