package slots

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	now = events.Instant(time.Hour)
	mb  = events.LSN(1 << 20)
	ttl = 30 * time.Minute
)

type change = func(*Situation)

// leader is the primary a at 9 MB, from which b and c stream.
func leader() *Situation {
	s := &Situation{
		Self: "a", Now: now, Shared: true, Holds: true, PrimaryUp: true, Position: 9 * mb,
		Settings: &events.Settings{UseSlots: true, MemberSlotsTTL: ttl},
		View:     &events.ClusterView{Leader: events.Leader{Name: "a", Version: 1}, Status: events.Status{Version: 2}},
		Postgres: &events.PostgresState{Ready: true, Timeline: 1},
	}
	for _, n := range []events.NodeName{"a", "b", "c"} {
		m := events.Member{Name: n, State: "running", Timeline: 1, ConnURL: "postgres://" + string(n) + ":5432/postgres"}
		s.View.Members = append(s.View.Members, m)
	}
	s.View.Members[0].Role = "primary"
	s.Postgres.Slots = []events.SlotState{physical("b", true), physical("c", true)}
	return s
}

// standby is b in the same cluster. It keeps WAL for a and c.
func standby() *Situation {
	s := leader()
	s.Self, s.Holds, s.PrimaryUp, s.OtherLeads = "b", false, false, true
	s.Postgres.InRecovery, s.Postgres.Streaming, s.Postgres.Replayed = true, true, 9*mb
	s.Postgres.Slots = []events.SlotState{physical("a", false), physical("c", false)}
	return s
}

func physical(name string, active bool) events.SlotState {
	return events.SlotState{Name: name, Type: events.SlotPhysical, Active: active, RestartLSN: mb}
}

// slot changes a slot of the server, which is created if need be. The one named cdc is logical.
func slot(name string, edit func(*events.SlotState)) change {
	return func(s *Situation) {
		if s.Slot(name) == nil {
			have := physical(name, false)
			if name == "cdc" {
				have.Type, have.Database, have.Plugin, have.Confirmed = events.SlotLogical, "shop", "pgoutput", mb
			}
			s.Postgres.Slots = append(s.Postgres.Slots, have)
		}
		edit(s.Slot(name))
	}
}

func idle(name string) change {
	return slot(name, func(have *events.SlotState) { have.Active = false })
}
func lost(name string) change {
	return slot(name, func(have *events.SlotState) { have.Active, have.Lost = false, true })
}

func without(name string) change {
	return func(s *Situation) {
		s.Postgres.Slots = slices.DeleteFunc(s.Postgres.Slots, func(have events.SlotState) bool { return have.Name == name })
	}
}

func seen(name string, ago time.Duration) change {
	return func(s *Situation) { s.Seen = append(s.Seen, Seen{Name: name, At: now.Add(-ago)}) }
}

func wasPermanent(name string) change {
	return func(s *Situation) { s.Seen = append(s.Seen, Seen{Name: name, At: now, Permanent: true}) }
}

// told puts a slot's position into the status key.
func told(name string, at events.LSN) change {
	return func(s *Situation) {
		s.View.Status.Slots = append(s.View.Status.Slots, events.SlotAt{Name: name, LSN: at})
	}
}

func wantsCDC(s *Situation) {
	s.Settings.Slots = append(s.Settings.Slots, events.PermanentSlot{Name: "cdc", Database: "shop", Plugin: "pgoutput"})
}

func wantsBackup(s *Situation) {
	s.Settings.Slots = append(s.Settings.Slots, events.PermanentSlot{Name: "backup"})
}
func paused(s *Situation) { s.Settings.Pause = true }

