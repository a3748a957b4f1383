package metrics

import (
	"slices"

	"github.com/pgregent/regent/internal/health/slots"
)

// writeSlots writes the metrics about this member's replication slots, and about consumers that have missed changes.
func writeSlots(p *Page, o slots.Overview) {
	each := func(name, help string, value func(slots.Slot) *uint64) {
		known := slices.DeleteFunc(slices.Clone(o.Slots), func(s slots.Slot) bool { return value(s) == nil })
		if len(known) > 0 {
			p.Family(Gauge, name, help)
		}
		for _, slot := range known {
			p.Sample(name, Whole(*value(slot)), Label{"slot", slot.Name}, Label{"type", slot.Type})
		}
	}
	each("regent_slot_lag_bytes", "WAL that the consumer of a slot has not confirmed.", func(s slots.Slot) *uint64 { return s.Lag })
	each("regent_slot_retained_bytes", "WAL that a slot keeps on this member.", func(s slots.Slot) *uint64 { return s.Retained })
	var risked uint64
	for _, slot := range o.Slots {
		if slices.ContainsFunc(slot.Successors, slots.Successor.Loses) {
			risked++
		}
	}
	p.Add(Gauge, "regent_slot_risks", "Permanent slots that are missing on another member which may become the primary.",
		Whole(risked))
	p.Add(Gauge, "regent_slot_losses", "Permanent slots whose consumers have missed changes, until an operator acknowledges that.",
		Whole(uint64(len(o.Losses))))
}
