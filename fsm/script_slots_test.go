package fsm

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// permanent is the setting "slots": permanent=(NAME[:logical],…).
func (a args) permanent() (out []events.PermanentSlot) {
	for _, spec := range a.list("permanent") {
		s := scriptedSlot(spec, 0)
		out = append(out, events.PermanentSlot{Name: s.Name, Database: s.Database, Plugin: s.Plugin})
	}
	return out
}

// slots are the server's: slots=(…) in use, idle=(…), lost=(…).
func (a args) slots(lsn events.LSN) (out []events.SlotState) {
	for _, kind := range []string{"slots", "idle", "lost"} {
		for _, spec := range a.list(kind) {
			s := scriptedSlot(spec, lsn)
			s.Active, s.Lost = kind == "slots", kind == "lost"
			if s.Lost {
				s.RestartLSN = 0
			}
			out = append(out, s)
		}
	}
	slices.SortFunc(out, func(a, b events.SlotState) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// scriptedSlot is NAME[:logical][:POSITION][:stands][:synced][:failover][:xmin][:twophase][:renamed].
func scriptedSlot(spec string, lsn events.LSN) events.SlotState {
	f := strings.Split(spec, ":")
	s := events.SlotState{Name: f[0], Type: events.SlotPhysical, RestartLSN: lsn}
	for _, x := range f[1:] {
		switch x {
		case "logical":
			s.Type, s.Database, s.Plugin = events.SlotLogical, "shop", "pgoutput"
		case "stands": // where it was, while the WAL goes on
			s.RestartLSN = 100
		case "synced":
			s.Synced = true
		case "failover":
			s.Failover = true
		case "twophase":
			s.TwoPhase = true
		case "renamed":
			s.Database = "store"
		case "xmin":
			s.HoldsRows = true
		default:
			s.RestartLSN = events.LSN(args{"v": x}.num("v"))
		}
	}
	if s.Type == events.SlotLogical {
		s.Confirmed, s.RestartLSN = s.RestartLSN, s.RestartLSN/2
	}
	return s
}

// positions of the status key: positions=(NAME:POSITION,…), the leader's own unless they are stale; and losses=(NAME,…).
func (a args) positions(v *events.ClusterView) {
	for _, spec := range a.list("positions") {
		s := scriptedSlot(spec, 0)
		v.Status.Slots = append(v.Status.Slots, events.SlotAt{Name: s.Name, LSN: s.RestartLSN})
	}
	for _, name := range a.list("losses") {
		v.Status.SlotLosses = append(v.Status.SlotLosses, events.SlotLoss{Name: name})
	}
	if a.has("positions") && !a.has("stale") {
		v.Status.Version = v.Leader.Version + 1
	}
}