// summary has a word for each thing that the plan does or says.
func summary(s *Situation, p Plan) string {
	var out []string
	add := func(verb string, names ...string) {
		for _, name := range names {
			out = append(out, verb+":"+name)
		}
	}
	if p.Missing {
		add("create", slices.DeleteFunc(slices.Clone(p.Keep.Want), func(name string) bool { return s.Slot(name) != nil })...)
	}
	add("drop", p.Keep.Drop...)
	add("discard", p.Keep.Discard...)
	add("remove", p.Keep.Remove...)
	add("stuck", p.Keep.Stuck...)
	for _, at := range slices.Concat(p.Advance[""], p.Advance["shop"]) {
		add("advance", fmt.Sprintf("%s@%d", at.Name, at.LSN/mb))
	}
	for i, list := range [][]events.PermanentSlot{p.Logical.Create, p.Logical.Enlist, p.Logical.Fetch} {
		for _, one := range list {
			add([]string{"create", "enlist", "fetch"}[i], one.Name)
		}
	}
	add("check", strings.Fields(p.Logical.Check)...)
	for _, n := range p.Notes {
		add(string(n.Kind), n.Slot)
	}
	return strings.Join(out, " ")
}

type cases map[string]struct {
	changes []change
	want    string
}

// check also fails if planning changes what it was given: the state machine's old state shares that.
func (all cases) check(t *testing.T, base func() *Situation, common ...change) {
	t.Helper()
	for name, c := range all {
		s, untouched := base(), base()
		for _, change := range slices.Concat(common, c.changes) {
			change(s)
			change(untouched)
		}
		if got := summary(s, s.Plan()); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
		if !reflect.DeepEqual(s, untouched) {
			t.Errorf("%s: the situation was changed", name)
		}
	}
}

func TestTheSlotsOfMembersOnTheLeader(t *testing.T) {
	left := []change{idle("d"), seen("d", ttl+1)}
	cases{
		"all stream":                    {nil, ""},
		"one has no slot":               {[]change{without("c")}, "create:c"},
		"somebody else's slot":          {[]change{idle("other")}, ""},
		"a member has left":             {[]change{idle("d"), seen("d", ttl)}, ""},
		"member_slots_ttl is over":      {left, "drop:d"},
		"the same in maintenance mode":  {append(left, paused), ""},
		"the same with ignore_slots":    {append(left, func(s *Situation) { s.Settings.IgnoreSlots = []events.SlotMatch{{Name: "d"}} }), ""},
		"a member was removed":          {[]change{idle("d"), seen("d", 0), func(s *Situation) { s.Seen[0].Removed = true }}, "drop:d"},
		"a member does not stream":      {[]change{idle("c"), seen("c", ttl+1)}, ""},
		"only its agent is gone":        {[]change{active("d"), seen("d", ttl+1)}, ""},
		"PostgreSQL has invalidated it": {[]change{lost("c")}, "drop:c lost:c"},
		"use_slots is off": {
			[]change{idle("c"), seen("b", 0), seen("c", 0), func(s *Situation) { s.Settings.UseSlots = false }}, "drop:c",
		},
		"a member is tagged nostream": {[]change{idle("c"), func(s *Situation) { s.View.Members[2].Tags.NoStream = true }}, "drop:c"},
		"a member streams from another": {[]change{idle("c"), func(s *Situation) {
			s.View.Members[2].Tags.ReplicateFrom, s.View.Members[2].XLogLocation, s.View.Members[1].Role = "b", 5*mb, "replica"
		}}, "advance:c@5"},
		"a delayed replica doesn't stream yet": {[]change{idle("c"), func(s *Situation) {
			s.View.Members[2].AwaitsDelay, s.View.Members[2].ReplayLSN = true, 4*mb
		}}, "advance:c@4"},
	}.check(t, leader)
}

func TestTheSlotsOfMembersOnAStandby(t *testing.T) {
	cases{
		"nothing has moved":                 {nil, ""},
		"a member has stood still for long": {[]change{seen("c", ttl+1)}, ""},
		"a member has been absent for long": {[]change{idle("d"), seen("d", ttl+1), retained("d")}, "drop:d"},
		"the leader tells a position":       {[]change{told("c", 5*mb)}, "advance:c@5"},
		"it is within the same segment":     {[]change{told("c", 2*mb-1)}, ""},
		"it is beyond what is replayed":     {[]change{told("c", 20*mb)}, "advance:c@9"},
		"a former leader told it":           {[]change{told("c", 5*mb), func(s *Situation) { s.View.Leader.Version = 3 }}, ""},
		"a missing copy needs the WAL":      {[]change{told("c", 5*mb), wantsCDC, told("cdc", 3*mb)}, "advance:c@3 fetch:cdc"},
		"the slot holds back vacuum":        {[]change{slot("c", func(have *events.SlotState) { have.HoldsRows = true })}, "drop:c"},
		"the leader retains another":        {[]change{func(s *Situation) { s.View.Status.RetainSlots = []string{"b", "d"} }}, "create:d"},
		"it is tagged nofailover":           {[]change{func(s *Situation) { s.Settings.Tags.NoFailover = true }}, "drop:a drop:c"},
		"idle slots would time out":         {[]change{func(s *Situation) { s.Postgres.SlotTimeout = time.Minute }}, "advance:a@1 advance:c@1"},
	}.check(t, standby)
}

