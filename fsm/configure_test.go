package fsm

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// A member that can't apply the configuration keeps its own tags, and adds nofailover for both Regent and
// Patroni.
func TestStandingAsideKeepsTheOtherTags(t *testing.T) {
	for raw, want := range map[string]string{
		``:                                      `{"nofailover":true}`,
		`{"clonefrom":true,"nofailover":false}`: `{"clonefrom":true,"nofailover":true}`,
	} {
		got := ineligibleTags(events.Tags{CloneFrom: true, FailoverPriority: 1, Raw: json.RawMessage(raw)})
		if string(got.Raw) != want || !got.NoFailover || got.NoSync || !got.CloneFrom {
			t.Errorf("%s became %+v (%s), want %s", raw, got, got.Raw, want)
		}
	}
}

func TestAConfigurationThatCannotBeKeptLeavesTheMemberAsideAndSaysWhy(t *testing.T) {
	mine := events.Settings{TTL: 30 * time.Second, Tags: events.Tags{CloneFrom: true}, ConfigVersion: 1}
	e := &effects{State: &State{Self: "pg01", Settings: mine}}
	e.absorbConfig(events.ConfigChanged{Settings: events.Settings{ConfigVersion: 2, Pause: true}, Unusable: "slots: not implemented"})
	if set := e.Settings; set.TTL != mine.TTL || !set.Tags.NoFailover || !set.Tags.CloneFrom || !set.Pause || set.ConfigVersion != 2 {
		t.Errorf("settings became %+v", set)
	}
	if ok, why := e.mayRace(); ok || !strings.Contains(why, "slots: not implemented") {
		t.Errorf("may it race: %v, %s", ok, why)
	}
	e.absorbConfig(events.ConfigChanged{Settings: events.Settings{ConfigVersion: 3}, Unusable: "no JSON", Unread: true})
	if !e.Settings.Pause {
		t.Error("a text that can't be read has ended maintenance mode")
	}
	mine.ConfigVersion = 4
	e.absorbConfig(events.ConfigChanged{Settings: mine})
	if set := e.Settings; set.Pause || set.Tags.NoFailover || e.whyNeverLeads() != "" {
		t.Errorf("with one that it can keep: %+v, %s", set, e.whyNeverLeads())
	}
}

func TestAChangedPortIsToldAfterTheRestartThatItWaitsFor(t *testing.T) {
	s := &State{Settings: events.Settings{ConnURL: "postgres://db1:5433/postgres", Port: 5433}}
	for runs, want := range map[int]string{0: "db1:5433", 5432: "db1:5432", 5433: "db1:5433"} {
		s.Postgres.State.Port = runs
		if got := s.Member().ConnURL; !strings.Contains(got, want+"/") {
			t.Errorf("the server listens at %d, and others are told %s", runs, got)
		}
	}
	s.Settings.ConnURL, s.Postgres.State.Port = "postgres://proxy:6432/postgres", 5432
	if got := s.Member().ConnURL; got != s.Settings.ConnURL {
		t.Errorf("a proxy's address became %s", got)
	}
}

func TestAnInvalidConfigurationReplacesNeitherTheLastValidOneNorTheKindOfCluster(t *testing.T) {
	const good = `{"standby_cluster":{"host":"far"}}`
	s := &State{Self: "b"}
	see := func(raw, unusable string) {
		v := events.ClusterView{
			Revision: s.Store.View.Revision + 1, Leader: events.Leader{Name: "a", Version: 1},
			Initialize: events.Initialize{Version: 1, SystemID: testSystemID},
		}
		v.Config = events.DynamicConfig{Version: v.Revision, Raw: json.RawMessage(raw)}
		s.Store.View, s.Configuration.Unusable = v, unusable
		s.remember(v)
	}
	see(`{"standby_cluster":"far"}`, "no mapping")
	if !s.ReadOnly() {
		t.Error("a member that remembers nothing takes it for a cluster with a primary")
	}
	see(good, "")
	for _, bad := range []string{`{"standby_cluster":"far"}`, `{"standby_cluster":true}`} {
		see(bad, "no mapping")
		if string(s.Memory.Usable) != good || !s.ReadOnly() {
			t.Errorf("after %s: the last valid one is %s, read-only: %v", bad, s.Memory.Usable, s.ReadOnly())
		}
	}
	see(`{}`, "")
	if s.Memory.Usable != nil || s.ReadOnly() {
		t.Errorf("after the repair: the last valid one is %s, read-only: %v", s.Memory.Usable, s.ReadOnly())
	}
}

