package fsm

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/events"
)

const (
	otherSystemID = events.SystemID("7000000000000000002")
	inJournal     = `{"ttl":10}`
	inCache       = `{"ttl":20}`
)

type cacheCase func(s *State, start *events.AgentStarted)

// startedWithCache starts a member on an empty store. Its journal knows the cluster, and the file is as it wrote it, unless a case
// changes that.
func startedWithCache(changes ...cacheCase) *State {
	file := events.CacheFile{System: testSystemID, Data: "d", Sum: "written"}
	s, m := State{Scope: "demo", Phase: Init, Memory: Memory{System: testSystemID, Config: json.RawMessage(inJournal), Kind: kindOwn}}, New()
	s.observe(events.PostgresState{Data: events.DataDir{SystemID: file.System, ID: file.Data, CacheSum: file.Sum}})
	start := events.AgentStarted{Node: "b", Scope: "demo", Cache: &events.ConfigCache{File: file, Config: json.RawMessage(inCache)}}
	for _, change := range changes {
		change(&s, &start)
	}
	data := events.DataDir{Content: events.DataCluster, SystemID: testSystemID}
	if c := start.Cache; c != nil {
		data.SystemID, data.Restored = c.File.System, c.Restored
	}
	s, _ = m.Step(s, events.Entry{Event: start})
	s, _ = m.Step(s, events.Entry{Event: events.PostgresObserved{State: events.PostgresState{Data: data}}})
	return &s
}

func cacheChanged(_ *State, e *events.AgentStarted)   { e.Cache.File.Sum = "another" }
func cacheMissing(_ *State, e *events.AgentStarted)   { e.Cache.File.Sum, e.Cache.Config = "", nil }
func cacheRecovered(_ *State, e *events.AgentStarted) { e.Cache.File.Data = "" }
func cacheNoJournal(s *State, _ *events.AgentStarted) { *s = State{} }

func TestWhichConfigurationCountsInAnEmptyStore(t *testing.T) {
	released := func(s *State, _ *events.AgentStarted) { s.Memory.Cache = Cache{} }
	newScope := func(_ *State, e *events.AgentStarted) { e.Scope = "new" }
	unread := func(_ *State, e *events.AgentStarted) { e.Cache = nil }
	copied := func(s *State, e *events.AgentStarted) {
		trioDoing(Rewind{})(s)
		*s, _ = New().Step(*s, events.Entry{Event: events.Tick{}})
		e.Cache.File.Data = "copy"
	}
	foreign := func(_ *State, e *events.AgentStarted) { e.Cache.File.System = otherSystemID }
	restored := func(_ *State, e *events.AgentStarted) { e.Cache.Restored = true }
	absent := func(s *State, _ *events.AgentStarted) { s.Memory.Cache.File.Sum = "" }
	again := func(first ...cacheCase) cacheCase {
		return func(s *State, _ *events.AgentStarted) { *s = *startedWithCache(first...) }
	}
	for name, c := range map[string]struct {
		changes []cacheCase
		want    string // empty: bootstrap.dcs
	}{
		"the file could not be brought up to date": {nil, inJournal},
		"it was written before the cluster had a leader": {[]cacheCase{func(s *State, _ *events.AgentStarted) { s.Memory.Config = nil }},
			inCache},
		"a backup's file was replaced by hand":         {[]cacheCase{again(cacheNoJournal, restored), cacheChanged}, inCache},
		"it was taken over from Patroni":               {[]cacheCase{cacheNoJournal}, inCache},
		"the same, and restarted":                      {[]cacheCase{again(cacheNoJournal)}, inCache},
		"the same, and the file is damaged":            {[]cacheCase{again(cacheNoJournal), unread}, inCache},
		"the same, and the file is deleted":            {[]cacheCase{again(cacheNoJournal), cacheMissing}, ""},
		"the same, and a rewind took the file":         {[]cacheCase{again(cacheNoJournal), copied, cacheMissing}, inCache},
		"the same, and the data is another cluster's":  {[]cacheCase{again(cacheNoJournal), foreign, cacheMissing}, ""},
		"the file was edited":                          {[]cacheCase{cacheChanged}, inCache},
		"it was deleted":                               {[]cacheCase{cacheMissing}, ""},
		"it was deleted, and the scope is new":         {[]cacheCase{cacheMissing, newScope}, ""},
		"it was kept, and the scope is new":            {[]cacheCase{newScope}, inCache},
		"it was deleted, and put back":                 {[]cacheCase{again(cacheMissing)}, inCache},
		"a backup was recovered by hand":               {[]cacheCase{cacheRecovered, cacheChanged}, inCache},
		"the same, and its file was deleted":           {[]cacheCase{cacheRecovered, cacheMissing}, ""},
		"it is damaged":                                {[]cacheCase{unread}, inJournal},
		"an older release never wrote it":              {[]cacheCase{released, cacheMissing}, inJournal},
		"an older release left Patroni's":              {[]cacheCase{released}, inJournal},
		"it appeared without having been written":      {[]cacheCase{absent}, inJournal},
		"a copy or a rewind brought another":           {[]cacheCase{copied, cacheChanged}, inJournal},
		"a copy or a rewind brought none":              {[]cacheCase{copied, cacheMissing}, inJournal},
		"the data is another cluster's, with its file": {[]cacheCase{foreign, cacheChanged}, inCache},
		"it came with a restored backup":               {[]cacheCase{cacheNoJournal, restored}, ""},
		"the same, after the recovery":                 {[]cacheCase{again(cacheNoJournal, restored), cacheRecovered}, ""},
	} {
		if got := startedWithCache(c.changes...).Recall(events.ClusterView{}); string(got) != c.want {
			t.Errorf("%s: %q counts, want %q", name, got, c.want)
		}
	}
}

