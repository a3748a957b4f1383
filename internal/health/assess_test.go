package health

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// trio is a healthy asynchronous cluster that a leads.
type trio struct {
	*Cluster
	a, b, c *Report
}

func newTrio() trio {
	c := &Cluster{Scope: "shop", View: events.ClusterView{Leader: events.Leader{Name: "a"}}}
	for _, name := range []events.NodeName{"a", "b", "c"} {
		key := events.Member{Name: name, State: "running", APIURL: "http://" + string(name)}
		c.View.Members = append(c.View.Members, key)
		c.Reports = append(c.Reports, Report{
			Member: name, Key: key, Phase: fsm.Following, Doing: string(name) + " does something.", Answers: true, Streaming: true,
			Position: 1 << 32, Replayed: 1 << 32, Rules: Rules{TTL: 30 * time.Second, MaximumLag: 1 << 20},
			Readiness: &Readiness{Checked: time.Unix(1, 0)},
		})
	}
	w := trio{c, &c.Reports[0], &c.Reports[1], &c.Reports[2]}
	w.c.Key.Tags.FailoverPriority = 2
	w.a.Phase, w.a.Primary, w.a.Leads, w.a.Streaming, w.a.Successors = fsm.Leading, true, true, false, []events.NodeName{"c", "b"}
	return w
}

func (w trio) synchronous(standbys ...events.NodeName) {
	w.a.Rules.Synchronous, w.a.Needed, w.a.Synchronous, w.View.Sync = true, 1, standbys, events.Sync{Leader: "a", Standbys: standbys}
}

// voters gives the store a voter on each of the hosts, which are named like the members. The first voter is down.
func (w trio) voters(embedded bool, hosts ...string) {
	for i, m := range w.View.Members {
		w.View.Members[i].APIURL = "http://" + string(m.Name) + ":8008/patroni"
	}
	w.a.StoreVoters = nil
	for _, host := range hosts {
		v := StoreVoter{Name: host, Addr: host + ":2380", Embedded: embedded}
		if !embedded {
			v.Name = "etcd-" + host
		}
		w.a.StoreVoters = append(w.a.StoreVoters, v)
	}
	w.a.StoreDown = []StoreServer{{Name: w.a.StoreVoters[0].Name}}
}

func lose(r *Report) { *r = Report{Member: r.Member, Unreachable: "no answer came in time"} }

func find(r *Report, code Code) { r.Readiness.Findings = []Finding{{code, "It is so", "Change it"}} }

type verdictCase struct {
	name      string
	change    func(trio)
	worst     Code
	writable  Answer
	successor events.NodeName
	words     string
}

var noStore = trouble(StoreUnreachable, "the store doesn't answer", restoreStore)

var blocked = trouble(ReplayBlocked, "replay waits for a query", "End it.")

