package events

// Status is the "status" key.
type Status struct {
	Version     Revision `json:"version,omitempty"`
	Optime      LSN      `json:"optime,omitempty"` // the holder's last known position
	RetainSlots []string `json:"retain_slots,omitempty"`
	// Final is where the last leader's WAL ended; nil: it did not stop in order, or somebody leads.
	Final *FinalPosition `json:"final,omitempty"`
}

// FinalPosition is what a leader leaves behind that was stopped in order while nobody had everything.
type FinalPosition struct {
	// LSN is from where on there are only checkpoints and the like, with which nobody's row is lost, End where the last one ends.
	LSN      LSN      `json:"lsn"`
	End      LSN      `json:"end"`
	Timeline Timeline `json:"timeline"`
	// Holders are the members that have everything.
	Holders []NodeName `json:"holders,omitempty"`
}
