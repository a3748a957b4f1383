package cutover

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/sandbox/recorded"
	"github.com/pgregent/regent/pgmgr"
)

// restoring is the record of a restore by a.
func restoring(p cutover.Phase) cutover.Record {
	c := cutover.Change{
		Kind: cutover.Restore, Phase: p, From: cutover.Generation{System: oldSystem}, To: cutover.Generation{ID: newID, System: oldSystem},
		Primary: "a", Last: "a", Former: "a",
	}
	r := cutover.Record{Serial: 5, Generation: c.To, Change: c}
	if p == cutover.Stopping {
		r.Generation = c.From
	}
	return r
}

type serving struct{ Agent }

func (serving) Machine() cutover.Machine { return cutover.Machine{System: oldSystem} }

// member is a, with its note and journal on a disk, in a cluster with that record.
func member(t *testing.T, r cutover.Record, n cutover.Note) (m *Member, dir string) {
	dir, store, log := t.TempDir(), mem.New(func() events.Instant { return 1 }).Client("a"), slog.New(slog.DiscardHandler)
	host := Postgres{RunDir: dir, Translate: func([]byte) (events.Settings, pgmgr.Config, error) {
		return events.Settings{TTL: ttl}, pgmgr.Config{}, nil
	}}
	must(t, host.WriteNote(n))
	must(t, Update(t.Context(), store, 0, func(into *cutover.Record, _ dcs.View, txn *dcs.Txn) error {
		*into, txn.Writes = r, []dcs.Write{dcs.Put(dcs.KeyConfig, []byte("{}")), initialize(oldSystem)}
		return nil
	}))
	m, err := New(Options{Name: "a", Store: store, Host: host, Journal: &DiskJournal{Dir: dir, Program: "p", Log: log}, Log: log})
	must(t, err)
	t.Cleanup(m.Journal.Close)
	return m, dir
}

func (m *Member) stored(t *testing.T) (dcs.View, cutover.Record) {
	v, err := m.Store.View(t.Context(), dcs.Linearizable)
	must(t, err)
	r, err := Read(v)
	must(t, err)
	return v, r
}

func TestALostRecordIsWrittenBack(t *testing.T) {
	r := restoring(cutover.Serving)
	m, _ := member(t, cutover.Record{}, cutover.Note{Record: r, Has: r.Generation})
	m.agent = serving{}
	must(t, m.next(t.Context()))
	if _, got := m.stored(t); got.Serial != r.Serial || got.Generation != r.Generation {
		t.Errorf("the store has %+v", got)
	}
}

func TestADecisionVoidsEarlierAttemptsToLead(t *testing.T) {
	m, _ := member(t, cutover.Record{}, cutover.Note{})
	before, _ := m.stored(t)
	decide := func(r *cutover.Record, v dcs.View, txn *dcs.Txn) error {
		r.Begin(cutover.Change{}, time.Now())
		Bar(v, txn)
		return nil
	}
	must(t, Update(t.Context(), m.Store, 0, decide))
	if err := Update(t.Context(), m.Store, 0, decide); !errors.Is(err, ErrOvertaken) {
		t.Errorf("a second decision: %v", err)
	}
	take := dcs.Txn{Guards: []dcs.Guard{asRead(before, dcs.KeyConfig)}, Writes: []dcs.Write{dcs.Put(dcs.KeyLeader, []byte("b"))}}
	if _, err := m.Store.Commit(t.Context(), take); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a try for the leader key: %v", err)
	}
}

func TestTheEndOfTheStopShutsEverybodyOut(t *testing.T) {
	r := restoring(cutover.Stopping)
	r.Change.Tell("a", func(report *cutover.Report) { report.Stopped = r.Serial })
	m, _ := member(t, r, cutover.Note{Record: r, Suspended: true})
	before, _ := m.stored(t)
	must(t, m.next(t.Context()))
	take := dcs.Txn{Guards: []dcs.Guard{asRead(before, dcs.KeyConfig)}, Writes: []dcs.Write{dcs.Put(dcs.KeyLeader, []byte("b"))}}
	if _, err := m.Store.Commit(t.Context(), take); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("the last leader's try for the key: %v", err)
	}
	if after, _ := m.stored(t); dcs.Decode(after).Initialize.SystemID != cutover.Closed {
		t.Errorf("the system identifier is %q", dcs.Decode(after).Initialize.SystemID)
	}
}

func TestAnAgentKilledAfterTheExchangeForgetsTheOldJournal(t *testing.T) {
	r := restoring(cutover.Serving)
	m, _ := member(t, r, cutover.Note{Record: r, Suspended: true, Has: r.Generation})
	_, err := m.Suspended(t.Context())
	must(t, err)
	if n, err := m.Host.ReadNote(); err != nil || !n.Fresh || n.Suspended {
		t.Fatalf("the note is %+v, %v", n, err)
	}
	m.agent = serving{}
	if err := m.next(t.Context()); err != nil || m.Note().Fresh {
		t.Errorf("the next journal would be forgotten too (%v)", err)
	}
}

