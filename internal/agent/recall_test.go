package agent

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// restarted returns an agent that has begun a run with that memory, and a function that passes it an event. Its
// actions are cancelled before they begin.
func restarted(t *testing.T, memory fsm.Memory) (*Agent, func(events.Event)) {
	t.Helper()
	file := justStarted(t)
	set, cfg, err := file.opt.Settings(nil, false)
	if err != nil {
		t.Fatal(err)
	}
	o := file.opt
	o.Name, o.Log, o.Snapshots, o.Resume = "db1", file.log, &SnapshotSource{}, fsm.State{Memory: memory}
	o.Store, o.Keeper = mem.New(mono.Now).Client("db1"), NewKeeper(keeper.LaunchConfig{}, o.Log)
	if o.Postgres, err = pgmgr.New(cfg, o.Keeper, o.Log); err != nil {
		t.Fatal(err)
	}
	if o.Journal, _, err = journal.Open(t.TempDir(), journal.Options{}); err != nil {
		t.Fatal(err)
	}
	a := New(o)
	a.timer = time.NewTimer(time.Hour)
	t.Cleanup(a.work.Wait)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	a.step(ctx, events.AgentStarted{Node: o.Name, Scope: "shop", Settings: set})
	return a, func(ev events.Event) { a.take(ctx, ev) }
}

// The first observations arrive in any order. No order may let the agent act on bootstrap.dcs, or on the keys of a
// backup, if it remembers newer ones. But what it remembers of other data must not count.
func TestWhatIsRememberedCountsFromTheFirstDecision(t *testing.T) {
	const system, other = "7000000000000000001", "7000000000000000002"
	memory := fsm.Memory{
		System: system, Term: 5, Config: json.RawMessage(`{"pause":true,"synchronous_mode":true}`),
		Sync: events.Sync{Version: 40, Leader: "db2"},
	}
	backup := events.ClusterView{
		Revision: 30, Initialize: events.Initialize{Version: 1, SystemID: system}, Term: events.Term{Version: 22, Number: 4},
		Config: events.DynamicConfig{Version: 20, Raw: json.RawMessage(`{"ttl":30}`)}, Sync: events.Sync{Version: 21, Leader: "db1"},
	}
	for name, c := range map[string]struct {
		view events.ClusterView
		data events.SystemID
	}{
		"empty store":    {events.ClusterView{Revision: 60}, system},
		"restored store": {backup, system},
		"other data":     {events.ClusterView{Revision: 60}, other},
	} {
		for _, order := range []string{
			"keeper data read", "keeper read data", "data keeper read", "data read keeper", "read keeper data", "read data keeper",
			"keeper watch data read", "keeper data watch read", "keeper read watch data",
		} {
			t.Run(name+"/"+order, func(t *testing.T) {
				a, take := restarted(t, memory)
				for what := range strings.FieldsSeq(order) {
					take(map[string]events.Event{
						"keeper": events.KeeperFound{},
						"watch":  events.ClusterObserved{View: c.view},
						"read":   events.ClusterObserved{View: c.view, Read: mono.Now()},
						"data": events.PostgresObserved{
							Began: mono.Now(), State: events.PostgresState{Data: events.DataDir{Content: events.DataCluster, SystemID: c.data}},
						},
					}[what])
				}
				s, remembered := a.Snapshot(), c.data == system
				if leader := s.Store.View.Sync.Leader; s.Settings.Sync != remembered || (leader == "db2") != remembered {
					t.Errorf("synchronous mode is %v, and the sync key names the leader %q", s.Settings.Sync, leader)
				}
				if idle := s.Last.Status == "PAUSE: postgres is not running"; idle != remembered {
					t.Errorf("phase %s: %s", s.Phase, s.Last.Status)
				}
			})
		}
	}
}