func TestAFallbackReplacesTheSettingsOfTheFile(t *testing.T) {
	e := &effects{State: &State{Self: "pg01", Settings: events.Settings{TTL: 30 * time.Second}}}
	e.absorbConfig(events.ConfigChanged{
		Settings: events.Settings{TTL: time.Minute, Sync: true, ConfigVersion: 2}, Unusable: "no mode", Fallback: true,
	})
	if set := e.Settings; set.TTL != time.Minute || !set.Sync || !set.Tags.NoFailover || e.whyNeverLeads() == "" {
		t.Errorf("settings became %+v", set)
	}
}

func TestAnInvalidConfigurationIsNotCached(t *testing.T) {
	s := raceSync()
	s.Store.Read, s.Postgres.State.Data.ID, s.Postgres.State.Data.Content = 1, "d1", events.DataCluster
	s.Store.View.Config = events.DynamicConfig{Version: 2, Raw: json.RawMessage(`{"ttl":30}`)}
	if s.ToCache() == nil {
		t.Error("a valid one is not cached")
	}
	s.Configuration.Unusable = "no mode"
	if s.ToCache() != nil {
		t.Error("it replaces the last valid one")
	}
}

func TestOnlyTheLastLeaderRacesUnderAnInvalidConfiguration(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*State)
		races  bool
	}{
		"it led last":                   {func(*State) {}, true},
		"without synchronous mode":      {func(s *State) { s.Settings.Sync, s.Store.View.Sync = false, events.Sync{} }, true},
		"only the sync key says so":     {func(s *State) { s.Memory.Leader = "" }, true},
		"nothing says so":               {func(s *State) { s.Memory.Leader, s.Store.View.Sync = "", events.Sync{} }, false},
		"it has seen another leader":    {func(s *State) { s.Memory.Leader = "b" }, false},
		"the sync key names another":    {func(s *State) { s.Store.View.Sync.Leader = "b" }, false},
		"it would end synchronous mode": {func(s *State) { s.Settings.Sync = false }, false},
		"its timeline is not known":     {func(s *State) { s.Postgres.State.Timeline = 0 }, false},
		"another was promoted since": {func(s *State) {
			s.Store.View.History = events.History{Version: 1, Lines: []events.HistoryLine{{Timeline: 1}}}
		}, false},
		"another was promoted by hand": {func(s *State) {
			s.Store.View.Members = []events.Member{{Name: "b", Timeline: 2}, {Name: "c", Timeline: 1}}
		}, false},
		"a standby is on its timeline":          {func(s *State) { s.Store.View.Members = []events.Member{{Name: "b", Timeline: 1}} }, true},
		"the operator tagged it nofailover":     {func(s *State) { s.Settings.Tags.NoFailover = true }, false},
		"a standby cluster may have been meant": {func(s *State) { s.Store.View.Config.Raw = []byte(`{"standby_cluster":"far"}`) }, false},
	} {
		e := &effects{State: &State{Self: "a", Settings: events.Settings{TTL: 30 * time.Second, Sync: true}, Memory: Memory{Leader: "a"}}}
		e.Store.View.Sync, e.Postgres.State.Timeline = events.Sync{Version: 1, Leader: "a"}, 1
		c.change(e.State)
		for range 2 { // the second time it has the tag already
			e.absorbConfig(events.ConfigChanged{Settings: events.Settings{ConfigVersion: 2}, Unusable: "no mode"})
			if why := e.whyNeverLeads(); (why == "") != c.races {
				t.Errorf("%s: it stands aside for %q", name, why)
			}
		}
	}
}

func TestTheFilesConfigurationIsRememberedWhileTheStoredOneIsInvalid(t *testing.T) {
	s := &State{Self: "b", Configuration: ConfigureWork{Unusable: "no mode"}, Memory: Memory{Cache: Cache{Config: []byte(`{"ttl":43}`)}}}
	s.Store.View = events.ClusterView{
		Leader: events.Leader{Name: "a", Version: 1}, Initialize: events.Initialize{Version: 1, SystemID: testSystemID},
		Config: events.DynamicConfig{Version: 2, Raw: []byte(`{"synchronous_mode":"some"}`)},
	}
	for range 2 {
		s.remember(s.Store.View)
		if string(s.Memory.Usable) != `{"ttl":43}` {
			t.Errorf("the last valid one is %s", s.Memory.Usable)
		}
	}
}
