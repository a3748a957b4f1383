package slots

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// These tests cover single conditions of a plan. `make mutants` finds those that no test depends on.

// details has the words of summary, and more for the plan's options and what it remembers.
func details(s *Situation) []string {
	p := s.Plan()
	out := append(strings.Fields(summary(s, p)), "through:"+p.Logical.Through, fmt.Sprint("under:", int64(p.Memory.Under)))
	add := func(is bool, word string) {
		if is {
			out = append(out, word)
		}
	}
	add(p.Logical.Native, "native")
	add(p.Logical.Seed, "seed")
	add(p.Logical.From != nil, "from")
	for _, name := range p.Keep.Want {
		add(true, "want:"+name)
	}
	for _, one := range p.Memory.Seen {
		add(true, "seen:"+one.Name)
		add(one.At == now, "used:"+one.Name)
		add(one.Permanent, "permanent:"+one.Name)
	}
	for _, one := range p.Memory.Stuck {
		add(true, "watched:"+one.Name)
		add(one.Moved, "moved:"+one.Name)
	}
	return out
}

// expect checks one plan. Each word of want must begin one of its details, or none if it has a "-" in front.
func expect(t *testing.T, name string, s *Situation, want string, changes ...change) {
	t.Helper()
	got := details(with(s, changes...))
	for word := range strings.FieldsSeq(want) {
		prefix, absent := strings.CutPrefix(word, "-")
		if slices.ContainsFunc(got, func(detail string) bool { return strings.HasPrefix(detail, prefix) }) == absent {
			t.Errorf("%s: want %s in %q", name, word, got)
		}
	}
}

func with(s *Situation, changes ...change) *Situation {
	for _, change := range changes {
		change(s)
	}
	return s
}

func unshared(s *Situation)   { s.Shared = false }
func stale(s *Situation)      { s.Stale = true }
func noSlots(s *Situation)    { s.Settings.UseSlots = false }
func noFailover(s *Situation) { s.Settings.Tags.NoFailover = true }
func noStream(s *Situation)   { s.Settings.Tags.NoStream = true }
func syncs(s *Situation)      { s.Postgres.SyncsSlots = true }
func noReceiver(s *Situation) { s.Postgres.Streaming = false }
func held(s *Situation)       { s.HoldsConsumers = true }
func oldStatus(s *Situation)  { s.View.Leader.Version = s.View.Status.Version }
func viaC(s *Situation)       { s.Settings.Tags.ReplicateFrom, s.View.Members[2].Role = "c", "replica" }
func cViaB(s *Situation) {
	s.View.Members[2].Tags.ReplicateFrom, s.View.Members[1].Role = "b", "replica"
}
func cNoStream(s *Situation) { s.View.Members[2].Tags.NoStream = true }
func cAt5(s *Situation)      { s.View.Members[2].XLogLocation = 5 * mb }
func cDelayed(s *Situation)  { s.View.Members[2].AwaitsDelay, s.View.Members[2].ReplayLSN = true, 4*mb }
func wantsC(s *Situation)    { s.Settings.Slots = []events.PermanentSlot{{Name: "c"}} }

func wantsLogicalC(s *Situation) {
	s.Settings.Slots = []events.PermanentSlot{{Name: "c", Database: "shop", Plugin: "pgoutput"}}
}

func logicalC(s *Situation) {
	*s.Slot("c") = events.SlotState{Name: "c", Type: events.SlotLogical, Database: "shop", Plugin: "pgoutput", Confirmed: mb}
}

// aged makes what is remembered a minute old.
func aged(s *Situation) {
	for i := range s.Seen {
		s.Seen[i].At = now.Add(-time.Minute)
	}
}