func TestPermanentSlotsOnTheLeader(t *testing.T) {
	cases{
		"they are new":                  {[]change{wantsBackup, wantsCDC}, "create:backup create:cdc"},
		"they exist":                    {[]change{wantsBackup, wantsCDC, idle("backup"), idle("cdc")}, ""},
		"only bootstrap.dcs names them": {[]change{wantsBackup, wantsCDC, unshared}, ""},
		"they are no longer wanted": {
			[]change{idle("backup"), idle("cdc"), wasPermanent("backup"), wasPermanent("cdc")}, "drop:backup remove:cdc",
		},
		"only bootstrap.dcs lacks them":  {[]change{idle("backup"), idle("cdc"), wasPermanent("backup"), wasPermanent("cdc"), unshared}, ""},
		"the cluster had one":            {[]change{wantsCDC, told("cdc", mb)}, "create:cdc anew:cdc"},
		"PostgreSQL has invalidated one": {[]change{wantsCDC, lost("cdc")}, "remove:cdc anew:cdc"},
		"one has another plugin": {
			[]change{wantsCDC, slot("cdc", func(have *events.SlotState) { have.Plugin = "other" })}, "remove:cdc anew:cdc",
		},
		"its database was renamed": {
			[]change{wantsCDC, slot("cdc", func(have *events.SlotState) { have.Database = "new" })}, "failed:cdc",
		},
		"its consumer is to be held back": {[]change{wantsCDC, idle("cdc"), func(s *Situation) { s.HoldsConsumers = true }}, "enlist:cdc"},
		"a member has its name":           {[]change{wantsCDC, func(s *Situation) { s.Settings.Slots[0].Name = "c" }}, "failed:c"},
	}.check(t, leader)
}

func TestCopiesOfLogicalSlots(t *testing.T) {
	protected := func(from events.LSN) change {
		return func(s *Situation) { s.Copies = []Copy{{Name: "cdc", Since: now, From: from}} }
	}
	cases{
		"the leader has no such slot": {nil, ""},
		"there is no copy":            {[]change{told("cdc", mb)}, "fetch:cdc"},
		"there has been none for long": {[]change{told("cdc", mb), func(s *Situation) {
			s.Copies = []Copy{{Name: "cdc", Since: now.Add(-CopyGrace - 1)}}
		}}, "fetch:cdc unsafe:cdc"},
		"the standby has voted":         {[]change{told("cdc", mb), func(s *Situation) { s.Voted = true }}, ""},
		"the leader tells no address":   {[]change{told("cdc", mb), func(s *Situation) { s.View.Members[0].ConnURL = "" }}, ""},
		"it was just restarted for one": {[]change{told("cdc", mb), backsOff(now + 1)}, ""},
		"the copy waits for a restart":  {[]change{told("cdc", mb), func(s *Situation) { s.Postgres.SlotCopies = []string{"cdc"} }}, ""},
		"another one does":              {[]change{func(s *Situation) { s.Postgres.SlotCopies = []string{"old"} }}, "discard:old"},
		"it isn't known to be safe":     {[]change{told("cdc", mb), idle("cdc")}, "check:cdc"},
		"it is not far enough":          {[]change{told("cdc", mb), idle("cdc"), protected(mb + 1)}, ""},
		"it is safe":                    {[]change{told("cdc", mb), idle("cdc"), protected(mb)}, "safe:cdc"},
		"it was under another leader": {
			[]change{told("cdc", mb), idle("cdc"), protected(mb), func(s *Situation) { s.LeaderSince++ }}, "check:cdc",
		},
		"the consumer is beyond replay": {[]change{told("cdc", 20*mb), idle("cdc"), protected(mb)}, "advance:cdc@9 safe:cdc"},
		"the same on another timeline":  {[]change{told("cdc", 20*mb), idle("cdc"), func(s *Situation) { s.Postgres.Timeline = 2 }}, ""},
		"PostgreSQL has invalidated it": {
			[]change{told("cdc", mb), lost("cdc"), slot("cdc", func(have *events.SlotState) { have.RestartLSN = 0 })},
			"discard:cdc lost:cdc"},
	}.check(t, standby, wantsCDC)
}

