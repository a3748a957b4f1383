package health

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/succession"
)

// SlotOverview is the answer to GET /slots.
//
// It says who reads each slot, how far behind that reader is, and which members would keep the slot after a failover. The
// metrics and `regent slots` show it too.
type SlotOverview struct {
	Member events.NodeName `json:"member"`
	Slots  []Slot          `json:"slots"`
	// Losses are those that no operator has acknowledged.
	Losses []events.SlotLoss `json:"losses"`
}

// The states of a Slot.
const (
	SlotActive   = "active"
	SlotInactive = "inactive"
	SlotInvalid  = "invalid"
	SlotMissing  = "missing" // it is in "slots", and this member doesn't have it
)

// Slot is one replication slot.
type Slot struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Database string `json:"database,omitempty"`
	Plugin   string `json:"plugin,omitempty"`
	State    string `json:"state"`
	Consumer string `json:"consumer,omitempty"`
	// Lag is the WAL that its consumer has not confirmed, Retained the WAL that it keeps, in bytes; nil: it has no position.
	Lag      *uint64 `json:"lag"`
	Retained *uint64 `json:"retained"`
	// Permanent is set if the slot is in the setting "slots". Only such a slot has Successors.
	Permanent  bool            `json:"permanent"`
	Successors []SlotSuccessor `json:"successors,omitempty"`
}

// SlotSuccessor is another member that may become the primary.
type SlotSuccessor struct {
	Member events.NodeName `json:"member"`
	// Keeps says whether the slot would survive a failover to the member, and is nil if the member doesn't report that.
	// Why is the reason if it would not.
	Keeps *bool  `json:"keeps"`
	Why   string `json:"why,omitempty"`
}

// Loses reports whether the slot is known not to survive a failover to the member.
func (s SlotSuccessor) Loses() bool { return s.Keeps != nil && !*s.Keeps }

// SlotsOf describes the slots as the agent last saw them. While PostgreSQL doesn't answer there are none.
func SlotsOf(s *fsm.State) SlotOverview {
	o := SlotOverview{Member: s.Self, Slots: []Slot{}, Losses: append([]events.SlotLoss{}, s.SlotLosses()...)}
	pg := s.Postgres.State
	if !pg.Ready {
		return o
	}
	for _, have := range pg.Slots {
		o.Slots = append(o.Slots, describeSlot(have, max(pg.Position, pg.Replayed)))
	}
	for _, r := range s.SlotReports() {
		i := slices.IndexFunc(o.Slots, func(have Slot) bool { return have.Name == r.Name })
		if i < 0 {
			i, o.Slots = len(o.Slots), append(o.Slots, Slot{Name: r.Name, Type: events.SlotPhysical, State: SlotMissing})
			if r.Logical {
				o.Slots[i].Type = events.SlotLogical
			}
		}
		o.Slots[i].Permanent, o.Slots[i].Successors = true, successors(s, r)
	}
	slices.SortFunc(o.Slots, func(a, b Slot) int { return strings.Compare(a.Name, b.Name) })
	return o
}

func describeSlot(have events.SlotState, end events.LSN) Slot {
	behind := func(at events.LSN) *uint64 {
		if at == 0 || have.Lost {
			return nil
		}
		return new(uint64(end - min(at, end)))
	}
	slot := Slot{
		Name: have.Name, Type: have.Type, Database: have.Database, Plugin: have.Plugin, State: SlotInactive, Consumer: have.Consumer,
		Lag: behind(have.Position()), Retained: behind(have.RestartLSN),
	}
	switch {
	case have.Lost:
		slot.State = SlotInvalid
	case have.Active:
		slot.State = SlotActive
	}
	return slot
}

func successors(s *fsm.State, own events.SlotReport) (out []SlotSuccessor) {
	v := s.Store.View
	for _, m := range v.Members {
		if m.Name == s.Self || m.Name == v.Leader.Name || m.Tags.NoFailover {
			continue
		}
		next := SlotSuccessor{Member: m.Name}
		if why, known := succession.Lacks(m, own); known {
			next.Keeps, next.Why = new(why == ""), why
		}
		out = append(out, next)
	}
	return out
}
