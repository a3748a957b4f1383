package events

// Status is the "status" key.
type Status struct {
	Version     Revision `json:"version,omitempty"`
	Optime      LSN      `json:"optime,omitempty"` // the holder's last known position
	RetainSlots []string `json:"retain_slots,omitempty"`
	// Final is where the last leader's WAL ended; nil: it did not stop in order, or somebody leads.
	Final *FinalPosition `json:"final,omitempty"`
	// Slots are the positions of the writer's slots, sorted by name. They outlast its leadership.
	Slots []SlotAt `json:"slots,omitempty"`
	// SyncData has newer positions for the sync key's Data.
	SyncData []SyncData `json:"sync_data,omitempty"`
	// SlotLosses stay until an operator acknowledges them.
	SlotLosses []SlotLoss `json:"slot_losses,omitempty"`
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

// FinalPosition is what a leader leaves behind that was stopped in order while nobody had everything.
type FinalPosition struct {
	// LSN is from where on there are only checkpoints and the like, with which nobody's row is lost, End where the last one ends.
	LSN      LSN      `json:"lsn"`
	End      LSN      `json:"end"`
	Timeline Timeline `json:"timeline"`
	// Holders are the members that have everything.
	Holders []NodeName `json:"holders,omitempty"`
	// Planned: it was a switchover or a clean stop of the agent, which may lose nothing however long the wait (S34).
	Planned bool `json:"planned,omitempty"`
	// Open: the WAL may go on behind End, so only the Holders are known to have everything.
	Open bool `json:"open,omitempty"`
}
