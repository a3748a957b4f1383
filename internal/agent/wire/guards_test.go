package wire

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// guard is a condition of a transaction. It serves a rule of docs/dev/SAFETY.md, by preventing a failure.
type guard struct{ condition, rule, prevents string }

// noRule marks a guard without which no guarantee would break.
const noRule = "none"

// row is one transaction of the member pg01.
type row struct {
	action fsm.Action
	guards []guard
	writes []string
}

// Each key has its own version in the table, so that a guard on the wrong one shows.
const (
	leaderAt, syncAt, configAt, failsafeAt, termAt = 11, 12, 13, 14, 15
	initializeAt, statusAt, failoverAt, historyAt  = 16, 17, 18, 19
)

func leaderKeyRows() []row {
	const late = "a request that arrives late takes the lock from a primary that leads again"
	acquisition := func(sync, config, failsafe string) []guard {
		return []guard{
			{"leader is absent", "S14", "two members win the race"},
			{"sync " + sync, "S14", "a standby leads that the last leader has dropped, and that lacks commits"},
			{"config " + config, "S14", "a member leads that has missed the start of synchronous mode, or of a DCS migration"},
			{"failsafe " + failsafe, "S12", "a member leads whose promise the primary doesn't ask for"},
		}
	}
	seizure := func(config, failsafe string) []guard {
		return []guard{
			{"leader is at 11 on L0", "S32", "a leader is deposed that has proved to be alive, or a later one"},
			{"sync is at 12", "S32", "the deposed leader commits without the standbys that have voted"},
			{"config " + config, "S32", "the leader goes on in maintenance mode, or in another DCS"},
			{"failsafe " + failsafe, "S32", "the leader goes on by promises"},
		}
	}
	deposed := events.Leader{Name: "pg02", Version: leaderAt, Lease: "L0"}
	claim := events.Sync{Version: syncAt, Leader: "pg01", Standbys: []events.NodeName{"pg02"}}
	seized := []string{"leader = pg01 on L1", `sync = {"leader":"pg01","quorum":0,"sync_standby":"pg02"}`}
	final := &events.FinalPosition{LSN: 9, End: 10, Timeline: 2}
	const finalStatus = `status = {"optime":9,"slots":{"old":1},"regent_final":{"lsn":9,"end":10,"timeline":2,"holders":[]}}`
	return []row{
		{
			fsm.AcquireLeader{Lease: "L1", Sync: syncAt, Config: configAt, Failsafe: failsafeAt, Optime: 9},
			acquisition("is at 12", "is at 13", "is at 14"), []string{"leader = pg01 on L1", `status = {"optime":9,"slots":{"old":1}}`},
		},
		{fsm.AcquireLeader{Lease: "L1"}, acquisition("is absent", "is absent", "is absent"), []string{"leader = pg01 on L1"}},
		{
			fsm.SeizeLeader{From: deposed, Lease: "L1", Sync: claim, Config: configAt, Failsafe: failsafeAt},
			seizure("is at 13", "is at 14"), seized,
		},
		{fsm.SeizeLeader{From: deposed, Lease: "L1", Sync: claim}, seizure("is absent", "is absent"), seized},
		{
			fsm.RetakeLeader{Lease: "L1", Version: leaderAt},
			[]guard{{"leader is at 11 on L1", "S33", "a member takes back a lock that it has released"}}, []string{"leader = pg01 on L1"},
		},
		{
			fsm.ReleaseLeader{Lease: "L1", Version: leaderAt, Optime: 9, Final: final},
			[]guard{{"leader is at 11 on L1", "S33", late}}, []string{"delete leader", finalStatus},
		},
		{
			fsm.ReleaseLeader{Lease: "L1"},
			[]guard{{"leader is pg01 on L1", "S24", "a former leader frees its successor's lock"}}, []string{"delete leader"},
		},
		{
			fsm.ReleaseLeader{Lease: "L1", Version: leaderAt, Optime: 9, Final: final, Forgotten: true},
			[]guard{
				{"leader is absent", "S27", "a final LSN is published while another member leads"},
				{"status is absent", "S27", "a final LSN is published after another member has led"},
			}, []string{finalStatus},
		},
		{fsm.ClearLeader{Version: leaderAt}, []guard{{"leader is at 11", "S33", late}}, []string{"delete leader"}},
		{
			fsm.HandOver{To: "pg02", ToLease: "L2", Lease: "L1", Version: leaderAt, Config: configAt, Optime: 9},
			[]guard{{"leader is at 11 on L1", "S33", late}, {"config is at 13", "S59", "the lock moves during a DCS migration"}},
			[]string{`status = {"optime":9,"slots":{"old":1}}`, "leader = pg02 on L2"},
		},
		{
			fsm.HandOver{To: "pg02", ToLease: "L2", Lease: "L1", Optime: 9},
			[]guard{
				{"leader is pg01 on L1", "S15", "a former leader gives its successor's lock away"},
				{"config is absent", "S59", "the lock moves during a DCS migration"},
			}, []string{`status = {"optime":9,"slots":{"old":1}}`, "leader = pg02 on L2"},
		},
	}
}

