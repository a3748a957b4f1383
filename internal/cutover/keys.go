package cutover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
)

// generationKeys returns the keys whose content is valid for only one generation of the data.
func generationKeys() []string {
	return []string{dcs.KeyHistory, dcs.KeyStatus, dcs.KeyOptime, dcs.KeySync, dcs.KeyFailsafe, dcs.KeyFailover}
}

// openingKeys returns the writes that set the generationKeys for the cluster's start.
func openingKeys(c *cutover.Change, slots []events.PermanentSlot) []dcs.Write {
	var writes []dcs.Write
	for _, key := range generationKeys() {
		old, was := c.Saved[key]
		w := dcs.Write{Key: key, Delete: true}
		switch {
		case key == dcs.KeyStatus:
			if status := openingStatus(c, []byte(old), slots); status != nil {
				w = dcs.Put(key, status)
			}
		case !was:
		case c.Races(), c.Back && key == dcs.KeyHistory:
			w = dcs.Put(key, []byte(old))
		case key == dcs.KeySync: // no standby will have the next acknowledged commits (S30)
			w = dcs.Put(key, dcs.EncodeSync(c.Primary, 0, nil))
		}
		writes = append(writes, w)
	}
	return writes
}

// openingStatus returns the status key for the cluster's start, or nil if none is needed. It keeps the recorded losses
// of logical slots, and adds those that the change causes.
func openingStatus(c *cutover.Change, old []byte, slots []events.PermanentSlot) []byte {
	was := dcs.Decode(dcs.View{KVs: []dcs.KV{{Key: dcs.KeyStatus, Value: old}}}).Status
	next := dcs.StatusData{SlotLosses: was.SlotLosses}
	for _, slot := range slots {
		known := slices.ContainsFunc(was.SlotLosses, func(l events.SlotLoss) bool { return l.Name == slot.Name })
		if loss, lost := c.SlotLoss(slot.Name, time.Now()); lost && slot.Logical() && !known {
			next.SlotLosses = append(next.SlotLosses, loss)
		}
	}
	if c.Back && len(old) > 0 {
		next.Optime = was.Optime
		if c.Races() {
			next.Final = was.Final // without a leader race, the key must not have a final LSN (S27)
		}
		return dcs.EncodeStatus(old, next)
	}
	if c.Reuse && !c.Back { // the standbys need all WAL since the start, even before they have a member key
		for _, name := range c.Members {
			next.RetainSlots = append(next.RetainSlots, events.SlotName(name))
		}
	}
	if len(next.SlotLosses)+len(next.RetainSlots) == 0 {
		return nil
	}
	return dcs.EncodeStatus(nil, next)
}