func TestAClusterWhoseKeysAndFileWereDeletedIsForgotten(t *testing.T) {
	knows := func(s *State, _ *events.AgentStarted) {
		s.Memory.Term, s.Memory.Members = 7, []events.Member{raceMember("a")}
	}
	older := events.ClusterView{Initialize: events.Initialize{Version: 1, SystemID: testSystemID}}
	keys, begun := older, older
	keys.Term.Number, begun.Leader = 7, events.Leader{Name: "a", Version: 2}
	for name, c := range map[string]struct {
		change    cacheCase
		views     []events.ClusterView
		forgotten bool
	}{
		"both were deleted":                                  {cacheMissing, []events.ClusterView{{}}, true},
		"the file was edited":                                {cacheChanged, []events.ClusterView{{}}, false},
		"the data was restored, and the keys deleted":        {cacheRecovered, []events.ClusterView{{}}, true},
		"the same, and another member leads already":         {cacheRecovered, []events.ClusterView{begun}, true},
		"the data was restored, and the keys are lost later": {cacheRecovered, []events.ClusterView{keys, {}}, false},
		"the store is a backup":                              {cacheMissing, []events.ClusterView{older}, false},
		"the keys are lost later":                            {cacheMissing, []events.ClusterView{keys, {}}, false},
	} {
		s := *startedWithCache(knows, c.change)
		s, _ = New().Step(s, events.Entry{Event: events.ClusterObserved{}}) // the embedded store's own copy, before it has caught up
		for _, v := range c.views {
			s, _ = New().Step(s, events.Entry{Event: events.ClusterObserved{View: v, Read: 1}})
		}
		if !c.forgotten && s.Memory.Cache.File.Data == "" && string(s.Recall(s.view())) != inJournal {
			t.Errorf("%s: the backup's configuration counts", name)
		}
		if s.storeOutdated() == c.forgotten || len(s.Peers()) == 0 != c.forgotten {
			t.Errorf("%s: the store counts as behind: %t, and its peers are %v", name, s.storeOutdated(), s.Peers())
		}
	}
}