func leadersRows() []row {
	syncGuards := func(was string) []guard {
		return []guard{
			{"leader is pg01 on L1", "S30", "a former leader names standbys that lack its successor's commits"},
			{"sync " + was, "S30", "a stronger claim arrives after commits have stopped waiting for it"},
		}
	}
	failsafeGuards := func(was string) []guard {
		return []guard{
			{"leader is pg01 on L1", "S12", "a former leader lets members lead whom its successor doesn't ask"},
			{"failsafe " + was, "S12", "an older list of members replaces the one that the leader goes by"},
		}
	}
	statusGuard := guard{"leader is pg01 on L1", "S53", "the lag of a candidate is measured against a former leader's position"}
	members := []events.FailsafeMember{{Name: "pg02", APIURL: "http://b"}, {Name: "pg01", APIURL: "http://a"}}
	return []row{
		{
			fsm.WriteSync{Lease: "L1", Standbys: []events.NodeName{"pg02"}}, syncGuards("is absent"),
			[]string{`sync = {"leader":"pg01","quorum":0,"sync_standby":"pg02"}`},
		},
		{
			fsm.WriteSync{Lease: "L1", Version: syncAt, Delete: true, Term: fsm.WriteTerm{Term: 4, Version: termAt}},
			append(syncGuards("is at 12"), guard{"regent/term is at 15", "S29", "the term goes back"}),
			[]string{"delete sync", `regent/term = {"term":4}`},
		},
		{
			fsm.WriteFailsafe{Lease: "L1", Members: members}, failsafeGuards("is absent"),
			[]string{`failsafe = {"pg01":"http://a","pg02":"http://b"}`},
		},
		{fsm.WriteFailsafe{Lease: "L1", Version: failsafeAt}, failsafeGuards("is at 14"), []string{"delete failsafe"}},
		{fsm.WriteStatus{Lease: "L1", Optime: 9}, []guard{statusGuard}, []string{`status = {"optime":9,"slots":{}}`}},
		{
			fsm.WriteStatus{
				Lease: "L1", Version: statusAt, Optime: 9, Slots: []events.SlotAt{{Name: "s", LSN: 8}}, RetainSlots: []string{"pg02"}, Site: "east",
				SyncData: []events.SyncData{{Member: "pg02", ID: "d"}}, SlotLosses: []events.SlotLoss{{}},
			},
			[]guard{statusGuard, {"status is at 17", noRule, "a loss of a slot comes back after an operator has acknowledged it"}},
			[]string{`status = {"optime":9,"slots":{"s":8},"retain_slots":["pg02"],"current_site":"east",` +
				`"regent_data":{"pg02":{"id":"d","lsn":0}},"regent_slot_losses":[{"name":"","why":"","at":""}]}`},
		},
		{
			fsm.WriteHistory{Timeline: 2, Version: historyAt},
			[]guard{{"history is at 19", noRule, "a former leader removes its successor's timeline from the list"}},
			[]string{`history = [[1,100,"","2026-01-02T03:04:05.000000+00:00","pg01"]]`},
		},
	}
}

