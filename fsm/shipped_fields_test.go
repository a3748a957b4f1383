package fsm

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// A rule that reads a field which is always empty in the simulator is never simulated.

// setFields gives each field a value that is not zero.
func setFields(v reflect.Value, name string) {
	switch {
	case v.Type() == reflect.TypeFor[json.RawMessage]():
		v.SetBytes([]byte(`{"` + name + `":true}`))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			setFields(v.Field(i), v.Type().Field(i).Name)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setFields(v.Index(0), name)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(len(name)))
	case v.CanUint():
		v.SetUint(uint64(len(name)))
	default:
		v.SetString(name)
	}
}

func TestEveryFieldOfTheMemberKeyReachesTheSimulator(t *testing.T) {
	w := newWorld(t, 1, 1, args{})
	n := w.nodes[0]
	var sent events.Member
	setFields(reflect.ValueOf(&sent).Elem(), "")
	n.s.Self, sent.Name, sent.Lease, sent.Tags = n.name, n.name, sent.HandOff, tags(`{"nosync":true}`)
	sent.Grace = 0 // the store on Kubernetes adds it
	if _, err := n.client.Grant(t.Context(), sent.Lease, time.Minute); err != nil {
		t.Fatal(err)
	}
	n.call(Ordered{Action: PublishMember{Member: sent}}, w.now)
	raw, _ := n.client.View(t.Context(), dcs.Linearizable)
	key, _ := raw.Get(dcs.MemberKey(n.name))
	read, _ := w.decode(raw).Member(n.name)
	onlyForPatronisTools := []string{"ProxyURL", "PendingReason", "ScheduledRestart"}
	for field, want := range reflect.ValueOf(sent).Fields() {
		got := reflect.ValueOf(read).FieldByName(field.Name)
		if slices.Contains(onlyForPatronisTools, field.Name) {
			if !bytes.Contains(key.Value, []byte(field.Name)) {
				t.Errorf("%s is not written: %s", field.Name, key.Value)
			}
		} else if !reflect.DeepEqual(got.Interface(), want.Interface()) {
			t.Errorf("%s is published as %v, and read as %v", field.Name, want, got)
		}
	}
}

func TestEveryFieldOfAPeersAnswerReachesTheSimulator(t *testing.T) {
	const now, ttl = events.Instant(time.Hour), 30 * time.Second
	data := events.DataDir{Content: events.DataCluster, SystemID: testSystemID, ID: "data", CheckpointLSN: 50, CheckpointTimeline: 2}
	standby := events.PostgresState{Running: true, Ready: true, InRecovery: true, Timeline: 2, Received: 90, Replayed: 80, Data: data}
	reached := map[string]bool{"RoundTrip": true, "OtherName": true, "Foreign": true} // the asker finds these out itself
	// Each case changes a standby that follows, and what is read from it.
	for name, change := range map[string]func(s *State, server *events.PostgresState, want *events.Peer){
		"it follows": func(*State, *events.PostgresState, *events.Peer) {},
		"it is a primary": func(_ *State, p *events.PostgresState, want *events.Peer) {
			p.InRecovery, p.Position = false, 70
			want.Primary, want.Position, want.Replayed = true, 70, 0
		},
		"it replays, and a query holds it up": func(_ *State, p *events.PostgresState, want *events.Peer) {
			p.Replaying, p.ReplayBlockedBy = true, "a query"
			want.AtLeast, want.ReplayBlocked = true, true
		},
		"it may not lead": func(s *State, p *events.PostgresState, want *events.Peer) {
			s.Settings.Tags, p.Watchdog = tags(`{"nofailover":true}`), "there is none"
			want.Tags.NoFailover, want.Barred = true, true
		},
		"its store is unreachable": func(s *State, _ *events.PostgresState, want *events.Peer) {
			s.Store.Read, want.HasStore = now.Add(-ttl-time.Second), false
		},
		"it was promoted by hand, and has voted": func(s *State, p *events.PostgresState, want *events.Peer) {
			s.Postgres.Wrote, s.Memory.Leader, s.Vote.Stage, s.Vote.Sync, p.Parent, p.ForkedAt = true, "pg01", takeover.Given, 7, 1, 40
			want.Detached, want.OwnTimeline, want.LeftHistoryAt = new(events.Revision(7)), true, 40
		},
		"its server is down": func(s *State, p *events.PostgresState, want *events.Peer) {
			*p, s.Yields = events.PostgresState{Data: data}, "it does not start"
			want.Reachable, want.State, want.Why, want.Yields = false, "stopped", "its PostgreSQL does not answer (stopped)", s.Yields
			want.Position, want.Replayed, want.AtLeast = 50, 0, true
		},
		"it has no data": func(_ *State, p *events.PostgresState, want *events.Peer) {
			*p = events.PostgresState{Data: events.DataDir{Content: events.DataEmpty}}
			want.Reachable, want.State, want.Why, want.NoData = false, "stopped", "its PostgreSQL does not answer (stopped)", true
			want.Timeline, want.Position, want.Replayed, want.AtLeast, want.DataID, want.System, want.Term = 0, 0, 0, true, "", "", 0
		},
	} {
		s, server := State{Self: "pg02", Phase: Following, Path: "/service/demo/", Arrived: "e1"}, standby
		s.Store.Read, s.Memory.System, s.Memory.Term, s.Memory.Sync.Version = now.Add(-ttl), testSystemID, 3, 4
		want := events.Peer{
			Name: "pg02", Answered: true, Reachable: true, State: "running", Timeline: 2, Position: 90, Replayed: 80, Tags: tags(""),
			DataID: "data", System: testSystemID, Path: s.Path, HasStore: true, Term: 3, SyncSeen: 4, Arrived: "e1",
		}
		change(&s, &server, &want)
		got, _, err := Shipped.Ask(&s, &server, now, time.Unix(1e9, 0), ttl)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", name, err, got, want)
		}
		for field, value := range reflect.ValueOf(got).Fields() {
			reached[field.Name] = reached[field.Name] || !value.IsZero()
		}
	}
	for field, ok := range reached {
		if !ok {
			t.Errorf("no simulated peer reports %s; wire.Peer must read it, and a case above must show that", field)
		}
	}
}