var verdicts = []verdictCase{
	{"healthy", func(trio) {}, "", Yes, "c", "a is the primary, and all is well"},
	{"busy", func(w trio) { w.a.Position += 5 << 20 }, "", Yes, "c", "it lacks 5.0 MB"},
	{"an import", func(w trio) { w.a.Import = &Import{Lag: new(int64(5 << 30))} }, "", Yes, "c", "Import: The copy is 5.0 GB of WAL behind"},
	{"a stalled import", func(w trio) { w.a.Import = &Import{Stall: "it is so"} }, ImportStalled, Yes, "c", "Cause: it is so"},
	{"a slow import", func(w trio) { w.a.Import = &Import{Growing: true} }, ImportLagging, Yes, "c", "--abandon"},
	{"a lock queue", func(w trio) { w.a.Sessions.Queue = &Queue{Waiting: 3, For: 29, Holder: Session{PID: 7}} }, LockQueue, Yes, "c",
		"a lock holds up some clients"},
	{"a queue that fills the server", func(w trio) {
		w.a.Sessions = Sessions{Queue: &Queue{Waiting: 90}, Connections: &Connections{Used: 95, Limit: 97}}
	}, LockQueue, Yes, "c", "As a result:\n    WARNING [connections-near-limit]"},
	{"an old transaction", func(w trio) { w.b.Sessions.Old = &Session{Prepared: "731", Open: 9000} }, OldTransaction, Yes, "c",
		"prepared 2h30m0s ago"},
	{"synchronous", func(w trio) { w.synchronous("b") }, "", Yes, "b", "No acknowledged commit would be lost"},
	{"all nofailover", func(w trio) { w.b.Key.Tags.NoFailover, w.c.Key.Tags.NoFailover = true, true }, NoSuccessor, Yes, "",
		"c is tagged nofailover"},
	{"replay paused", func(w trio) { w.c.ReplayPaused, w.c.Replayed = true, w.c.Position-107<<20 }, ReplayPaused, Yes, "b",
		"has yet to replay 107"},
	{"much to replay", func(w trio) { w.synchronous("c"); w.c.ReplayPaused, w.c.Replayed = true, w.c.Position-107<<20 }, ReplayPaused, Yes,
		"c", "the replay of 107"},
	{"far behind", func(w trio) { w.c.Position -= 1 << 30 }, Lagging, Yes, "b", "c is behind"},
	{"all behind the published position", func(w trio) { w.View.Status.Optime = w.a.Position + 9<<20 }, Lagging, Yes, "",
		"maximum_lag_on_failover"},
	{"strict without a standby", func(w trio) { w.synchronous() }, CommitsBlocked, No, "", "Clients cannot write"},
	{"synchronous without a standby", func(w trio) { w.synchronous(); w.a.Needed = 0 }, NoSuccessor, Yes, "", "commits wait for no standby"},
	{"frozen synchronous standby", func(w trio) { w.synchronous("b"); lose(w.b) }, CommitsBlocked, Unknown, "", "may be waiting"},
	{"frozen WAL receiver", func(w trio) { w.synchronous("b"); w.a.Unconfirmed = true }, CommitsBlocked, No, "b", "confirms no WAL"},
	{"local commits", func(w trio) { w.synchronous("b"); w.a.Needed, w.a.LocalCommit = 0, true }, NotSynchronous, Yes, "b",
		"commits could be lost"},
	{"blocked without the store", func(w trio) { w.synchronous(); w.a.Trouble = noStore }, CommitsBlocked, No, "",
		"another standby without the store"},
	{"remote_apply", func(w trio) { w.synchronous("b"); w.a.RemoteApply, w.b.ReplayPaused = true, true }, CommitsBlocked, No, "b",
		"remote_apply"},
	{"too few votes", func(w trio) { w.synchronous("b", "c"); w.View.Sync.Quorum = 1; lose(w.c) }, MemberUnreachable, Yes, "",
		"only 1 answer"},
	{"demoted without the store", func(w trio) {
		w.StoreError, w.a.Phase, w.a.Primary, w.a.Leads = "no majority", fsm.Following, false, false
		w.a.Trouble, w.b.Trouble, w.c.Trouble = noStore, noStore, noStore
	}, StoreUnreachable, No, "", "Clients cannot write.\nCRITICAL [store-unreachable] a can't reach the store"},
	{"one standby without the store", func(w trio) { w.c.Trouble = noStore }, StoreUnreachable, Yes, "b", "reached from c"},
	{"dead leader", func(w trio) { lose(w.a) }, LeaderUnreachable, Unknown, "c", "within 30s"},
	{"dead for a while", func(w trio) { lose(w.a); w.LeaderMissed = 12 * time.Second }, LeaderUnreachable, Unknown, "c", "within 18s"},
	{"a leader behind a firewall", func(w trio) { lose(w.a); w.LeaderMissed = 2 * time.Minute }, LeaderUnreachable, Unknown, "c",
		"still renewed"},
	{"a server of the store is down", func(w trio) {
		w.a.StoreDown = []StoreServer{{"e2", "e2:2380", "refused"}}
	}, StoreDegraded, Yes, "c", "e2:2380"},
	{"a voter is missing", func(w trio) { w.a.StoreDown = []StoreServer{{Name: "c"}}; lose(w.c) }, MemberUnreachable, Yes, "b",
		"c is missing"},
	{"the majority needs the leader's agent", func(w trio) { w.voters(true, "c", "a", "b"); lose(w.c) }, MemberUnreachable, Yes, "",
		"the store would lose its majority together with a"},
	{"only a standby knows the voters", func(w trio) {
		w.voters(true, "c", "a", "b")
		w.a.StoreVoters, w.b.StoreVoters = nil, w.a.StoreVoters
		lose(w.c)
	}, MemberUnreachable, Yes, "", "lose its majority"},
	{"the witness is down", func(w trio) { w.voters(true, "w", "a", "b") }, StoreDegraded, Yes, "", "WARNING [no-successor]"},
	{"one of four voters is down", func(w trio) { w.voters(true, "w", "a", "b", "c") }, StoreDegraded, Yes, "", "lose its majority"},
	{"one of five voters is down", func(w trio) { w.voters(true, "w", "a", "b", "c", "x") }, StoreDegraded, Yes, "c", "c would take over"},
	{"the leader is no voter", func(w trio) { w.voters(true, "w", "b", "c") }, StoreDegraded, Yes, "c", "c would take over"},
	{"etcd on the members' hosts", func(w trio) { w.voters(false, "c", "a", "b") }, StoreDegraded, Yes, "", "lose its majority"},
	{"etcd is down on the leader's host", func(w trio) { w.voters(false, "a", "b", "c") }, StoreDegraded, Yes, "c", "c would take over"},
	{"etcd on its own hosts", func(w trio) { w.voters(false, "x", "y", "z") }, StoreDegraded, Yes, "c", "c would take over"},
	{"members share a host", func(w trio) {
		w.voters(false, "c", "a", "b")
		w.View.Members[1].APIURL = "http://a:8009/patroni"
	}, StoreDegraded, Yes, "c", "c would take over"},
	{"replay stands", func(w trio) { w.c.ReplayStands, w.c.Replayed = true, w.c.Position-37<<20 }, Lagging, Yes, "b",
		"Replay doesn't advance on c"},
	{"room on the disk", func(w trio) { w.a.Disks = []Disk{{Dir: "/pg", Free: 90 << 30, Size: 4 << 40}} }, "", Yes, "c", "all is well"},
	{"disk nearly full", func(w trio) { w.a.Disks = []Disk{{Dir: "/pg", Free: 70 << 30, Size: 4 << 40}} }, DiskFull, Yes, "c", "nearly full"},
	{"disk full", func(w trio) { w.a.Disks = []Disk{{Dir: "/pg", Size: 4 << 40}} }, DiskFull, Unknown, "c", "/pg on a is full"},
	{"disk read-only", func(w trio) { w.b.Disks = []Disk{{Dir: "/pg", ReadOnly: true}} }, DiskReadOnly, Yes, "c", "dmesg"},
	{"dead leader without a successor", func(w trio) { lose(w.a); lose(w.b); lose(w.c) }, LeaderUnreachable, Unknown, "", "Bring it back"},
	{"nobody asked", func(w trio) { w.Reports = nil }, LeaderUnreachable, Unknown, "", "not asked"},
	{"no leader", func(w trio) { w.View.Leader.Name = ""; lose(w.a) }, NoPrimary, No, "c", "Nobody leads"},
	{"two primaries", func(w trio) { w.b.Primary, w.b.Key.Tags.NoFailover = true, true }, TwoPrimaries, Yes, "", "a, b"},
	{"a key has expired", func(w trio) { w.a.Missing = []Absent{{Name: "d"}} }, MemberUnreachable, Yes, "c", "d is missing"},
	{"paused", func(w trio) { w.a.Rules.Paused = true }, MaintenanceMode, Yes, "", "regent resume"},
	{"read only", func(w trio) { find(w.a, ReadOnlyDefault) }, ReadOnlyDefault, No, "c", "Change it."},
	{"pre_promote", func(w trio) { find(w.c, PromotionBlocked) }, PromotionBlocked, Yes, "b", "It is so."},
	{"a restart that would fail", func(w trio) { find(w.b, WouldNotStart); w.b.Key.PendingRestart = true }, WouldNotStart, Yes, "c",
		"Don't restart"},
	{"archive", func(w trio) { w.a.Key.Archive = events.Archiving{Waiting: 7, Failing: "exit 1"} }, ArchiveFailing, Yes, "c",
		"not yet archived: 7"},
	{"a short query holds replay", func(w trio) { w.c.Trouble = blocked }, ReplayBlocked, Yes, "c", "NOTE [replay-blocked]"},
	{"a short query hides no lag", func(w trio) { w.c.Trouble = blocked; w.c.Position -= 1 << 30 }, Lagging, Yes, "b", "c is behind"},
	{"a long query holds replay", func(w trio) { w.c.Trouble, w.c.Replayed = blocked, 1<<31 }, ReplayBlocked, Yes, "b",
		"WARNING [replay-blocked]"},
	{"a wrong password", func(w trio) { find(w.c, LoginRefused); w.c.Streaming = false }, LoginRefused, Yes, "c",
		"c doesn't stream.\n  -> Change it."},
	{"a consumer reconnects", func(w trio) { w.a.Unread = []UnreadSlot{{"cdc", 1 << 20}} }, SlotUnread, Yes, "c", "NOTE [slot-unread]"},
	{"a consumer is gone", func(w trio) { w.a.Unread = []UnreadSlot{{"cdc", 2 << 30}} }, SlotUnread, Yes, "c", "WARNING [slot-unread]"},
	{"a member's slot", func(w trio) { w.a.Unread = []UnreadSlot{{"c", 2 << 30}}; lose(w.c) }, MemberUnreachable, Yes, "b", "c is missing"},
	{"an invalid setting", func(w trio) { w.c.Unusable = "ttl: abc" }, ConfigInvalid, Yes, "b", "edit-config"},
	{"an invalid setting and no leader", func(w trio) {
		w.View.Leader.Name, w.b.Unusable, w.c.Unusable = "", "ttl: abc", "ttl: abc"
		lose(w.a)
	}, NoPrimary, No, "", "no member can apply the configuration: ttl: abc"},
	{"a rejected value", func(w trio) {
		for _, r := range []*Report{w.a, w.b, w.c} {
			r.Rejected = []Rejection{{"work_mem", "64mb", "invalid unit", new("9MB")}}
		}
	}, ParameterRejected, Yes, "c", "work_mem = '64mb' is rejected on a, b, c: '9MB' applies instead. Cause: invalid unit."},
	{"different values apply instead", func(w trio) {
		w.a.Rejected, w.c.Rejected = []Rejection{{"work_mem", "x", "", new("9MB")}}, []Rejection{{"work_mem", "x", "", new("4MB")}}
	}, ParameterRejected, Yes, "c", "'9MB' on a and '4MB' on c applies"},
	{"an unknown parameter", func(w trio) { w.b.Rejected = []Rejection{{Name: "wrok_mem"}} }, ParameterRejected, Yes, "c",
		"wrok_mem is rejected on b: it is ignored"},
	{"a slow consumer", func(w trio) { w.a.AddSlot("cdc", true, 5<<30); w.b.AddSlot("cdc", false, 5<<30) }, SlotRetainsWAL, Yes, "c",
		"The slot cdc on a retains 5.0 GB"},
	{"a long transaction", func(w trio) { w.a.AddSlot("cdc", true, 3<<30) }, "", Yes, "c", "all is well"},
	{"a consumer may have read lost WAL", func(w trio) {
		w.View.Status.SlotLosses = []events.SlotLoss{{Name: "cdc", Why: "b discarded WAL", Unsure: true}}
	}, SlotLostChanges, Yes, "c", "WARNING [slot-lost-changes] The consumer of the slot cdc may have missed changes. Cause: b discarded"},
	{"a slot was lost", func(w trio) { w.View.Status.SlotLosses = []events.SlotLoss{{Name: "cdc"}} }, SlotLostChanges, Yes, "c", "CRITICAL"},
	{"a slow store", func(w trio) { w.StoreWaited = 2 * time.Second }, StoreSlow, Yes, "c", "has not answered within 2s"},
	{"a member rejoins", func(w trio) { w.b.Phase, w.b.Activity = fsm.Rejoining, "b is rejoining." },
		MemberNotReady, Yes, "c", "[member-not-ready] b is rejoining.\n"},
	{"held", func(w trio) { w.a.Trouble = trouble(Suspended, "on hold", "Open it.") }, Suspended, No, "c", "Open it."},
	{"being upgraded", func(w trio) {
		for _, r := range []*Report{w.a, w.b, w.c} {
			r.Phase, r.Answers, r.Trouble = events.PhaseAside, false, trouble(Suspended, "upgrading", "Wait.")
		}
	}, Suspended, No, "", "Wait."},
	{"a dead voter that the leader has not noticed yet", func(w trio) {
		w.voters(true, "c", "a", "b")
		w.a.StoreDown = nil
		lose(w.c)
	}, MemberUnreachable, Yes, "", "the store would lose its majority together with a"},
	{"a frozen store that no member has noticed yet", func(w trio) { w.StoreWaited = time.Second }, StoreSlow, Yes, "c",
		"only if the store works"},
	{"two voters", func(w trio) { w.voters(true, "b", "a"); w.a.StoreDown = nil }, NoSuccessor, Yes, "", "three voters"},
	{"left out of the failsafe key", func(w trio) {
		w.a.Rules.Failsafe, w.View.Failsafe.Members = true, []events.FailsafeMember{{Name: "a"}, {Name: "b"}}
	}, "", Yes, "b", "b would take over"},
	{"standby cluster", func(w trio) { w.a.Rules.Standby, w.a.Primary, w.a.Phase = true, false, fsm.Relaying }, "", No, "c",
		"standby leader, and all is well"},
}

