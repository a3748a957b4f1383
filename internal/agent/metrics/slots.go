package metrics

import (
	"slices"

	"github.com/pgregent/regent/internal/health"
)

// writeSlots writes the metrics about this member's replication slots, and about consumers that have missed changes.
func writeSlots(p *Page, o health.SlotOverview, local []string) {
	each := func(name, help string, value func(health.Slot) *uint64) {
		known := slices.DeleteFunc(slices.Clone(o.Slots), func(s health.Slot) bool { return value(s) == nil })
		if len(known) > 0 {
			p.Family(Gauge, name, help)
		}
		for _, slot := range known {
			p.Sample(name, Whole(*value(slot)), Label{"slot", slot.Name}, Label{"type", slot.Type})
		}
	}
	each("regent_slot_lag_bytes", "WAL that the consumer of a slot has not confirmed.", func(s health.Slot) *uint64 { return s.Lag })
	each("regent_slot_retained_bytes", "WAL that a slot keeps on this member.", func(s health.Slot) *uint64 { return s.Retained })
	risked := uint64(len(local))
	for _, slot := range o.Slots {
		if slices.ContainsFunc(slot.Successors, health.SlotSuccessor.Loses) {
			risked++
		}
	}
	p.Add(Gauge, "regent_slot_risks", "Slots that are missing on another member which may become the primary.",
		Whole(risked))
	p.Add(Gauge, "regent_slot_losses", "Permanent slots whose consumers have missed changes, until an operator acknowledges that.",
		Whole(uint64(len(o.Losses))))
}