func active(name string) change {
	return slot(name, func(have *events.SlotState) { have.Active = true })
}
func synced(name string) change {
	return slot(name, func(have *events.SlotState) { have.Synced = true })
}
func holdsRows(name string) change {
	return slot(name, func(have *events.SlotState) { have.HoldsRows = true })
}
func failover(name string) change {
	return slot(name, func(have *events.SlotState) { have.Failover = true })
}
func twoPhase(name string) change {
	return slot(name, func(have *events.SlotState) { have.TwoPhase = true })
}
func noWAL(name string) change {
	return slot(name, func(have *events.SlotState) { have.RestartLSN = 0 })
}
func inDatabase(db string) change {
	return slot("cdc", func(have *events.SlotState) { have.Database = db })
}
func retained(name string) change {
	return func(s *Situation) { s.View.Status.RetainSlots = []string{name} }
}
func fetched(name string) change {
	return func(s *Situation) { s.Postgres.SlotCopies = []string{name} }
}
func copyIs(c Copy) change       { return func(s *Situation) { c.Name = "cdc"; s.Copies = []Copy{c} } }
func remembered(one Seen) change { return func(s *Situation) { s.Seen = append(s.Seen, one) } }

func original(r events.SlotReport) change {
	return func(s *Situation) { r.Name = "cdc"; s.View.Members[0].Slots = []events.SlotReport{r} }
}

func reader(name string, at events.LSN) change {
	return func(s *Situation) { s.Readers = events.SlotPositions{{Name: name, LSN: at}} }
}

// consumed is a standby that is to have a copy of cdc, whose consumer is at 1 MB.
func consumed() *Situation { return with(standby(), wantsCDC, told("cdc", mb)) }

func TestWhoseSlotAMemberKeeps(t *testing.T) {
	expect(t, "member_slots_ttl is 0", standby(), "drop:a", func(s *Situation) { s.Settings.MemberSlotsTTL = 0 })
	expect(t, "a leader tagged nofailover", leader(), "-drop", noFailover, cViaB, idle("c"))
	expect(t, "a standby tagged nofailover", standby(), "-create", noFailover, retained("d"))
	expect(t, "the leader's own list", leader(), "-seen:d", retained("d"), stale)
	expect(t, "its own name in that list", leader(), "-seen:a", retained("a"), idle("a"))
	expect(t, "a retained slot that is streamed through", standby(), "-advance", cViaB, retained("c"), told("c", 5*mb))
	expect(t, "a retained slot of a member tagged nostream", standby(), "-seen:c", cNoStream, retained("c"), without("c"), stale)
	expect(t, "the time of a missing slot is over", leader(), "-seen:d", seen("d", ttl+1))
	expect(t, "it is not over", leader(), "create:d -used:d", seen("d", time.Minute))
	expect(t, "the same on a standby", standby(), "-create", seen("d", 0))
	expect(t, "the first of two slots is missing", leader(), "create:b", without("b"))
	expect(t, "a logical slot has a member's name", leader(), "-lost", logicalC, lost("c"))
	expect(t, "the leader lock is not confirmed", leader(), "advance:c@5", idle("c"), cAt5, func(s *Situation) { s.Holds = false })
}

func TestWhenAMembersSlotCountsAsUsed(t *testing.T) {
	gone := seen("d", time.Minute)
	expect(t, "its member is present", leader(), "used:c", seen("c", time.Minute), idle("c"))
	expect(t, "its member is absent", leader(), "-used:d", gone, idle("d"))
	expect(t, "it has this member's own name", leader(), "-used:a", seen("a", time.Minute), idle("a"))
	expect(t, "it is active all the same", leader(), "used:d", gone, active("d"))
	expect(t, "the leader retains it", standby(), "-used:d", gone, idle("d"), retained("d"))
	expect(t, "maintenance mode is on", leader(), "used:d", gone, idle("d"), paused)
}