func TestTheVerdictNamesTheCause(t *testing.T) {
	for _, tc := range verdicts {
		w := newTrio()
		tc.change(w)
		a := Assess(*w.Cluster)
		text := strings.Join(a.Lines(func(Problem) bool { return true }), "\n")
		var worst Code
		if len(a.Problems) > 0 {
			worst = a.Problems[0].Code
		}
		if worst != tc.worst || a.Writable != tc.writable || a.Failover.Successor != tc.successor || !strings.Contains(text, tc.words) {
			t.Errorf("%s: writable %s, successor %q:\n%s", tc.name, a.Writable, a.Failover.Successor, text)
		}
		for _, p := range a.Problems {
			if strings.Count(text, p.Title) > 1 && p.Member == "" || strings.Contains(a.Overall(), p.Title) {
				t.Errorf("%s: %q is repeated:\n%s", tc.name, p.Title, text)
			}
		}
		var back Assessment
		if raw, err := json.Marshal(a); err != nil || json.Unmarshal(raw, &back) != nil || back.Severity != a.Severity ||
			!slices.Equal(back.Problems, a.Problems) {
			t.Errorf("%s: it doesn't survive JSON: %v", tc.name, err)
		}
	}
}

func TestNoPairOfFaultsIsWell(t *testing.T) {
	faults := slices.DeleteFunc(slices.Clone(verdicts), func(tc verdictCase) bool {
		return tc.worst == "" || strings.HasPrefix(tc.words, "NOTE")
	})
	for _, first := range faults {
		for _, second := range faults {
			w := newTrio()
			first.change(w)
			for _, r := range []*Report{w.a, w.b, w.c} {
				r.Readiness = &Readiness{Checked: time.Unix(1, 0)}
			}
			second.change(w)
			a := Assess(*w.Cluster)
			if a.Severity < Warning || a.Writable != Yes && a.Severity != Critical ||
				slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Remedy == "" }) {
				t.Errorf("%s, then %s: %+v", first.name, second.name, a)
			}
		}
	}
}