func TestLogicalSlotsThatAreStuckOnAStandby(t *testing.T) {
	stood := func(at events.LSN, since time.Duration) change {
		return func(s *Situation) { s.Stuck = []Stuck{{Name: "cdc", LSN: at, At: now.Add(-since)}} }
	}
	cases{
		"it is new":                {nil, ""},
		"for member_slots_ttl":     {[]change{stood(mb, ttl)}, ""},
		"for longer":               {[]change{stood(mb, ttl+1)}, "stuck:cdc"},
		"an extension advances it": {[]change{stood(mb-1, ttl+1)}, ""},
		"in maintenance mode":      {[]change{stood(mb, ttl+1), paused}, ""},
		"a consumer reads from it": {[]change{stood(mb, ttl+1), slot("cdc", func(have *events.SlotState) { have.Active = true })}, ""},
	}.check(t, standby, idle("cdc"))
}

func TestFailsafeModeAdvancesOnlyTheAgentsSlotsAndNotBeyondReplay(t *testing.T) {
	s := standby()
	for _, change := range []change{idle("cdc"), wasPermanent("cdc"), seen("c", 0)} {
		change(s)
	}
	advance := s.Follow(events.SlotPositions{{Name: "a", LSN: 5 * mb}, {Name: "c", LSN: 5 * mb}, {Name: "cdc", LSN: 20 * mb}})
	if got := summary(s, Plan{Advance: advance}); got != "advance:c@5 advance:cdc@9" {
		t.Error(got)
	}
}

func TestPhysicalSlotsThatAreLeftOnAFormerPrimary(t *testing.T) {
	stood := func(at events.LSN, since time.Duration) change {
		return func(s *Situation) { s.Stuck = []Stuck{{Name: "barman", LSN: at, At: now.Add(-since), Physical: true}} }
	}
	over := stood(mb, ttl+1)
	expect(t, "the leader notes it", leader(), "watched:barman -watched:c -drop", idle("barman"), over)
	expect(t, "also while it is read", leader(), "watched:barman", slot("barman", func(have *events.SlotState) { have.Active = true }))
	for name, c := range map[string]struct {
		want    string
		changes []change
	}{
		"it was made on the standby": {"-watched -drop", nil},
		"the member has just led":    {"watched:barman -drop", []change{stood(0, ttl+1)}},
		"for member_slots_ttl":       {"watched:barman -drop", []change{stood(mb, ttl)}},
		"for longer":                 {"drop:barman", []change{over}},
		"it was read meanwhile":      {"-watched -drop", []change{stood(mb-1, ttl+1)}},
		"it is being read":           {"-watched -drop", []change{over, slot("barman", func(have *events.SlotState) { have.Active = true })}},
		"it retains no WAL":          {"-watched -drop", []change{over, noWAL("barman")}},
		"in maintenance mode":        {"watched:barman -drop", []change{over, paused}},
		"ignore_slots isn't known":   {"watched:barman -drop", []change{over, unshared}},
		"it is in ignore_slots": {"-watched -drop", []change{over, func(s *Situation) {
			s.Settings.IgnoreSlots = []events.SlotMatch{{Name: "barman"}}
		}}},
		"it has become permanent": {"-watched -drop", []change{over, func(s *Situation) {
			s.Settings.Slots = []events.PermanentSlot{{Name: "barman"}}
		}}},
		"use_slots is off": {"-watched -drop:barman", []change{over, func(s *Situation) { s.Settings.UseSlots = false }}},
	} {
		expect(t, name, standby(), c.want, append([]change{idle("barman")}, c.changes...)...)
	}
	got := Restarted([]Stuck{{Name: "cdc", LSN: mb}, {Name: "barman", LSN: mb, Physical: true}}, now)
	if want := []Stuck{{Name: "barman", LSN: mb, At: now, Physical: true}}; !slices.Equal(got, want) {
		t.Errorf("a restart of the agent leaves %+v", got)
	}
}