func TestWhenAPhysicalSlotIsAdvanced(t *testing.T) {
	expect(t, "its member is not delayed", leader(), "-advance", idle("c"), cDelayed,
		func(s *Situation) { s.View.Members[2].AwaitsDelay = false })
	expect(t, "a delayed one streams from another", leader(), "-advance", idle("c"), cDelayed, cViaB)
	expect(t, "a delayed one has no slot", leader(), "create:c", without("c"), cDelayed)
	expect(t, "a delayed one streams", leader(), "-advance", cDelayed)
	expect(t, "a delayed one's slot is lost", leader(), "-advance", lost("c"), cDelayed)
	expect(t, "a delayed one is in the same segment", leader(), "-advance", idle("c"), cDelayed, func(s *Situation) { s.Position = mb + 1 })
	expect(t, "a permanent slot of a member tagged nostream", leader(), "advance:c@5", wantsC, cNoStream, idle("c"), cAt5)
	expect(t, "a permanent slot on a standby", standby(), "advance:backup@5", wantsBackup, idle("backup"), told("backup", 5*mb))
	expect(t, "the same on the leader", leader(), "-advance", wantsBackup, idle("backup"), reader("backup", 5*mb))
	expect(t, "the leader tells no position", standby(), "advance:backup@9", wantsBackup, idle("backup"))
	expect(t, "it is active", standby(), "-advance", active("c"), told("c", 5*mb))
	expect(t, "it is lost in maintenance mode", standby(), "want:c -advance -drop", lost("c"), paused, told("c", 5*mb))
	expect(t, "only its member tells a position", standby(), "advance:c@5", cAt5)
	expect(t, "the status key is a former leader's", standby(), "-advance", cAt5, oldStatus)
	expect(t, "the same on the leader", leader(), "advance:c@5", idle("c"), cViaB, cAt5, oldStatus)
	expect(t, "the leader's own status key", leader(), "-advance", idle("c"), cViaB, told("c", 5*mb))
	expect(t, "its member answers in failsafe mode", leader(), "advance:c@5", idle("c"), cViaB, reader("c", 5*mb))
	expect(t, "no leader has the logical slot", standby(), "advance:c@5", wantsCDC, told("c", 5*mb))
	expect(t, "the copy of the logical slot is here", consumed(), "advance:c@5", idle("cdc"), told("c", 5*mb))
}

func TestWhenAPhysicalSlotIsRecreated(t *testing.T) {
	redo := func(at events.LSN) change { return func(s *Situation) { s.Postgres.Data.RedoLSN = at } }
	backup := func() *Situation { return with(standby(), wantsBackup, holdsRows("backup"), told("backup", 5*mb)) }
	expect(t, "its own reader will move its xmin", leader(), "-drop", idle("c"), holdsRows("c"))
	expect(t, "its reader needs WAL that a new one would not keep", backup(), "-drop", redo(5*mb))
	expect(t, "its reader is past the restartpoint", backup(), "drop:backup", redo(5*mb-1))
	expect(t, "it keeps no WAL", standby(), "drop:c", noWAL("c"))
}

func TestWhichPermanentSlotsAMemberHas(t *testing.T) {
	expect(t, "use_slots is off", leader(), "-create", wantsBackup, noSlots)
	expect(t, "a leader with any tags", leader(), "create:backup create:cdc permanent:backup", wantsBackup, wantsCDC, noFailover, noStream)
	expect(t, "a standby tagged nofailover", consumed(), "-fetch", noFailover)
	expect(t, "a standby tagged nostream", consumed(), "create:backup -fetch", noStream, wantsBackup, told("backup", mb))
	expect(t, "its own name", leader(), "-create", func(s *Situation) { s.Settings.Slots = []events.PermanentSlot{{Name: "a"}} })
	expect(t, "a physical one with a member's name", leader(), "permanent:c -failed", wantsC, without("c"))
	expect(t, "a logical one", leader(), "failed:c", wantsLogicalC, without("c"))
	expect(t, "a logical one that was there first", leader(), "-failed -remove", wantsLogicalC, logicalC)
	expect(t, "the leader tells no position", standby(), "-create", wantsBackup)
	expect(t, "the same of a member's slot", standby(), "create:c", wantsC, without("c"))
	expect(t, "the leader has told nothing yet", standby(), "create:backup", wantsBackup, oldStatus)
	expect(t, "the leader has no member key", consumed(), "-discard", idle("cdc"), func(s *Situation) { s.View.Members = s.View.Members[1:] })

	agreed := func(db string) change { return remembered(Seen{Name: "cdc", Permanent: true, Database: db}) }
	expect(t, "the entry names another database", leader(), "remove:cdc", wantsCDC, inDatabase("old"), agreed("old"))
	expect(t, "the database was renamed", leader(), "-remove", wantsCDC, inDatabase("new"), agreed("shop"))
}