func TestTheFileOfAnotherClusterOrABackupLeavesTheMemoryAlone(t *testing.T) {
	for _, found := range []events.ConfigCache{{File: events.CacheFile{System: otherSystemID}},
		{File: events.CacheFile{System: testSystemID}, Restored: true}} {
		m := Memory{
			System: testSystemID, Config: json.RawMessage(inJournal), Cache: Cache{File: events.CacheFile{System: testSystemID, Sum: "written"}},
		}
		m.readCache(&found)
		if string(m.Config) != inJournal {
			t.Errorf("after %+v it remembers %q", found, m.Config)
		}
	}
}

func TestTheFileCountsUntilTheStoreHasAConfiguration(t *testing.T) {
	s := startedWithCache(cacheNoJournal)
	s.Postgres = (Postgres{})
	if s.Recall(events.ClusterView{}) == nil {
		t.Error("it does not count before the first observation")
	}
	s.Postgres.Known, s.Postgres.State.Data.Content = true, events.DataEmpty
	if s.Recall(events.ClusterView{}) != nil {
		t.Error("it counts after the data is gone")
	}
	s.Postgres.State.Data.SystemID = testSystemID
	v := events.ClusterView{
		Revision: 9, Initialize: events.Initialize{Version: 1, SystemID: testSystemID}, Leader: events.Leader{Name: "a", Version: 2},
		Config: events.DynamicConfig{Version: 3, Raw: json.RawMessage(`{"ttl":30}`)},
	}
	if s.Recall(v) != nil {
		t.Error("it counts beside a config key")
	}
	s.remember(v)
	if string(s.Recall(events.ClusterView{})) != `{"ttl":30}` {
		t.Errorf("after another loss of the store %s counts", s.Recall(events.ClusterView{}))
	}
}

func TestTheFileMayNameAStandbyCluster(t *testing.T) {
	standby := func(_ *State, e *events.AgentStarted) { e.Cache.Config = json.RawMessage("{" + standbySection + "}") }
	inBootstrap := func(_ *State, e *events.AgentStarted) { e.Settings.Standby = remoteAt("far") }
	if !startedWithCache(cacheNoJournal, standby).ReadOnly() {
		t.Error("a member of Patroni's standby cluster may be promoted")
	}
	if startedWithCache(cacheNoJournal).ReadOnly() {
		t.Error("a member of an ordinary cluster may not be promoted")
	}
	if !startedWithCache(cacheMissing, inBootstrap).inStandbyCluster() || startedWithCache(inBootstrap).inStandbyCluster() {
		t.Error("bootstrap.dcs must count if the file was deleted, and only then")
	}
}

func TestWhatIsWrittenToTheFile(t *testing.T) {
	trioCases[string]{
		"the config key":                {trioAsIs, inCache},
		"what is remembered of it":      {func(s *State) { s.Store.View = events.ClusterView{} }, inJournal},
		"never bootstrap.dcs":           {func(s *State) { s.Store.View, s.Memory = events.ClusterView{}, Memory{} }, ""},
		"nothing from a local copy":     {func(s *State) { s.Store.Read = 0 }, ""},
		"nothing of another cluster":    {func(s *State) { s.Store.View.Initialize.SystemID = otherSystemID }, ""},
		"nothing into a new copy":       {func(s *State) { s.Postgres.State.Data.ID = "" }, ""},
		"nothing into a damaged rewind": {func(s *State) { s.Postgres.State.Data.Content = events.DataBroken }, ""},
	}.check(t, trioWith(func(s *State) {
		s.Store.Read, s.Store.View.Config = 1, events.DynamicConfig{Version: 1, Raw: json.RawMessage(inCache)}
		s.Postgres.State.Data.ID, s.Memory.System, s.Memory.Config = "d", testSystemID, json.RawMessage(inJournal)
	}), func(s *State) string { return string(s.ToCache()) })
}
