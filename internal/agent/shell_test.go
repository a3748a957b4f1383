package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// A refusal counts as an answer, and each change is reported once.
func TestStoreHealthTellsEdgesOnly(t *testing.T) {
	m := newMailbox()
	h := &storeHealth{mail: m, log: slog.New(slog.DiscardHandler)}
	wrap := func(class error) error { return fmt.Errorf("commit: %w", class) }
	for i, tc := range []struct {
		err  error
		want events.Kind
	}{
		{nil, ""},
		{wrap(dcs.ErrRefused), ""},
		{wrap(dcs.ErrUnavailable), events.DCSUnavailable{}.Kind()},
		{wrap(dcs.ErrUnknown), ""},
		{wrap(dcs.ErrBroken), ""},
		{wrap(dcs.ErrRefused), events.DCSRestored{}.Kind()},
		{nil, ""},
		{errors.New("of no class"), events.DCSUnavailable{}.Kind()},
		{nil, events.DCSRestored{}.Kind()},
	} {
		h.note(tc.err)
		var got events.Kind
		if evs := m.take(); len(evs) == 1 {
			got = evs[0].Kind()
		} else if len(evs) > 1 {
			t.Fatalf("call %d: %v", i, kinds(evs))
		}
		if got != tc.want {
			t.Errorf("call %d (%v): told %q, want %q", i, tc.err, got, tc.want)
		}
	}
}

