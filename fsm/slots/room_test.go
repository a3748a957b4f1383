package slots

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

func free(bytes events.LSN) change {
	return func(s *Situation) { s.Postgres.WALFree = uint64(bytes) }
}

func standsAt(name string, at events.LSN) change {
	return slot(name, func(have *events.SlotState) { have.RestartLSN = at })
}

// crowded makes the slot of c retain 7 MB before the last checkpoint, while 6 MB are free.
func crowded(s *Situation) {
	s.Settings.LimitMemberSlots, s.Settings.Archive, s.Postgres.Data.RedoLSN = true, true, 8*mb
	for i := range s.Postgres.Slots {
		s.Postgres.Slots[i].RestartLSN = 9 * mb
	}
	for _, change := range []change{idle("c"), standsAt("c", mb), free(6 * mb)} {
		change(s)
	}
}

func TestAMembersSlotIsGivenUpBeforeTheDiskIsFull(t *testing.T) {
	cloning := func(s *Situation) { s.View.Members[2].State = "creating replica" }
	permanent := func(s *Situation) { s.Settings.Slots = []events.PermanentSlot{{Name: "c"}} }
	all := cases{
		"no room":                          {nil, "drop:c"},
		"just enough room":                 {[]change{free(7 * mb)}, ""},
		"the setting is off":               {[]change{func(s *Situation) { s.Settings.LimitMemberSlots = false }}, ""},
		"the free space is unknown":        {[]change{free(0)}, ""},
		"the checkpoint is unknown":        {[]change{func(s *Situation) { s.Postgres.Data.RedoLSN = 0 }}, ""},
		"the permanent slots are unknown":  {[]change{func(s *Situation) { s.Shared = false }}, ""},
		"maintenance mode":                 {[]change{paused}, ""},
		"ignore_slots":                     {[]change{func(s *Situation) { s.Settings.IgnoreSlots = []events.SlotMatch{{Name: "c"}} }}, ""},
		"it streams":                       {[]change{slot("c", func(have *events.SlotState) { have.Active = true })}, ""},
		"it is being cloned":               {[]change{cloning}, "drop:c"},
		"it is being cloned, with room":    {[]change{cloning, free(7 * mb)}, ""},
		"a second one is gone":             {[]change{idle("d"), seen("d", 0)}, "drop:c drop:d"},
		"a consumer needs the same WAL":    {[]change{idle("other")}, ""},
		"a consumer needs some of it":      {[]change{standsAt("other", 5*mb)}, ""},
		"the rest still exceeds the room":  {[]change{standsAt("other", 5*mb), free(3 * mb)}, "drop:c"},
		"a new slot on a full disk":        {[]change{standsAt("c", 8*mb), free(1)}, ""},
		"less than a segment to gain":      {[]change{standsAt("c", 8*mb), free(1), func(s *Situation) { s.Postgres.Data.RedoLSN += 99 }}, ""},
		"a permanent slot has its name":    {[]change{permanent, told("c", mb)}, ""},
		"it is re-created once it is gone": {[]change{seen("c", 0), without("c")}, "create:c"},
	}
	all.check(t, leader, crowded)
	all.check(t, standby, crowded)

	s := leader()
	crowded(s)
	if keep := s.Plan().Keep; !slices.Equal(keep.Crowding, []string{"c"}) || slices.Contains(keep.Want, "c") {
		t.Errorf("the work is %+v", keep)
	}
}

func TestWithoutAnArchiveThePrimaryKeepsASlotUntilTheDiskIsAboutToFill(t *testing.T) {
	written := func(bytes events.LSN) change {
		return func(s *Situation) { s.Position = s.Postgres.Data.RedoLSN + bytes }
	}
	all := cases{
		"half of the room is used":             {nil, ""},
		"almost nine tenths are":               {[]change{free(7*mb/9 + 1)}, ""},
		"more than that":                       {[]change{free(7 * mb / 9)}, "drop:c"},
		"another checkpoint cycle fits":        {[]change{written(6 * mb)}, ""},
		"it does not":                          {[]change{written(6*mb + 1)}, "drop:c"},
		"the slot retains less than that room": {[]change{written(8 * mb), free(7 * mb)}, ""},
	}
	noArchive := func(s *Situation) { s.Settings.Archive = false }
	all.check(t, leader, crowded, noArchive, written(0))
	cases{
		"on a standby, half of the room is enough": {nil, "drop:c"},
		"less is used": {[]change{free(7 * mb)}, ""},
	}.check(t, standby, crowded, noArchive, written(0))
	inRecovery := func(s *Situation) { s.PrimaryUp, s.Postgres.InRecovery, s.Postgres.Replayed = false, true, 9*mb }
	cases{"so it is on a standby cluster's leader": {nil, "drop:c"}}.check(t, leader, inRecovery, crowded, noArchive, written(0))
}

func TestAStandbyKeepsTheWALForAMissingCopyEvenWithoutRoom(t *testing.T) {
	cases{
		"the consumer lags":     {[]change{told("cdc", 2*mb)}, "fetch:cdc"},
		"the consumer keeps up": {[]change{told("cdc", 9*mb)}, "drop:c fetch:cdc"},
	}.check(t, standby, crowded, wantsCDC)
}

func TestOnlyAnIdleMembersPhysicalSlotIsCrowding(t *testing.T) {
	for name, c := range map[string]struct {
		change change
		want   bool
	}{
		"as it is":                      {func(*Situation) {}, true},
		"it was a permanent slot":       {func(s *Situation) { s.Seen[0].Permanent = true }, false},
		"it has become a permanent one": {func(s *Situation) { s.Settings.Slots = []events.PermanentSlot{{Name: "c"}} }, false},
		"it is ignored":                 {func(s *Situation) { s.Settings.IgnoreSlots = []events.SlotMatch{{Name: "c"}} }, false},
		"it is logical":                 {slot("c", func(have *events.SlotState) { have.Type = events.SlotLogical }), false},
		"it is in use":                  {slot("c", func(have *events.SlotState) { have.Active = true }), false},
		"another slot is lost":          {lost("other"), true},
		"another retains no WAL":        {standsAt("other", 0), true},
	} {
		s := leader()
		crowded(s)
		seen("c", 0)(s)
		c.change(s)
		if slices.Contains(s.crowdingSlots(), "c") != c.want {
			t.Errorf("%s: crowding are %v", name, s.crowdingSlots())
		}
	}
}

func TestASlotThatMayNotBeDroppedIsNotReportedAsGivenUp(t *testing.T) {
	s := leader()
	crowded(s)
	paused(s)
	if len(s.Plan().Keep.Crowding) > 0 {
		t.Errorf("the work is %+v", s.Plan().Keep)
	}
}