func TestStepsAreJournaledWithoutSecretsAndReplayed(t *testing.T) {
	r := restoring(cutover.Serving)
	r.Change.Restore.Args = []string{"--key=s3cret"}
	m, dir := member(t, r, cutover.Note{Suspended: true, Has: r.Generation, Config: "s3cret"})
	_, err := m.Suspended(t.Context())
	must(t, err)
	if compared, _, err := replay.CheckSteps(dir, "p"); compared != 2 || err != nil {
		t.Errorf("%d steps are equal: %v", compared, err)
	}
	steps, err := replay.Steps(dir)
	must(t, err)
	if text, err := json.Marshal(steps); err != nil || strings.Contains(string(text), "s3cret") {
		t.Errorf("%s, %v", text, err)
	}
	m.Journal.Decided(steps[0].Situation, cutover.Decision{Step: cutover.Build})
	if _, _, err := replay.CheckSteps(dir, "p"); !errors.Is(err, replay.ErrDiffers) {
		t.Errorf("a step that doesn't follow from its input: %v", err)
	}
}

func TestConsumersOfLogicalSlotsGetAnAlarm(t *testing.T) {
	slots := []events.PermanentSlot{{Name: "cdc", Database: "shop", Plugin: "pgoutput"}, {Name: "physical"}}
	for name, c := range map[string]struct {
		change cutover.Change
		want   string
	}{
		"a restore":          {cutover.Change{Kind: cutover.Restore}, "earlier cdc"},
		"an upgrade from 16": {cutover.Change{Kind: cutover.Upgrade, From: cutover.Generation{Major: 16}}, "earlier cdc"},
		"an upgrade from 17": {cutover.Change{Kind: cutover.Upgrade, From: cutover.Generation{Major: 17}}, "earlier"},
		"a revert":           {cutover.Change{Kind: cutover.Restore, Back: true, Served: true}, "earlier cdc"},
		"a revert of a hold": {cutover.Change{Kind: cutover.Restore, Back: true, Served: true, Hold: true}, "earlier"},
		"a failure":          {cutover.Change{Kind: cutover.Restore, Back: true}, "earlier"},
	} {
		old := dcs.EncodeStatus(nil, dcs.StatusData{Optime: 8, SlotLosses: []events.SlotLoss{{Name: "earlier"}}})
		var got []string
		for _, loss := range dcs.Decode(dcs.View{KVs: []dcs.KV{{Key: dcs.KeyStatus, Value: openingStatus(&c.change, old, slots)}}}).
			Status.SlotLosses {
			got = append(got, loss.Name)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("after %s: %q", name, got)
		}
	}
}

// The note contains the store's record. The released version's own code wrote this sample, with every field set.
func TestWhatTheFormerReleaseStoredOpensWhole(t *testing.T) {
	from, into := Postgres{RunDir: "testdata/722baba"}, Postgres{RunDir: t.TempDir()}
	n, err := from.ReadNote()
	must(t, errors.Join(err, into.WriteNote(n)))
	was, err := os.ReadFile(filepath.Join(from.RunDir, noteName))
	must(t, err)
	if is, err := os.ReadFile(filepath.Join(into.RunDir, noteName)); err != nil || !bytes.Equal(is, was) {
		t.Errorf("written again it is\n%s, not\n%s (%v)", is, was, err)
	}
	if d := cutover.Next(cutover.Situation{Self: "pg2", Record: n.Record, Note: n}); d.Step != cutover.Exchange {
		t.Errorf("the interrupted exchange goes on with %v", d)
	}
}

func TestTheRecordOf567c756OpensWhole(t *testing.T) {
	from := Postgres{RunDir: filepath.Join(recorded.Member(t), "run")}
	n, err := from.ReadNote()
	must(t, err)
	was, err := os.ReadFile(filepath.Join(from.RunDir, noteName))
	must(t, err)
	recorded.Whole(t, was, n)
	if c := n.Record.Change; c.Format != 2 || !c.Reuse || c.To.Major != 17 || c.Phase != cutover.Serving {
		t.Errorf("%+v", c)
	}
}

func TestTheRecordOfD22623aOpensWhole(t *testing.T) {
	from := Postgres{RunDir: filepath.Join(recorded.SiteMember(t), "run")}
	n, err := from.ReadNote()
	must(t, err)
	was, err := os.ReadFile(filepath.Join(from.RunDir, noteName))
	must(t, err)
	recorded.Whole(t, was, n)
	if c := n.Record.Change; c.Reports[recorded.SiteName].Format != 3 || c.Phase != cutover.Serving {
		t.Errorf("%+v", c)
	}
}

func TestTheRecordOfA7e6c35OpensWhole(t *testing.T) {
	from := Postgres{RunDir: filepath.Join(recorded.JoinedMember(t), "run")}
	n, err := from.ReadNote()
	must(t, err)
	recorded.WholeFile(t, filepath.Join(from.RunDir, noteName), n)
}

func TestTheRecordOf0eb5a2fOpensWhole(t *testing.T) {
	from := Postgres{RunDir: filepath.Join(recorded.QuorumMember(t), "run")}
	n, err := from.ReadNote()
	must(t, err)
	recorded.WholeFile(t, filepath.Join(from.RunDir, noteName), n)
	if c := n.Record.Change; c.Reports[recorded.QuorumName].Format != cutover.ArchiveFormat || c.To.Major != 17 {
		t.Errorf("%+v", c)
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