func TestTranslateReadsTheSample(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sample.yml")
	if err := os.WriteFile(path, []byte(os.Getenv("REGENT_TEST_SAMPLE")), 0o600); err != nil {
		t.Fatal(err)
	}
	local, err := config.Load(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	set, pg, _, err := Translate(local, nil, true)
	if err != nil {
		t.Fatal(err)
	}
	if set.TTL != 30*time.Second || set.LoopWait != 10*time.Second || set.RetryTimeout != 10*time.Second {
		t.Errorf("timings %s, %s, %s", set.TTL, set.LoopWait, set.RetryTimeout)
	}
	if set.MaximumLagOnFailover != 1048576 || !set.MayBootstrap || set.ConnURL != "postgres://172.1.1.197:5432/postgres" {
		t.Errorf("settings %+v", set)
	}
	if pg.Parameters["max_connections"] != "200" || pg.Parameters["wal_level"] != "logical" || pg.Port != 5432 {
		t.Errorf("server %+v", pg)
	}
	if strings.Contains(fmt.Sprintf("%+v", set), "123456") {
		t.Error("a password got into the settings, and so into the journal")
	}
	// The dynamic configuration wins over the file's bootstrap section, which applies only once.
	set, pg, _, err = Translate(local, []byte(`{"ttl":40,"postgresql":{"parameters":{"max_connections":"77"}}}`), true)
	if err != nil || set.TTL != 40*time.Second || pg.Parameters["max_connections"] != "77" {
		t.Errorf("ttl %s, max_connections %s, %v", set.TTL, pg.Parameters["max_connections"], err)
	}
	set, pg, _, err = Translate(local, []byte(`{"synchronous_mode":true,"synchronous_mode_strict":"on","maximum_lag_on_syncnode":7}`), true)
	if err != nil || !set.Sync || !set.SyncStrict || set.MaximumLagOnSync != 7 || !pg.Sync || !pg.SyncStrict {
		t.Errorf("synchronous mode: %+v, %v", set, err)
	}
	set, pg, _, err = Translate(local, []byte(`{"synchronous_mode":"Quorum","synchronous_node_count":2}`), true)
	if err != nil || !set.Sync || !set.SyncQuorum || set.SyncCount != 2 || set.TakeoverAfter != set.RetryTimeout || !pg.Sync {
		t.Errorf("quorum mode: %+v, %v", set, err)
	}
	if _, _, _, err := Translate(local, []byte(`{"synchronous_mode":"qourum"}`), true); err == nil {
		t.Error("a misspelt mode is taken for off")
	}
	if _, _, _, err := Translate(local, []byte(`{"ttl":`), true); err == nil {
		t.Error("half a mapping is a configuration")
	}
}

// An invalid ignore_slots keeps all slots.
func TestSlotsToKeepAreNeverGuessed(t *testing.T) {
	local, err := config.Parse("patroni.yml", []byte("scope: demo"))
	if err != nil {
		t.Fatal(err)
	}
	slot := events.SlotState{Name: "cdc", Type: "logical", Database: "shop", Plugin: "pgoutput"}
	for shared, want := range map[string]bool{
		`{}`:                                false,
		`{"ignore_slots":[]}`:               false,
		`{"ignore_slots":[{"name":"cdc"}]}`: true,
		`{"ignore_slots":[{"name":"other"},{"database":"shop","type":"logical"}]}`: true,
		`{"ignore_slots":[{"name":"cdc","plugin":"test_decoding"}]}`:               false,
		`{"ignore_slots":{"name":"other"}}`:                                        true,
		`{"ignore_slots":"other"}`:                                                 true,
		`{"ignore_slots":[{"name":7}]}`:                                            true,
	} {
		set, _, problems, err := Translate(local, []byte(shared), false)
		got := slices.ContainsFunc(set.IgnoreSlots, func(m events.SlotMatch) bool { return m.Matches(slot) })
		if err != nil || got != want {
			t.Errorf("%s keeps the slot: %t, %v, %v", shared, got, problems, err)
		}
	}
}

// The option for a failed rewind has no effect if pg_rewind isn't used.
func TestOnlyWhatIsAllowedRemovesData(t *testing.T) {
	local, err := config.Parse("patroni.yml", []byte("scope: demo"))
	if err != nil {
		t.Fatal(err)
	}
	for shared, want := range map[string]bool{
		`{}`: false,
		`{"postgresql":{"remove_data_directory_on_rewind_failure":true}}`:                      false,
		`{"postgresql":{"remove_data_directory_on_rewind_failure":true,"use_pg_rewind":true}}`: true,
		`{"postgresql":{"remove_data_directory_on_diverged_timelines":true}}`:                  true,
	} {
		if set, _, _, err := Translate(local, []byte(shared), false); err != nil || set.RemoveDataDir != want {
			t.Errorf("%s: %t, %v", shared, set.RemoveDataDir, err)
		}
	}
}

func TestTheFileAllowsToReplaceOnlyOldData(t *testing.T) {
	for file, want := range map[string]bool{"scope: demo": false, "regent: {reinit_if_wal_removed: true}": true} {
		local, err := config.Parse("patroni.yml", []byte(file))
		if err != nil {
			t.Fatal(err)
		}
		if set, _, _, err := Translate(local, []byte("{}"), false); err != nil || set.ReinitIfWALRemoved != want || set.RemoveDataDir {
			t.Errorf("%s: %+v, %v", file, set, err)
		}
	}
}

// This tests safety rules S3 and S6.
func TestActionsEndWithTheBelief(t *testing.T) {
	for _, tc := range []struct {
		until events.Instant
		want  time.Duration
	}{
		{0, time.Minute},
		{mono.Now().Add(time.Second), time.Second},
		{mono.Now().Add(time.Hour), time.Minute},
		{mono.Now().Add(-time.Second), 0},
	} {
		ctx, cancel := bounded(t.Context(), fsm.Ordered{Until: tc.until}, time.Minute)
		deadline, ok := ctx.Deadline()
		if left := time.Until(deadline); !ok || left > tc.want || left < tc.want-500*time.Millisecond && tc.want > 0 {
			t.Errorf("until %d: %s left, want about %s", tc.until, left, tc.want)
		}
		if tc.want == 0 && ctx.Err() == nil {
			t.Error("an action of a lease that is over may begin")
		}
		cancel()
	}
}

func TestPanicOfAPartIsTheEndOfTheAgent(t *testing.T) {
	a := &Agent{fatal: make(chan error, 1)}
	a.guarded(func() { panic("first") })
	a.guarded(func() { panic("second") }) // there is room for one, and nobody waits
	err := <-a.fatal
	if !errors.Is(err, ErrPanic) || !strings.Contains(err.Error(), "first") || !strings.Contains(err.Error(), "shell_test.go") {
		t.Errorf("%v", err)
	}
}

// An agent that was itself suspended must not blame the keeper.
func TestSilenceIsAskedTwice(t *testing.T) {
	never := func(ctx context.Context) (keeper.Status, error) {
		<-ctx.Done()
		return keeper.Status{}, ctx.Err()
	}
	synctest.Test(t, func(t *testing.T) {
		a := &Agent{}
		began := time.Now()
		if !a.unanswered(t.Context(), time.Second, never) || time.Since(began) != 1500*time.Millisecond {
			t.Errorf("silence was found out after %s", time.Since(began))
		}
		asked := 0
		once := func(ctx context.Context) (keeper.Status, error) {
			if asked++; asked == 1 {
				return never(ctx)
			}
			return keeper.Status{}, nil
		}
		if a.unanswered(t.Context(), time.Second, once) || asked != 2 {
			t.Errorf("one late answer counts as silence (asked %d times)", asked)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if a.unanswered(ended, time.Second, never) {
			t.Error("an agent that ends kills its keeper")
		}
	})
}

// This tests safety rule S4, at every valid ttl.
func TestSilentKeeperIsFoundOutWithinTheBelief(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 5 * time.Second, 30 * time.Second, time.Minute} {
		a := &Agent{}
		a.published.Store(&fsm.State{Settings: events.Settings{TTL: ttl, LoopWait: 10 * time.Second}, Keeper: fsm.Keeper{Armed: true}})
		p := a.keeperTimeout()
		found := a.keeperPingInterval() + p + p/2 // one interval, and two requests
		belief := events.Belief(ttl)
		// The last renewal may have been confirmed a cadence ago, and nothing since.
		if left := belief - min(10*time.Second, belief/4) - found; left < 100*time.Millisecond {
			t.Errorf("ttl %s: found out after %s, %s before the belief's end", ttl, found, left)
		}
	}
	a := &Agent{}
	a.published.Store(&fsm.State{})
	if p := a.keeperTimeout(); p != keeperAtRest {
		t.Errorf("patience %s with nothing at stake", p)
	}
}

// The wait ends when the keeper's deadline takes effect, and not on any other change.
func TestTheEndOfTheKeepersRestIsNotSleptThrough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &Agent{}
		publish := func(s *fsm.State) {
			a.published.Store(s)
			a.changed.Raise()
		}
		publish(&fsm.State{Settings: events.Settings{TTL: 2 * time.Second}})
		rest, began := a.keeperPingInterval(), time.Now()
		a.waitForKeeper(t.Context(), rest)
		if took := time.Since(began); took != rest {
			t.Errorf("nothing happened for %s, and the wait took %s", rest, took)
		}
		time.AfterFunc(100*time.Millisecond, func() { publish(&fsm.State{Settings: events.Settings{TTL: 2 * time.Second}, Seq: 1}) })
		time.AfterFunc(200*time.Millisecond, func() { publish(&fsm.State{Keeper: fsm.Keeper{Armed: true}}) })
		began = time.Now()
		a.waitForKeeper(t.Context(), rest)
		if took := time.Since(began); took != 200*time.Millisecond {
			t.Errorf("a deadline came into force after 200ms, and the wait took %s", took)
		}
	})
}

func TestNewConfigurationIsNoticedOnce(t *testing.T) {
	var c configWatch
	view := func(version events.Revision, regent string) events.ClusterView {
		return events.ClusterView{
			Config: events.DynamicConfig{Version: version}, Members: []events.Member{{Name: "x", Regent: regent}},
		}
	}
	for i, tc := range []struct {
		v    events.ClusterView
		want bool
	}{
		{view(1, "0.1.0"), true}, {view(1, "0.1.0"), false}, {view(2, "0.1.0"), true},
		{view(2, ""), true}, {view(2, ""), false}, {view(2, "0.1.0"), true},
	} {
		if got := c.configChanged(tc.v); got != tc.want {
			t.Errorf("view %d: news %t", i, got)
		}
	}
}