func TestHowLongAPermanentSlotIsRemembered(t *testing.T) {
	expect(t, "it is gone", leader(), "-seen:backup", wasPermanent("backup"))
	expect(t, "it may just have been created", leader(), "permanent:c", wasPermanent("c"), without("c"), stale)
	expect(t, "the cluster's settings are not known", standby(), "seen:backup", wasPermanent("backup"), unshared)
	expect(t, "it is only a member's now", leader(), "-permanent:c", wasPermanent("c"))
	expect(t, "the same, but logical", leader(), "remove:c", wasPermanent("c"), logicalC)
	expect(t, "the same without use_slots", leader(), "permanent:c", wasPermanent("c"), noSlots)
	expect(t, "a member's slot that is not permanent here", standby(), "-permanent:c", wantsC, noFailover, wasPermanent("c"))
	expect(t, "it is not wanted here, and gone", standby(), "-seen:cdc", wantsCDC, noFailover, wasPermanent("cdc"))
	expect(t, "it is not wanted here, and left over", standby(), "discard:cdc", wantsCDC, noFailover, idle("cdc"))
	expect(t, "it is wanted, and gone", leader(), "anew:cdc", wantsCDC, remembered(Seen{Name: "cdc", Permanent: true, LSN: mb}))
	expect(t, "the leader has it", leader(), "used:backup", wantsBackup, wasPermanent("backup"), aged)
	expect(t, "a standby is told of it", standby(), "used:backup", wantsBackup, wasPermanent("backup"), aged, told("backup", mb))
	expect(t, "a standby is not", standby(), "-used:backup", wantsBackup, wasPermanent("backup"), aged)
}

func TestWhoDropsASlotThatPostgreSQLHasSynchronized(t *testing.T) {
	expect(t, "synchronization is off", standby(), "failed:cdc -discard", wasPermanent("cdc"), synced("cdc"))
	expect(t, "it is on", standby(), "-failed -discard", wasPermanent("cdc"), synced("cdc"), syncs)
	expect(t, "the server has been promoted", leader(), "remove:cdc -failed", wasPermanent("cdc"), synced("cdc"))
	expect(t, "it was never synchronized", standby(), "discard:cdc -failed", wasPermanent("cdc"), idle("cdc"))
}

func TestWhichLogicalSlotsGetTheFailoverProperty(t *testing.T) {
	expect(t, "a new one", leader(), "create:cdc -native", wantsCDC)
	expect(t, "with sync_replication_slots", leader(), "native", wantsCDC, syncs)
	expect(t, "with held consumers", leader(), "native", wantsCDC, held)
	expect(t, "it has it", leader(), "-enlist", wantsCDC, held, failover("cdc"))
	expect(t, "it is being created", leader(), "-enlist", wantsCDC, held, slot("cdc", func(have *events.SlotState) { have.Confirmed = 0 }))
	expect(t, "its database was renamed", leader(), "-enlist", wantsCDC, held, inDatabase("new"))
	expect(t, "maintenance mode is on", leader(), "-enlist", wantsCDC, held, idle("cdc"), paused)
}

func TestWithoutTheClustersSettingsSlotsOnlyFollowTheLeaders(t *testing.T) {
	unsure := func(name string) *Situation {
		return with(standby(), unshared, wasPermanent(name), idle(name), told(name, 5*mb))
	}
	expect(t, "a physical slot", unsure("backup"), "want:backup advance:backup@5")
	expect(t, "a lost one", unsure("backup"), "-drop", lost("backup"))
	expect(t, "a copy", unsure("cdc"), "advance:cdc@5")
	expect(t, "an active copy", unsure("cdc"), "-advance", active("cdc"))
	expect(t, "a synchronized copy", unsure("cdc"), "-advance", synced("cdc"))
	expect(t, "a former member's slot", standby(), "drop:d -want:d", unshared, idle("d"), seen("d", ttl+1))
	expect(t, "a missing copy", consumed(), "-fetch -discard", unshared, fetched("old"))
}

