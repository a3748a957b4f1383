package health

import (
	"fmt"
	"math"

	"github.com/pgregent/regent/fsm"
)

// Capacity is how many WAL senders and replication slots a server has in use, and may have.
type Capacity struct {
	Senders int `json:"senders,omitempty"`
	Slots   int `json:"slots,omitempty"`
	// MaxSenders is 0 if the limits are not known.
	MaxSenders int `json:"max_senders,omitempty"`
	MaxSlots   int `json:"max_slots,omitempty"`
}

func (c Capacity) freeSenders() int {
	if c.MaxSenders == 0 {
		return math.MaxInt
	}
	return c.MaxSenders - c.Senders
}

// sendersOfACopy is how many pg_basebackup needs: one for the files, and one for the WAL.
const sendersOfACopy = 2

// checkCapacity reports a server to which no further standby could connect.
func (a *assessor) checkCapacity(r Report) {
	const raise = "Or raise the limit: `regent edit-config -p %s=%d`, and then `regent restart %s --pending`."
	c := r.Capacity
	copies := len(a.members(func(other Report) bool { return other.Phase == fsm.Cloning && other.Trouble.Code == "" }))
	if free := c.freeSenders(); free < sendersOfACopy && copies == 0 { // a copy that works gives its senders back
		title := "No WAL sender is free on %s, so no standby can connect or be added."
		if free > 0 {
			title = "Only one WAL sender is free on %s, and the copy for a new standby needs two."
		}
		a.add(WALSendersExhausted, Warning, r.Member, fmt.Sprintf(title, r.Member),
			fmt.Sprintf("%d are in use, and max_wal_senders is %d", c.Senders, c.MaxSenders),
			"End the clients in pg_stat_replication that you don't need. "+fmt.Sprintf(raise, "max_wal_senders", c.MaxSenders+10, a.Scope))
	}
	if c.MaxSlots > 0 && c.Slots >= c.MaxSlots {
		a.add(SlotsExhausted, Warning, r.Member, fmt.Sprintf("No replication slot is free on %s, so no standby can be added.", r.Member),
			fmt.Sprintf("max_replication_slots is %d", c.MaxSlots),
			"Drop the slots that you don't need. "+fmt.Sprintf(raise, "max_replication_slots", c.MaxSlots+10, a.Scope))
	}
}
