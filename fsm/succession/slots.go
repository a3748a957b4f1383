package succession

import (
	"strings"

	"github.com/pgregent/regent/events"
)

// OtherTwoPhase is why a copy is of no use that differs from its original in that property.
const OtherTwoPhase = "its copy is from before two_phase was changed"

// Lacks says why the consumer of one of the primary's slots could not go on at a member; empty: it could. Of a member that
// publishes nothing about the slot, that is not known.
func Lacks(m events.Member, original events.SlotReport) (why string, known bool) {
	r, known := m.Slot(original.Name)
	if known && r.Lacks == "" && r.TwoPhase != original.TwoPhase {
		return OtherTwoPhase, true
	}
	return r.Lacks, known
}

// hasConsumer is false for a physical slot that nobody has read. A new standby never gets that slot's WAL, so it must not count.
func hasConsumer(r events.SlotReport) bool { return r.Logical || r.Read }

// LostSlots names the permanent slots of the primary that a member is known to lack, with the reasons; empty: none.
func LostSlots(primary []events.SlotReport, m events.Member) string {
	var lost []string
	for _, original := range primary {
		if why, _ := Lacks(m, original); hasConsumer(original) && original.Lacks == "" && why != "" {
			lost = append(lost, original.Name+" ("+why+")")
		}
	}
	return strings.Join(lost, ", ")
}

// MissingSlots counts the permanent slots that a member says it lacks. It ranks candidates, also when no primary is left to compare with.
func MissingSlots(m events.Member) (n int) {
	for _, r := range m.Slots {
		if hasConsumer(r) && r.Lacks != "" {
			n++
		}
	}
	return n
}

// StaysBehind says why a switchover is refused while the primary has logical slots that are not permanent.
func StaysBehind(slots []string) string {
	return "the logical slot " + strings.Join(slots, ", ") + " is not permanent, so its consumer would miss changes; " +
		"add it to `slots` or `ignore_slots`, or run `regent switchover --drop-slots`"
}
