package events

// Status is the "status" key.
type Status struct {
	Version     Revision `json:"version,omitempty"`
	Optime      LSN      `json:"optime,omitempty"` // the leader's last known position
	RetainSlots []string `json:"retain_slots,omitempty"`
	// Final is the last leader's final LSN. It is nil if that leader did not publish one, or if there is a leader.
	Final *FinalPosition `json:"final,omitempty"`
	// Slots are the positions of the writer's slots, sorted by name. They outlast its leadership.
	Slots []SlotAt `json:"slots,omitempty"`
	// SyncData has newer positions for the sync key's Data.
	SyncData []SyncData `json:"sync_data,omitempty"`
	// SlotLosses stay until an operator acknowledges them.
	SlotLosses []SlotLoss `json:"slot_losses,omitempty"`
	// CurrentSite is the site of the leader, or of the last one.
	CurrentSite Site `json:"current_site,omitempty"`
}

// SlotAt is a slot's position: confirmed_flush_lsn of a logical one, restart_lsn of a physical one.
type SlotAt struct {
	Name string `json:"name"`
	LSN  LSN    `json:"lsn"`
}

// Slot is the position of a slot; 0: none is told.
func (s Status) Slot(name string) LSN {
	for _, at := range s.Slots {
		if at.Name == name {
			return at.LSN
		}
	}
	return 0
}

// FinalPosition is what a leader publishes if it stops and no candidate has received all its WAL.
type FinalPosition struct {
	// LSN is the position after which the WAL has only checkpoints and the like, and no client's data. End is the end of
	// the WAL.
	LSN      LSN      `json:"lsn"`
	End      LSN      `json:"end"`
	Timeline Timeline `json:"timeline"`
	// Vouched is set if the leader had the data that the sync key names it for, and so all acknowledged commits.
	Vouched bool `json:"vouched,omitempty"`
	// ShutdownAt is the time of the shutdown checkpoint in Unix seconds, or 0 if it isn't known.
	ShutdownAt int64 `json:"shutdown_at,omitempty"`
	// Holders are the members that have all that WAL.
	Holders []NodeName `json:"holders,omitempty"`
	// Planned is set after a switchover or a clean shutdown of the agent. Nothing may be lost then, however long the wait
	// (S34).
	Planned bool `json:"planned,omitempty"`
	// Open is set if the WAL may continue beyond End, so that only the Holders are known to have all of it.
	Open bool `json:"open,omitempty"`
}
