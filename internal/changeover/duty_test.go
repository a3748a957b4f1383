package changeover

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

const system = "7711118317991320207"

// restoring is a member's situation in a restore by a, with the old data in its directory.
func restoring(self events.NodeName, p Phase) situation {
	c := Change{Kind: Restore, Phase: p, From: Generation{System: system}, To: Generation{ID: "new", System: system}, Primary: "a", Last: "a", Former: "a"}
	r := Record{Serial: 5, Generation: c.To, Change: c}
	if p == Stopping || p == Building {
		r.Generation = c.From
	}
	return situation{self: self, record: r, note: Note{Record: r}, view: events.ClusterView{Initialize: events.Initialize{SystemID: system}}}
}

func TestOldDataIsBarredAlsoWhenTheStoreForgets(t *testing.T) {
	for _, p := range []Phase{Stopping, Building, Starting, Serving, Finished} {
		for _, self := range []events.NodeName{"a", "b"} {
			knows, late, bereft := restoring(self, p), restoring(self, p), restoring(self, p)
			late.note, bereft.record = Note{}, Record{}
			for i, s := range []situation{knows, late, bereft} {
				if want := self != "a" || p != Stopping; s.barred() != want {
					t.Errorf("%s, %s, case %d: barred is %t", self, p, i, !want)
				}
			}
		}
	}
}

func TestAnEarlierClustersRecordBarsNobody(t *testing.T) {
	s := restoring("b", Finished)
	if s.view.Initialize.SystemID = "7000000000000000001"; s.barred() {
		t.Error("it is barred")
	}
}

func TestNothingIsBuiltWhileAPrimaryMayRun(t *testing.T) {
	for name, c := range map[string]struct {
		view events.ClusterView
		want duty
	}{
		"all have left": {events.ClusterView{}, proceed},
		"a leader key":  {events.ClusterView{Leader: events.Leader{Name: "b"}}, rest},
		"a member key":  {events.ClusterView{Members: []events.Member{{Name: "c"}}}, rest},
		"failsafe mode": {events.ClusterView{Failsafe: events.Failsafe{Version: 3}}, rest},
		"its own key":   {events.ClusterView{Leader: events.Leader{Name: "a"}}, stop},
	} {
		s := restoring("a", Stopping)
		s.record.Change.Last, s.note.Aside, s.view = "b", true, c.view
		if got := s.duty(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

type serving struct{ Agent }

func (serving) Machine() Machine { return Machine{System: system} }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const ttl = 30 * time.Second

func member(t *testing.T, n Note) (*Member, dcs.Store) {
	dir, store := t.TempDir(), mem.New(func() events.Instant { return 1 }).Client("a")
	must(t, n.write(dir))
	m, err := New(Host{
		Name: "a", RunDir: dir, Store: store, Keeper: struct{ Keeper }{}, Log: slog.New(slog.DiscardHandler),
		Settings: func([]byte) (events.Settings, pgmgr.Config, error) {
			who := pgmgr.Credentials{Username: "postgres"}
			return events.Settings{TTL: ttl}, pgmgr.Config{Name: "a", DataDir: dir + "/data", RunDir: dir, Port: 1, Superuser: who, Replication: who}, nil
		},
	})
	must(t, err)
	return m, store
}

func TestALostRecordIsWrittenBack(t *testing.T) {
	r := restoring("a", Serving).record
	m, store := member(t, Note{Record: r, Has: r.Generation})
	m.agent = serving{}
	_, err := m.next(t.Context())
	must(t, err)
	v, err := store.View(t.Context(), dcs.Linearizable)
	must(t, err)
	if got, err := Read(v); err != nil || got.Serial != r.Serial || got.Generation != r.Generation {
		t.Errorf("the store has %+v, %v", got, err)
	}
}

func TestADecisionVoidsWhatWasJudgedBeforeIt(t *testing.T) {
	store := mem.New(func() events.Instant { return 1 }).Client("a")
	config, err := store.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte("{}"))}})
	must(t, err)
	decide := func(r *Record, v dcs.View, txn *dcs.Txn) error {
		r.Enter(Stopping, time.Now())
		Bar(v, txn)
		return nil
	}
	must(t, Update(t.Context(), store, 0, decide))
	if err := Update(t.Context(), store, 0, decide); !errors.Is(err, ErrOvertaken) {
		t.Errorf("a second decision: %v", err)
	}
	take := dcs.Txn{Guards: []dcs.Guard{{Key: dcs.KeyConfig, Version: config}}, Writes: []dcs.Write{dcs.Put(dcs.KeyLeader, []byte("b"))}}
	if _, err := store.Commit(t.Context(), take); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a try for the leader key: %v", err)
	}
}

func TestPaceTellsPercentRateAndTimeLeft(t *testing.T) {
	var p pace
	p.measure(pgmgr.Headway{Step: "copying"}, time.Unix(0, 0))
	got := p.measure(pgmgr.Headway{Step: "copying", Bytes: 1 << 30, Of: 4 << 30}, time.Unix(32, 0)).String()
	if want := "copying: 25% of 4.0 GB, 32.0 MB/s, 1m36s left"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// aside is member a, in a cluster with that record.
func aside(t *testing.T, r Record, n Note) (*Member, dcs.Store) {
	m, store := member(t, n)
	must(t, Update(t.Context(), store, 0, func(into *Record, _ dcs.View, txn *dcs.Txn) error {
		*into, txn.Writes = r, []dcs.Write{dcs.Put(dcs.KeyConfig, []byte("{}")), initialize(system)}
		return nil
	}))
	return m, store
}

func TestTheEndOfTheStopShutsEverybodyOut(t *testing.T) {
	r := restoring("a", Stopping).record
	r.Change.Last = "b"
	m, store := aside(t, r, Note{Record: r, Aside: true})
	before, err := store.View(t.Context(), dcs.Linearizable)
	must(t, err)
	_, err = m.next(t.Context())
	must(t, err)
	take := dcs.Txn{Guards: []dcs.Guard{asRead(before, dcs.KeyConfig)}, Writes: []dcs.Write{dcs.Put(dcs.KeyLeader, []byte("b"))}}
	if _, err := store.Commit(t.Context(), take); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("the last leader's try for the key: %v", err)
	}
	after, err := store.View(t.Context(), dcs.Linearizable)
	must(t, err)
	if id := dcs.Decode(after).Initialize.SystemID; !id.Valid() || id == system {
		t.Errorf("the system identifier is %q", id)
	}
}

func TestAFailsafePromiseIsWaitedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := restoring("a", Stopping).record
		r.Change.Last, r.Change.Named = "b", true
		m, store := aside(t, r, Note{Record: r, Aside: true})
		_, err := store.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyFailsafe, []byte("{}"))}})
		must(t, err)
		began := time.Now()
		if did, err := m.next(t.Context()); did != proceed || err != nil || time.Since(began) < ttl {
			t.Errorf("%q after %s: %v", did, time.Since(began), err)
		}
	})
}

func TestAnAgentKilledAfterTheExchangeForgetsTheOldJournal(t *testing.T) {
	r := restoring("a", Serving).record
	m, _ := aside(t, r, Note{Record: r, Aside: true, Has: r.Generation})
	_, err := m.Aside(t.Context())
	must(t, err)
	if n, err := ReadNote(m.RunDir); err != nil || !n.Fresh || n.Aside {
		t.Fatalf("the note is %+v, %v", n, err)
	}
	m.agent = serving{}
	if _, err := m.next(t.Context()); err != nil || m.Note().Fresh {
		t.Errorf("the next journal would be forgotten too (%v)", err)
	}
}