func TestADeadLeaderIsOneProblem(t *testing.T) {
	w := newTrio()
	lose(w.a)
	w.b.Streaming, w.b.Trouble = false, trouble(NotStreaming, "", "Wait.")
	if a := Assess(*w.Cluster); slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Code == NotStreaming }) {
		t.Errorf("%+v", a.Problems)
	}
}

func TestAPatroniIsAssessedByItsHealthCheck(t *testing.T) {
	w := newTrio()
	var err error
	*w.b, err = ReadReport(w.b.Key,
		[]byte(`{"state": "running", "xlog": {"received_location": 4294967296, "replayed_location": 1, "paused": true}}`))
	if a := Assess(*w.Cluster); err != nil || a.Problems[0].Code != ReplayPaused || a.Problems[1].Code != NotChecked {
		t.Errorf("%+v, %v", a, err)
	}
	for _, answer := range []string{"", "<html>", "{}", `{"member":"other"}`} {
		if r, err := ReadReport(w.b.Key, []byte(answer)); err == nil {
			t.Errorf("%q is read as %+v", answer, r)
		}
	}
}

func TestASwitchoverIsPlannedInTheLeadersOrder(t *testing.T) {
	for _, tc := range []struct {
		candidate events.NodeName
		change    func(trio)
		words     string
	}{
		{"", func(trio) {}, "a would hand over to c: it comes first of c, b"},
		{"b", func(trio) {}, "a would hand over to b: it was asked for"},
		{"", func(w trio) { lose(w.c) }, "to b: no other member can take over.\nNot possible: c doesn't answer"},
		{"c", func(w trio) { find(w.c, PromotionBlocked) }, "refused: c can't run its pre_promote"},
		{"c", func(w trio) { w.synchronous("b") }, "refused: the candidate is not a synchronous standby"},
		{"c", func(w trio) {
			w.synchronous("b")
			w.a.Successors, w.a.OnRequest = []events.NodeName{"b"}, []events.NodeName{"c"}
			w.a.Excluded = map[events.NodeName]string{"c": "is not a synchronous standby"}
		}, "a would hand over to c: it was asked for.\nExpected"},
		{"b", func(w trio) { w.b.Streaming = false }, "refused: b doesn't stream"},
		{"b", func(w trio) { w.b.Trouble.Code = AgentLoginRefused }, "refused: b has an agent that can't log in"},
		{"", func(trio) {}, "Unlogged tables, if there are any, would be emptied"},
		{"x", func(trio) {}, "refused: there is no such member"},
		{"", func(w trio) { lose(w.a) }, "refused: The leader a doesn't answer"},
	} {
		w := newTrio()
		tc.change(w)
		plan, err := PlanSwitchover(*w.Cluster, tc.candidate, false)
		if err != nil {
			plan = append(plan, "refused: "+err.Error())
		}
		if text := strings.Join(plan, "\n"); !strings.Contains(text, tc.words) {
			t.Errorf("%q is missing in:\n%s", tc.words, text)
		}
	}
}

func TestEachCodeHasItsSectionInTheManual(t *testing.T) {
	source, err := os.ReadFile("problem.go")
	manual, err2 := os.ReadFile("../../docs/reference/problems.md")
	codes := regexp.MustCompile(`Code = "(.*)"`).FindAllStringSubmatch(string(source), -1)
	if err != nil || err2 != nil || len(codes) != strings.Count(string(manual), "\n### ") {
		t.Fatalf("%d codes, %d sections: %v, %v", len(codes), strings.Count(string(manual), "\n### "), err, err2)
	}
	for _, code := range codes {
		if !strings.Contains(string(manual), "\n### "+code[1]+"\n") {
			t.Errorf("%s has no section", code[1])
		}
	}
}