func anyMembersRows() []row {
	const twoClusters, editLost = "a second cluster is created", "an operator's edit is lost"
	request := fsm.RequestFailover{From: "pg01", To: "pg02", Site: "east", At: "soon", DropSlots: true}
	back := fsm.WriteBack{
		Term: events.Term{Number: 4, Behind: true, Version: termAt}, Initialize: events.Initialize{SystemID: "7", Version: initializeAt},
		JSON: "{}", Config: configAt, Leader: leaderAt,
	}
	return []row{
		{
			fsm.PublishMember{Member: events.Member{HandOff: "L1"}}, nil, // only this member writes its key
			[]string{`members/pg01 = {"conn_url":"","api_url":"","state":"","role":"","version":"","regent_lease":"L1"} on L1`},
		},
		{fsm.ClaimInitialize{}, []guard{{"initialize is absent", "S17", twoClusters}}, []string{"initialize = ", `regent/bootstrap = {"by":"pg01"}`}},
		{
			fsm.ClearInitialize{Version: initializeAt}, []guard{{"initialize is at 16", "S17", "a bootstrap is undone that was only slow"}},
			[]string{"delete initialize", "delete regent/bootstrap"},
		},
		{
			fsm.WriteInitialize{SystemID: "7", Version: initializeAt}, []guard{{"initialize is at 16", "S17", twoClusters}},
			[]string{"initialize = 7", "delete regent/bootstrap"},
		},
		{
			fsm.WriteInitialize{SystemID: "7"}, []guard{{"initialize is absent", "S17", twoClusters}},
			[]string{"initialize = 7", "delete regent/bootstrap"},
		},
		{
			fsm.RestoreInitialize{SystemID: "7"}, []guard{{"initialize is absent", "S29", "the identifier of another cluster is replaced"}},
			[]string{"initialize = 7"},
		},
		{fsm.WriteConfig{JSON: "{}"}, []guard{{"config is absent", "S29", editLost}}, []string{"config = {}"}},
		{fsm.WriteConfig{JSON: "{}", Version: configAt}, []guard{{"config is at 13", "S29", editLost}}, []string{"config = {}"}},
		{fsm.WriteTerm{Term: 4, Version: termAt}, []guard{{"regent/term is at 15", "S29", "the term goes back"}}, []string{`regent/term = {"term":4}`}},
		{
			back,
			[]guard{
				{"regent/term is at 15", "S29", "a member that remembers less overwrites one that remembers more"},
				{"initialize is at 16", "S29", "the identifier of another cluster is replaced"},
				{"config is at 13", "S29", editLost},
				{"leader is at 11", "S29", "the store is marked as behind under a new leader"},
			}, []string{`regent/term = {"term":4,"behind":true}`, "initialize = 7", "config = {}"},
		},
		{fsm.ClearFailover{Version: failoverAt}, []guard{{"failover is at 18", noRule, "a newer request is lost"}}, []string{"failover = {}"}},
		{
			request, nil, // the operator's last request counts, as in Patroni
			[]string{`failover = {"leader":"pg01","member":"pg02","scheduled_at":"soon","site":"east","regent_drop_slots":true}`},
		},
	}
}

func migrationRows() []row {
	configRead := guard{"config is at 13", "S59", "a migration goes on that was cancelled, or an operator's edit is lost"}
	leads := guard{"leader is pg01 on L1", "S59", "a former leader moves the cluster to a store in which it leads"}
	marker := func(rest string) []string {
		return []string{`config = {"ttl":30,"regent":{"move":{"epoch":"e1",` + rest + `}}}`}
	}
	copied := guard{"config is at 1", "S59", "a late copy overwrites a store that has become active"}
	return []row{
		{fsm.ClaimMove{Config: configAt, Lease: "L1"}, []guard{configRead, leads}, marker(`"phase":"both","by":"pg01","run":"r1"`)},
		{
			fsm.SwitchStore{Config: configAt, Lease: "L1", Sync: syncAt},
			[]guard{configRead, leads, {"sync is at 12", "S30", "the target becomes active with an outdated sync key"}}, marker(`"phase":"target"`),
		},
		{
			fsm.WithdrawMove{Config: configAt},
			[]guard{configRead, {"leader is absent", "S59", "the migration is cancelled under a leader that carries it out"}},
			[]string{`config = {"ttl":30}`},
		},
		{fsm.SettleMove{Config: configAt}, []guard{configRead}, marker(`"phase":"settled"`)},
		{
			fsm.AcquireTarget{Lease: "L1", Config: configAt},
			[]guard{
				{"leader is absent", "S14", "two members lead in the target"},
				{"config is at 13", "S59", "a late request wins an active store"},
			},
			[]string{"leader = pg01 on L1"},
		},
		{
			fsm.CopyTarget{Epoch: "e1", Config: configAt, Sync: syncAt}, // three transactions
			[]guard{
				{"config is absent", "S59", "a late copy overwrites a store that has become active"},
				{"initialize is absent", "S59", "the copy overwrites another cluster"}, copied, copied,
			},
			append(marker(`"phase":"incoming"`), "initialize = 7000000000000000001",
				"delete failover", "sync = {}", `regent/term = {"term":1}`, "delete failsafe"),
		},
	}
}

func allRows() []row {
	return slices.Concat(leaderKeyRows(), leadersRows(), anyMembersRows(), migrationRows())
}

// recorder is a store that accepts every transaction, and changes nothing.
type recorder struct {
	dcs.Store
	view dcs.View
	sent []dcs.Txn
}

func (r *recorder) View(context.Context, dcs.Consistency) (dcs.View, error) { return r.view, nil }

func (r *recorder) Commit(_ context.Context, t dcs.Txn) (events.Revision, error) {
	r.sent = append(r.sent, t)
	return events.Revision(len(r.sent)), nil
}

// migrating is the content of a store from which a migration has begun.
func migrating() dcs.View {
	return dcs.View{KVs: []dcs.KV{
		{Key: dcs.KeyConfig, Version: configAt, Value: []byte(`{"ttl":30,"regent":{"move":{"epoch":"e1","phase":"both"}}}`)},
		{Key: dcs.KeyInitialize, Version: initializeAt, Value: []byte("7000000000000000001")},
		{Key: dcs.KeySync, Version: syncAt, Value: []byte("{}")},
	}}
}