func TestWhenACopyIsFetched(t *testing.T) {
	long := now.Add(-CopyGrace - 1)
	expect(t, "it is missing", consumed(), "fetch:cdc from -native")
	expect(t, "PostgreSQL synchronizes slots", consumed(), "native -seed", syncs)
	expect(t, "but not from another standby", consumed(), "fetch:cdc -native", syncs, viaC)
	expect(t, "it has not for a minute", consumed(), "-seed -unsafe", syncs, copyIs(Copy{Since: long + 1}))
	expect(t, "it has not for longer", consumed(), "seed", syncs, copyIs(Copy{Since: long}))
	expect(t, "the same beside a new slot", consumed(), "seed", syncs, copyIs(Copy{Since: long}), told("new", mb), func(s *Situation) {
		s.Settings.Slots = append(s.Settings.Slots, events.PermanentSlot{Name: "new", Database: "shop", Plugin: "pgoutput"})
	})
	expect(t, "the copy was safe until now", consumed(), "-seed", syncs, copyIs(Copy{Since: long, Safe: true}))
	expect(t, "nothing would keep a seed up", consumed(), "-seed", copyIs(Copy{Since: long}))
	expect(t, "synchronization was turned off", consumed(), "fetch:cdc", synced("cdc"))
	expect(t, "the pause after a restart ends now", consumed(), "fetch:cdc", backsOff(now))
	expect(t, "the standby doesn't stream", consumed(), "-fetch", noReceiver)
	expect(t, "the leader is not promoted yet", consumed(), "-fetch", func(s *Situation) { s.View.Members[0].Role = "replica" })
	expect(t, "nobody else leads", consumed(), "-check", idle("cdc"), func(s *Situation) { s.OtherLeads = false })
	expect(t, "the copy is safe", consumed(), "-from", idle("cdc"), copyIs(Copy{From: mb}))
	throughB := func(s *Situation) { s.Through = "b" }
	expect(t, "its feedback takes the same way", consumed(), "-check", idle("cdc"), copyIs(Copy{From: mb}), throughB)
	expect(t, "it takes another way now", consumed(), "check through:c", idle("cdc"), copyIs(Copy{From: mb}), throughB, viaC)
	expect(t, "it is checked by this standby's slot", consumed(), "through:b", idle("cdc"))
	expect(t, "or by that of its upstream", consumed(), "through:c", idle("cdc"), viaC)
	expect(t, "a fetched file beside an unwanted slot", standby(), "-discard", fetched("cdc"), idle("cdc"))
	expect(t, "no copies are wanted", standby(), "under:0", func(s *Situation) { s.LeaderSince = 5 })
}

func TestWhenACopyIsReplaced(t *testing.T) {
	expect(t, "it is like the original", consumed(), "-fetch", idle("cdc"), original(events.SlotReport{}), syncs)
	expect(t, "the original has got two_phase", consumed(), "fetch:cdc", idle("cdc"), original(events.SlotReport{TwoPhase: true}))
	expect(t, "it has got failover", consumed(), "fetch:cdc", idle("cdc"), original(events.SlotReport{Failover: true}))
	expect(t, "the leader doesn't describe it", consumed(), "-fetch", twoPhase("cdc"), failover("cdc"))
	expect(t, "the leader lacks it", consumed(), "-fetch", twoPhase("cdc"), original(events.SlotReport{Lacks: "lost"}))
	expect(t, "it is in the way of synchronization", consumed(), "fetch:cdc", failover("cdc"), syncs)

	stands := func(moved events.Instant) *Situation {
		return with(standby(), wantsCDC, syncs, synced("cdc"), copyIs(Copy{LSN: mb, Moved: moved}))
	}
	long := now.Add(-2 * CopyGrace)
	expect(t, "a synchronized copy stays behind", stands(long), "failed:cdc -fetch", told("cdc", 5*mb))
	expect(t, "not for so long", stands(long+1), "safe:cdc -failed", told("cdc", 5*mb))
	expect(t, "it stays ahead", stands(long), "fetch:cdc seed", told("cdc", mb-1))
	expect(t, "it is level", stands(long), "-failed -fetch", told("cdc", mb))
	expect(t, "the leader tells no position", stands(long), "-failed -fetch")
	expect(t, "it has just moved", stands(long), "-failed", told("cdc", 5*mb), copyIs(Copy{LSN: mb - 1, Moved: long}))
	expect(t, "the standby doesn't stream", stands(long), "-failed", told("cdc", 5*mb), noReceiver)
}

