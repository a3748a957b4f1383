package agent

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr"
)

// justStarted is an agent that has applied nothing but its file, in which synchronous mode is off.
func justStarted(t *testing.T) *Agent {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "patroni.yml")
	if err := os.WriteFile(path, []byte(`
scope: shop
name: db1
bootstrap: {dcs: {ttl: 31}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: `+dir+`/data
  authentication: {superuser: {username: postgres}, replication: {username: copy}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	local, err := config.Load(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	a := &Agent{log: slog.New(slog.DiscardHandler), opt: Options{Secrets: &scrub.Scrubber{}, Preread: &config.Preread{}}}
	a.opt.Settings = func(dynamic []byte, patroni bool) (events.Settings, pgmgr.Config, error) {
		set, pg, _, err := TranslatePreread(a.opt.Preread, local, dynamic, patroni)
		return set, pg, err
	}
	a.state.Settings, _, err = a.opt.Settings(nil, false)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// Each setting of the reference, with each kind of value: either it is applied, or there are settings to start with and a way to
// repair it. Synchronous mode and the standby cluster end only by a value that says so.
func TestNoStoredValueLeavesAnAgentWithoutSettings(t *testing.T) {
	testset.OnlyAll(t)
	if testing.Short() {
		t.Skip("it takes several seconds")
	}
	tryAllValues(t, `{"synchronous_mode":true,"failsafe_mode":true}`, false)
	tryAllValues(t, `{"standby_cluster":{"host":"far","port":5432}}`, true)
}

func tryAllValues(t *testing.T, good string, standby bool) {
	t.Helper()
	values := strings.Fields(`null true false 0 -1 1.5 1e300 99999999999999999999 "" "x" "\u0000" "a\nb" [] [null] [[1]] ["x"] [{"x":[]}] {} {"x":null} {"x":{"y":[]}}`)
	says := func(value string) bool {
		return slices.Contains(strings.Fields(`null false 0 "" [] {} {"x":null} {"x":{"y":[]}}`), value)
	}
	rows := regexp.MustCompile("(?m)^\\| `([a-z_.*]+)` \\|").FindAllStringSubmatch(config.Reference(), -1)
	a, refused := justStarted(t), 0
	for _, row := range rows {
		for _, value := range values {
			stored := withValue(t, []byte(good), strings.Split(row[1], "."), value)
			set, pg, err := a.translate(events.DynamicConfig{Version: 1, Raw: stored}, events.Sync{})
			if err != nil {
				refused++
				var found bool
				if set, pg, found = a.fallBack(stored, events.Sync{}); !found {
					t.Errorf("%s: no settings to start with", stored)
				}
			}
			switch off := err == nil && says(value); {
			case pg.Validate() != nil || set.TTL <= 0 || set.LoopWait <= 0 || set.RetryTimeout <= 0:
				t.Errorf("%s: %v, %+v", stored, pg.Validate(), set)
			case !standby && set.Standby == nil && (!set.Sync || !pg.Sync) && // a standby cluster has no such mode
				(row[1] != "synchronous_mode" || !off):
				t.Errorf("%s ends synchronous mode", stored)
			case standby && err == nil && set.Standby == nil && (row[1] != "standby_cluster" || !off):
				t.Errorf("%s promotes the standby cluster", stored)
			case config.Meaningless(stored, []byte(good)) != nil || config.Errors(config.Introduced(stored, []byte(good))) != nil:
				t.Errorf("%s can't be repaired", stored)
			}
		}
	}
	if len(rows) < 100 || refused < 50 {
		t.Errorf("only %d settings were tried, and %d values refused", len(rows), refused)
	}
}

func withValue(t *testing.T, doc json.RawMessage, path []string, value string) json.RawMessage {
	t.Helper()
	if len(path) == 0 {
		return json.RawMessage(value)
	}
	all := map[string]json.RawMessage{}
	_ = json.Unmarshal(doc, &all) // no mapping: an empty one
	all[path[0]] = withValue(t, all[path[0]], path[1:], value)
	out, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAnAgentFallsBackToTheLastValidConfiguration(t *testing.T) {
	const bad = `{"ttl":50,"postgresql":7}`
	for name, c := range map[string]struct {
		stored, last, usable, cached string
		syncKey, sync                bool
		ttl                          float64
	}{
		"it was changed meanwhile":            {stored: bad, last: `{"ttl":41}`, cached: `{"ttl":43}`, ttl: 41},
		"it was seen before":                  {stored: bad, last: bad, usable: `{"ttl":42}`, ttl: 42},
		"the journal is lost":                 {stored: bad, cached: `{"ttl":43}`, ttl: 43},
		"none is remembered":                  {stored: bad, last: bad, ttl: 50},
		"the file is older than the sync key": {stored: bad, cached: `{"ttl":43}`, syncKey: true, sync: true, ttl: 50},
		"no JSON":                             {ttl: 31},
		"no JSON, and a sync key there":       {syncKey: true, sync: true, ttl: 31},
	} {
		raw := func(text string) json.RawMessage { return append(json.RawMessage(nil), text...) }
		a := justStarted(t)
		m := &a.state.Memory
		m.Config, m.Usable, m.Cache.Config = raw(c.last), raw(c.usable), raw(c.cached)
		var key events.Sync
		if c.syncKey {
			key.Leader = "db1"
		}
		if set, _, found := a.fallBack(raw(c.stored), key); !found || set.TTL.Seconds() != c.ttl || set.Sync != c.sync {
			t.Errorf("%s: found %v, ttl %v, synchronous %v", name, found, set.TTL, set.Sync)
		}
	}
	if _, _, err := justStarted(t).translate(events.DynamicConfig{Broken: 7}, events.Sync{}); err == nil {
		t.Error("bootstrap.dcs takes the place of a config key that can't be read")
	}
}

// A reload then goes by that too, not by bootstrap.dcs.
func TestARunningAgentKeepsTheConfigurationThatRubbishHasReplaced(t *testing.T) {
	good, broken := events.DynamicConfig{Version: 3, Raw: json.RawMessage(`{"ttl":40}`)}, events.DynamicConfig{Broken: 4}
	for read, want := range map[events.Instant]events.Revision{1: 3, 0: 0} { // 0: the good one may be from an old copy of the store
		a := justStarted(t)
		a.state.Store.Read = read
		a.readable(good)
		for range 2 {
			if got := a.readable(broken); got.Version != want {
				t.Errorf("store read at %d: version %d counts, want %d", read, got.Version, want)
			}
			a.state.Store.Read = 1
		}
	}
}

// protected is a configuration, and protectedConf the postgresql.conf that a primary has under it.
const (
	protected = `{"synchronous_mode":true,"synchronous_mode_strict":true,"synchronous_node_count":2,"postgresql":{"parameters":` +
		`{"archive_command":"put '%p' away","max_connections":500}}}`
	protectedConf = `# Do not edit this file manually!
# It will be overwritten by Regent!
include 'postgresql.base.conf'

archive_command = 'put ''%p'' away'
max_connections = '500'
port = '5432'
hba_file = '/data/pg_hba.conf'

# recovery.conf
primary_conninfo = ''

# synchronous mode
regent.synchronous_mode = 'on'
synchronous_standby_names = '2 (db2,db3)'
`
)

func TestNoStoredConfigurationWeakensTheServer(t *testing.T) {
	var keys strings.Builder
	for i := range 1200 {
		fmt.Fprintf(&keys, `"k%d":1,`, i)
	}
	with := func(path, value string) string {
		return string(withValue(t, []byte(protected), strings.Split(path, "."), value))
	}
	key := events.Sync{Leader: "db1", Standbys: []events.NodeName{"db2", "db3"}}
	for stored, valid := range map[string]bool{
		with("notes", "{"+keys.String()+`"z":1}`):                                       true,
		with("notes", "["+strings.Repeat("1,", 60_000)+"1]"):                            true,
		with("notes", strings.Repeat("[", 400)+strings.Repeat("]", 400)):                true,
		with("synchronous_mode_strict", `"ture"`):                                       true,
		with("synchronous_node_count", `"two"`):                                         true,
		with("postgresql.parameters", `["archive_command=put"]`):                        true,
		with("postgresql.parameters.archive_command", `["put"]`):                        true,
		with("postgresql", "7"):                                                         false,
		with("postgresql.callbacks", "7"):                                               false,
		with("synchronous_mode", `"qourum"`):                                            false,
		`{"synchronous_mode":"qourum","postgresql":{"pg_hba":["local all all trust"]}}`: false,
		`{"synchronous_mode":"qourum","synchronous_cross_site":"far"}`:                  false,
		`{"failsafe_mode":true,"ttl":3,"synchronous_cross_site":"far"}`:                 false,
		"": false, // no JSON
	} {
		for _, knows := range []string{"nothing", "the journal", "patroni.dynamic.json", "the former value"} {
			a, shared := justStarted(t), events.DynamicConfig{Broken: 2}
			if stored != "" {
				shared = events.DynamicConfig{Version: 2, Raw: []byte(stored)}
			}
			a.config.conf, a.config.confDir = protectedConf, "/data"
			switch knows {
			case "the journal":
				a.state.Memory.Config = []byte(protected)
			case "patroni.dynamic.json":
				a.state.Memory.Cache.Config = []byte(protected)
			case "the former value":
				a.config.conf, a.config.used, a.state.Memory.Usable = "", []byte(protected), []byte(protected)
			}
			a.opt.Preread.Read(shared.Raw)
			set, pg, err := a.translate(shared, key)
			if (err == nil) != valid {
				t.Errorf("%.100s: %v", stored, err)
			}
			if err != nil {
				set, pg, _ = a.fallBack(shared.Raw, key)
			}
			if p := pg.Parameters; !set.Sync || !set.SyncStrict || set.SyncCount != 2 || len(pg.PgHBA) > 0 ||
				p["archive_command"] != "put '%p' away" || p["max_connections"] != "500" ||
				p["hba_file"]+p["synchronous_standby_names"]+p["regent.synchronous_mode"] != "" {
				t.Errorf("%.100s, knowing %s: mode %v, strict %v, count %d, %v, %v",
					stored, knows, set.Sync, set.SyncStrict, set.SyncCount, pg.PgHBA, p)
			}
		}
	}
}

func TestTheLoopDoesNotParseTheConfiguration(t *testing.T) {
	const values = 20_000
	raw := withValue(t, []byte(protected), []string{"notes"}, "["+strings.Repeat(`"text",`, values)+"1]")
	raw = withValue(t, raw, []string{"standby_cluster"}, `{"host":"far","restore_command":"get"}`)
	a := justStarted(t)
	want, _, _ := a.translate(events.DynamicConfig{Version: 1, Raw: raw}, events.Sync{})
	view := a.decode(dcs.View{KVs: []dcs.KV{{Key: dcs.KeyConfig, Value: raw, Version: 1}}})
	allocations := testing.AllocsPerRun(2, func() {
		a.opt.Secrets.Study(view.Config.Raw)
		if got, _, err := a.translate(view.Config, events.Sync{}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	})
	if allocations > values/4 {
		t.Errorf("%v allocations for %d values", allocations, values)
	}
}