// transactions returns what the agent of pg01 sends for the action.
func transactions(t *testing.T, action fsm.Action) []dcs.Txn {
	s := &fsm.State{Self: "pg01", Run: "r1"}
	s.Store.View = dcs.Decode(migrating())
	switch act := action.(type) {
	case fsm.WriteHistory:
		return []dcs.Txn{History(s, act, []events.HistoryLine{{Timeline: 1, LSN: 100}}, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))}
	case fsm.RestoreInitialize:
		txn, _ := dcs.RestoreInitialize(dcs.View{}, act.SystemID)
		return []dcs.Txn{txn}
	case fsm.CopyTarget, fsm.AcquireTarget:
		target := &recorder{}
		if _, err := (Migration{Self: s.Self, Source: &recorder{view: migrating()}, Target: target}).Execute(t.Context(), action); err != nil {
			t.Fatal(err)
		}
		return target.sent
	}
	txn, err := Transaction(s, []byte(`{"optime":1,"slots":{"old":1}}`), action)
	if err != nil {
		t.Fatal(err)
	}
	return []dcs.Txn{txn}
}

func onLease(lease events.LeaseID) string {
	if lease == "" {
		return ""
	}
	return " on " + string(lease)
}

func guardText(g dcs.Guard) string {
	text := g.Key + " is"
	if g.Absent {
		text += " absent"
	}
	if g.Version != 0 {
		text += fmt.Sprint(" at ", uint64(g.Version))
	}
	if g.Value != nil {
		text += " " + *g.Value
	}
	return text + onLease(g.Lease)
}

func writeText(w dcs.Write) string {
	if w.Delete {
		return "delete " + w.Key
	}
	return w.Key + " = " + string(w.Value) + onLease(w.Lease)
}

func TestEveryWriteHasItsGuards(t *testing.T) {
	for _, r := range allRows() {
		var guards, writes, want []string
		for _, txn := range transactions(t, r.action) {
			if err := txn.Validate(); err != nil {
				t.Errorf("%#v: %v", r.action, err)
			}
			for _, g := range txn.Guards {
				guards = append(guards, guardText(g))
			}
			for _, w := range txn.Writes {
				writes = append(writes, writeText(w))
			}
		}
		for _, g := range r.guards {
			want = append(want, g.condition)
			if !slices.Contains(guards, g.condition) {
				t.Errorf("%s does not require that %s. Then %s (rule: %s).", r.action.Kind(), g.condition, g.prevents, g.rule)
			}
		}
		if !slices.Equal(guards, want) {
			t.Errorf("%s has the guards %q, and the table has %q", r.action.Kind(), guards, want)
		}
		if !slices.Equal(writes, r.writes) {
			t.Errorf("%s writes\n%s\nand the table has\n%s", r.action.Kind(), strings.Join(writes, "\n"), strings.Join(r.writes, "\n"))
		}
	}
}

func read(t *testing.T, pattern string) string {
	files, _ := filepath.Glob("../../../" + pattern)
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

// An action that neither works on PostgreSQL nor lacks an outcome may write a key. It needs a row, or a place in this list.
const writeNoKey = `RefreshView GrantLease RenewLease RevokeLease RevokeDeposed OpenTarget GrantTarget RenewTarget
	AskPosition ProbePeers AskFailsafe Checkpoint PrepareStop UnblockReplay BypassArchive EndBypass EndStream
	SyncSlots ExtendFence Disarm Configure Call`

func TestTheTableOfGuardsIsComplete(t *testing.T) {
	rules, known := read(t, "docs/dev/SAFETY.md"), strings.Fields(writeNoKey)
	for _, r := range allRows() {
		known = append(known, reflect.TypeOf(r.action).Name())
		for _, g := range r.guards {
			if g.rule != noRule && !strings.Contains(rules, "### "+g.rule+":") {
				t.Errorf("%s: there is no rule %s", r.action.Kind(), g.rule)
			}
		}
	}
	var declared []string
	declaration := regexp.MustCompile(`func \((\w+)\) traits\(\) traits\s+\{\s+return traits\{laneFree`)
	for _, m := range declaration.FindAllStringSubmatch(read(t, "fsm/*.go"), -1) {
		declared = append(declared, m[1])
	}
	for _, name := range slices.Concat(declared, known) {
		if !slices.Contains(known, name) {
			t.Errorf("fsm.%s has no row in the table of guards, and is not listed in writeNoKey", name)
		} else if !slices.Contains(declared, name) {
			t.Errorf("fsm.%s is listed here, but its traits were not found", name)
		}
	}
}