func TestWhichIdleSlotsAreKeptFromTimingOut(t *testing.T) {
	due := func(s *Situation) { s.Postgres.SlotTimeout, s.Touched = 3*time.Minute, now.Add(-time.Minute) }
	expect(t, "a third of the timeout is over", standby(), "advance:c advance:backup", due, wantsBackup, idle("backup"), told("backup", mb))
	expect(t, "it is not", standby(), "-advance", due, func(s *Situation) { s.Touched++ })
	expect(t, "on the primary", leader(), "advance:c -advance:backup -advance:b@", due, idle("c"), wantsBackup, idle("backup"))
	expect(t, "a missing slot", standby(), "-advance:c", due, without("c"))
	expect(t, "a lost slot", standby(), "-advance:c", due, lost("c"))
	expect(t, "a synchronized copy", consumed(), "-advance:cdc", due, syncs, synced("cdc"))
}

func TestWhichLogicalSlotsAreWatchedForBeingStuck(t *testing.T) {
	was := func(one Stuck) change {
		return func(s *Situation) { one.Name, one.At = "cdc", now; s.Stuck = []Stuck{one} }
	}
	lastTold := func(ago time.Duration) change {
		return remembered(Seen{Name: "cdc", Permanent: true, At: now.Add(-ago)})
	}
	expect(t, "it stands still", standby(), "watched:cdc -watched:a -moved", idle("cdc"), was(Stuck{LSN: mb}))
	expect(t, "it has moved", standby(), "moved:cdc", idle("cdc"), was(Stuck{LSN: mb - 1}))
	expect(t, "it had moved before", standby(), "moved:cdc", idle("cdc"), was(Stuck{LSN: mb, Moved: true}))
	expect(t, "it keeps no WAL", standby(), "-watched", noWAL("cdc"))
	expect(t, "it is synchronized", standby(), "-watched", synced("cdc"))
	expect(t, "on the primary", leader(), "-watched", idle("cdc"))
	expect(t, "it is ignored", standby(), "-watched", idle("cdc"), func(s *Situation) { s.Settings.IgnoreSlots = []events.SlotMatch{{}} })
	expect(t, "the leader's slot is not permanent", standby(), "watched:cdc", idle("cdc"), told("cdc", mb))
	expect(t, "a permanent one that the leader has", standby(), "-watched", idle("cdc"), unshared, lastTold(CopyGrace), told("cdc", mb))
	expect(t, "it had it a moment ago", standby(), "-watched", idle("cdc"), unshared, lastTold(CopyGrace-1))
	expect(t, "it has not for a minute", standby(), "watched:cdc", idle("cdc"), unshared, lastTold(CopyGrace))
}