func TestWhetherThePhysicalSlotOfAStandbyHasItsReadersWAL(t *testing.T) {
	begins := func(at events.LSN) change {
		return slot("backup", func(have *events.SlotState) { have.RestartLSN = at })
	}
	for name, c := range map[string]struct {
		lacks   bool
		changes []change
	}{
		"it begins in the reader's segment": {false, []change{begins(31 * mb)}},
		"it begins in the next":             {true, []change{begins(32 * mb)}},
		"the leader is gone":                {true, []change{begins(32 * mb), func(s *Situation) { s.OtherLeads = false }}},
		"the reader has moved on here":      {false, []change{begins(32 * mb), func(s *Situation) { s.Holds = true }}},
		"nobody has ever read it":           {false, []change{begins(32 * mb), func(s *Situation) { s.View.Members[0].Slots = nil }}},
	} {
		s := with(with(standby(), wantsBackup, told("backup", 16*mb), leaderSawReader), c.changes...)
		s.Postgres.Data.SegmentBytes = 16 << 20
		if got := s.Reports()[0].Lacks; (got != "") != c.lacks {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func leaderSawReader(s *Situation) {
	s.View.Members[0].Slots = []events.SlotReport{{Name: "backup", Read: true}}
}

func TestAPhysicalSlotCountsOnceItWasRead(t *testing.T) {
	moved := slot("backup", func(have *events.SlotState) { have.RestartLSN += mb })
	retained := func(s *Situation) { s.View.Status.RetainSlots = []string{"backup"} }
	streams := slot("backup", func(have *events.SlotState) { have.Active, have.Consumer = true, "barman" })
	for name, c := range map[string]struct {
		s     *Situation
		steps []change
		read  bool
	}{
		"it stands still":          {leader(), []change{idle("backup")}, false},
		"a consumer has connected": {leader(), []change{streams, without("backup")}, true},
		"it has advanced":          {leader(), []change{moved}, true},
		"it was re-created":        {leader(), []change{lost("backup"), without("backup"), moved}, false},
		"it is a member's":         {with(leader(), retained), []change{streams}, false},
		"a copy has advanced":      {standby(), []change{moved, func(s *Situation) { s.Holds = true }}, false},
		"a leader has said so":     {standby(), []change{leaderSawReader, func(s *Situation) { s.View.Members = nil }}, true},
	} {
		for _, step := range slices.Concat([]change{idle("backup")}, c.steps) {
			c.s.Settings.Slots = []events.PermanentSlot{{Name: "backup"}}
			c.s.Memory = with(c.s, step).Plan().Memory
		}
		if got := c.s.Reports()[0].Read; got != c.read {
			t.Errorf("%s: read is %t", name, got)
		}
	}
}

func TestAStandbyDropsTheSlotsOfADiskSnapshot(t *testing.T) {
	later := func(s *Situation) {
		s.Memory = s.Plan().Memory
		s.Now, s.Seen = s.Now.Add(ttl+1), nil
		without("b")(s)
	}
	cases{
		"its own name":                   {[]change{idle("b")}, "drop:b"},
		"something reads it":             {[]change{slot("b", func(have *events.SlotState) { have.Active = true })}, ""},
		"in maintenance mode":            {[]change{idle("b"), paused}, ""},
		"ignore_slots may be unknown":    {[]change{idle("b"), func(s *Situation) { s.Shared = false }}, ""},
		"a consumer's slot, at first":    {[]change{idle("b"), idle("other")}, "drop:b"},
		"after member_slots_ttl":         {[]change{idle("b"), idle("other"), later}, "drop:other"},
		"one that was made on a standby": {[]change{idle("other"), later}, ""},
	}.check(t, standby)
	cases{"on the leader": {[]change{idle("a")}, ""}}.check(t, leader)
}