func TestWhichSlotsFailsafeModeLeavesAlone(t *testing.T) {
	confirmed := slot("cdc", func(have *events.SlotState) { have.Confirmed = 5 * mb })
	for name, c := range map[string]struct {
		change change
		told   events.SlotAt
	}{
		"a missing one":           {without("c"), events.SlotAt{Name: "c", LSN: 5 * mb}},
		"an active one":           {active("c"), events.SlotAt{Name: "c", LSN: 5 * mb}},
		"a lost one":              {lost("c"), events.SlotAt{Name: "c", LSN: 5 * mb}},
		"one in the same segment": {idle("c"), events.SlotAt{Name: "c", LSN: mb + 1}},
		"a synchronized copy":     {synced("cdc"), events.SlotAt{Name: "cdc", LSN: 5 * mb}},
		"a copy that is level":    {confirmed, events.SlotAt{Name: "cdc", LSN: 5 * mb}},
	} {
		if got := with(standby(), seen(c.told.Name, 0), c.change).Follow(events.SlotPositions{c.told}); got != nil {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestWhoRelaysFeedback(t *testing.T) {
	cNoFailover := func(s *Situation) { s.View.Members[2].Tags.NoFailover = true }
	for name, c := range map[string]struct {
		changes []change
		want    bool
	}{
		"a member with copies streams through it": {[]change{noFailover, wantsCDC, cViaB}, true},
		"it has copies itself":                    {[]change{wantsCDC, cViaB}, false},
		"there is no logical slot":                {[]change{noFailover, wantsBackup, cViaB}, false},
		"nobody streams through it":               {[]change{noFailover, wantsCDC}, false},
		"that member has no copies":               {[]change{noFailover, wantsCDC, cViaB, cNoFailover}, false},
	} {
		if got := with(standby(), c.changes...).RelaysFeedback(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestWhatAMemberReportsOfItsSlots(t *testing.T) {
	version := func(v int) change { return func(s *Situation) { s.Postgres.ServerVersion = v } }
	late := func(name string) change { return slot(name, func(have *events.SlotState) { have.RestartLSN = 5 * mb }) }
	twoPhased := original(events.SlotReport{TwoPhase: true})
	const none, usable = "no report", "usable"
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"use_slots is off":             {[]change{wantsCDC, noSlots}, none},
		"the settings are the file's":  {[]change{wantsCDC, unshared}, none},
		"a member's slot":              {[]change{wantsC}, none},
		"a logical one with that name": {[]change{wantsLogicalC, logicalC}, usable},
		"a copy":                       {[]change{wantsCDC, idle("cdc"), version(160000), original(events.SlotReport{})}, usable},
		"PostgreSQL is down":           {[]change{wantsCDC, func(s *Situation) { s.Postgres.Ready = false }}, "does not answer"},
		"a fetched copy":               {[]change{wantsCDC, fetched("cdc"), version(150018)}, usable},
		"the same from 16 on":          {[]change{wantsCDC, fetched("cdc"), version(160000)}, "waits for a restart"},
		"no copy":                      {[]change{wantsCDC}, "no copy yet"},
		"tagged nofailover":            {[]change{wantsCDC, noFailover}, "keeps no copy"},
		"the same with a copy":         {[]change{wantsCDC, noFailover, idle("cdc")}, usable},
		"a lost copy":                  {[]change{wantsCDC, lost("cdc")}, "invalidated"},
		"a slot without WAL":           {[]change{wantsBackup, noWAL("backup")}, "no copy yet"},
		"another plugin":               {[]change{wantsCDC, slot("cdc", func(have *events.SlotState) { have.Plugin = "x" })}, "no copy yet"},
		"a physical one in time":       {[]change{wantsBackup, late("backup"), told("backup", 5*mb), leaderSawReader}, usable},
		"one that begins too late":     {[]change{wantsBackup, late("backup"), told("backup", mb), leaderSawReader}, "begins after"},
		"its reader is not known":      {[]change{wantsBackup, late("backup"), leaderSawReader}, usable},
		"a logical one that is ahead":  {[]change{wantsCDC, late("cdc"), told("cdc", mb)}, usable},
		"two_phase has changed":        {[]change{wantsCDC, idle("cdc"), twoPhased}, "two_phase"},
		"by a former leader's word":    {[]change{wantsCDC, idle("cdc"), twoPhased, func(s *Situation) { s.OtherLeads = false }}, usable},
	} {
		got := none
		for _, r := range with(standby(), c.changes...).Reports() {
			if got = r.Lacks; got == "" {
				got = usable
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
