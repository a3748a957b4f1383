package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// outline has a line for each group, with its codes and title, and then the codes of its effects.
func outline(a Assessment) string {
	var lines []string
	for _, g := range a.Groups {
		line := fmt.Sprintf("%s %s %s", g.Severity, g.Codes(), g.Title)
		for _, p := range g.Effects {
			line += " > " + string(p.Code)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

func refuseLogins(r *Report, at ...events.NodeName) {
	for _, other := range at {
		r.Readiness.Findings = append(r.Readiness.Findings, Finding{LoginRefused,
			fmt.Sprintf("%s cannot log in to %s as replicator for replication: password authentication failed", r.Member, other),
			fmt.Sprintf("Correct the password of %s", r.Member)})
	}
}

func (w trio) embedded(voters ...string) {
	w.voters(true, voters...)
	w.a.StoreDown, w.b.StoreVoters, w.c.StoreVoters = nil, w.a.StoreVoters, w.a.StoreVoters
}

func (w trio) publish(api string) {
	for i := range w.View.Members {
		w.View.Members[i].APIURL, w.View.Members[i].ConnURL = api, "postgres://127.0.0.1:5432/postgres"
	}
}

func (w trio) leaderless() {
	w.View.Leader.Name, w.b.LastLeader, w.c.LastLeader, w.b.Streaming, w.c.Streaming = "", "a", "a", false, false
	lose(w.a)
}

var grouped = []struct {
	name    string
	change  func(trio)
	outline string
	// words are in the text, and never are not.
	words, never string
}{
	{"two standbys' hosts are down", func(w trio) {
		w.embedded("a", "b", "c")
		w.synchronous()
		w.a.Trouble, w.StoreError = noStore, "no majority"
		lose(w.b)
		lose(w.c)
	}, "critical [member-unreachable] b and c are down or cut off. > commits-blocked > store-unreachable > no-successor",
		"-> Start one of them,", "another standby"},
	{"the leader's and a standby's host are down", func(w trio) {
		w.embedded("a", "b", "c")
		w.c.Trouble, w.StoreError = noStore, "no majority"
		lose(w.a)
		lose(w.b)
	}, "critical [leader-unreachable] [member-unreachable] a and b are down or cut off. > store-unreachable", "Start one of them", "Wait"},
	{"a member and the witness are down", func(w trio) {
		w.embedded("a", "b", "w")
		w.Reports, w.View.Members, w.b.Trouble, w.StoreError = w.Reports[:2], w.View.Members[:2], noStore, "no majority"
		lose(w.a)
	}, "critical [leader-unreachable] a and w are down or cut off. > store-unreachable", "Start one of them", "Wait"},
	{"the store's leader has died with the primary", func(w trio) {
		w.embedded("a", "b", "c")
		w.b.Trouble, w.c.Trouble, w.StoreError = noStore, noStore, "no leader"
		lose(w.a)
	}, "critical [leader-unreachable] The leader a doesn't answer. > store-unreachable", "Wait: the store elects", "Bring back"},
	{"a standby is down, and so is a store on other hosts", func(w trio) {
		w.voters(false, "x", "y", "z")
		w.a.StoreDown, w.a.Trouble, w.b.Trouble = nil, noStore, noStore
		lose(w.c)
	}, "critical [store-unreachable] The store can't be reached from a, b. > no-successor\nwarning [member-unreachable] c is missing.",
		"Bring back a majority", "Start one"},
	{"a standby is down, and the store's disk is full", func(w trio) {
		w.embedded("a", "b", "w")
		w.Reports, w.View.Members = w.Reports[:2], w.View.Members[:2]
		w.a.Trouble = trouble(StoreUnreachable, "the store doesn't answer: no space left on device", restoreStore)
		lose(w.b)
	}, "critical [store-unreachable] The store can't be reached from a.\nwarning [member-unreachable] b is missing. > no-successor",
		"no space left", "Start one"},
	{"a standby is down, and the store's certificate has expired", func(w trio) {
		w.embedded("a", "b", "w")
		w.Reports, w.View.Members = w.Reports[:2], w.View.Members[:2]
		w.a.Trouble = trouble(StoreUnreachable, "the store doesn't answer: connection error: x509: certificate has expired or is not yet "+
			"valid: current time 2030-01-02T00:00:00Z is after 2030-01-01T00:00:00Z", restoreStore)
		lose(w.b)
	}, "critical [store-unreachable] The store can't be reached from a.\nwarning [member-unreachable] b is missing. > no-successor",
		"has expired", "Start one"},
	{"a full disk doesn't bring back WAL", func(w trio) {
		w.b.Disks, w.b.Key.Stranded, w.b.Trouble = []Disk{{Dir: "/pg", Size: 1 << 40}}, "gone", trouble(NotStreaming, "gone", "Reinitialize it.")
	}, "warning [disk-full] The disk of /pg on b is full.\nwarning [not-streaming] b doesn't stream.", "Reinitialize it.", "As a result"},
	{"one member is cut from the store", func(w trio) { w.c.Trouble, w.c.Streaming = noStore, false },
		"warning [store-unreachable] The store can't be reached from c. > not-streaming", "between c and the store", "-> Bring back"},
	{"the primary has died under a copy", func(w trio) {
		w.leaderless()
		w.Reports, w.View.Members, w.b.Answers = w.Reports[:2], w.View.Members[:2], false
		w.b.Trouble = Trouble{Code: NoPrimary, Kind: LacksData, Cause: "b has no complete copy of the data", Remedy: "Start a."}
	}, "critical [member-unreachable] a is down or cut off. > no-primary", "-> Start a.\n", "regent remove"},
	{"the primary has crashed", func(w trio) {
		w.a.Phase, w.a.Answers, w.a.Primary, w.a.Activity = fsm.Reviving, false, false, "a is starting again."
		w.b.Trouble = trouble(NotStreaming, "", "If the leader is dead, wait.")
		w.c.Trouble = w.b.Trouble
	}, "critical [no-primary] a is starting again. > not-streaming", "b and c don't stream.", "leader is dead"},
	{"one password is wrong", func(w trio) {
		refuseLogins(w.a, "b", "c")
		refuseLogins(w.b, "a", "c")
		refuseLogins(w.c, "a", "b")
	}, "warning [login-refused] a, b and c cannot log in to each other as replicator for replication: password authentication failed.",
		"Correct the password of a. Do the same for the others.", "of b"},
	{"one member's password is wrong", func(w trio) { refuseLogins(w.b, "a", "c"); w.b.Streaming = false },
		"warning [login-refused] b cannot log in to a and c as replicator for replication: password authentication failed. > not-streaming",
		"Correct the password of b.\n", "the others"},
	{"two unrelated logins fail", func(w trio) { refuseLogins(w.a, "b"); refuseLogins(w.b, "c") },
		"warning [login-refused] a cannot log in to b as replicator for replication: password authentication failed.\n" +
			"warning [login-refused] b cannot log in to c as replicator for replication: password authentication failed.", "", "a and b"},
	{"two standbys lag differently", func(w trio) { w.b.Position -= 1 << 30; w.c.Position -= 2 << 30 },
		"warning [lagging] b and c are behind.", "Cause: b: it has yet to receive 1.0 GB", "b is behind"},
	{"lag doesn't block commits", func(w trio) { w.synchronous("b"); w.a.Unconfirmed = true; w.b.Position -= 1 << 30 },
		"critical [commits-blocked] Commits wait for a synchronous standby that is connected, and confirms no WAL.\n" +
			"warning [lagging] b is behind.",
		"WAL receiver", "As a result"},
	{"a standby is down, and the other is tagged", func(w trio) { w.b.Key.Tags.NoFailover = true; lose(w.c) },
		"warning [member-unreachable] c is missing. > no-successor", "b is tagged nofailover", "Remove what"},
	{"a missing standby doesn't explain a local commit", func(w trio) { w.synchronous("b"); w.a.Needed, w.a.LocalCommit = 0, true; lose(w.c) },
		"warning [member-unreachable] c is missing.\nwarning [not-synchronous] Synchronous mode is on, and commits wait for no standby.",
		"Set synchronous_commit", "As a result"},
	{"a full disk", func(w trio) {
		w.b.Disks, w.b.Trouble, w.b.Answers = []Disk{{Dir: "/pg", Size: 1 << 40}}, trouble(OperationFailing, "", "Fix it."), false
	}, "warning [disk-full] The disk of /pg on b is full. > operation-failing", "", "Fix it."},
	{"all publish the loopback address", func(w trio) { w.publish("http://127.0.0.1:8008/patroni"); lose(w.b); lose(w.c) },
		"warning [member-unreachable] b and c can't be asked at the published address 127.0.0.1:8008. > no-successor",
		"set restapi.connect_address and postgresql.connect_address", "regent remove"},
	{"the same, and nobody leads", func(w trio) {
		w.publish("http://0.0.0.0:8008/patroni")
		w.leaderless()
		lose(w.c)
		w.b.Trouble = trouble(NoPrimary, "a doesn't answer", "Run `regent failover`.")
	}, "critical [member-unreachable] a and c can't be asked at the published address 0.0.0.0:8008. > no-primary", "restapi.connect_address",
		"regent failover"},
	{"members on one host", func(w trio) { w.View.Members[2].APIURL = "http://127.0.0.1:8010/patroni"; lose(w.c) },
		"warning [member-unreachable] c is missing.", "If it runs on another host, its restapi.connect_address 127.0.0.1:8010 is wrong.", "set "},
	{"no WAL sender is free", func(w trio) { w.a.Capacity, w.c.Streaming = Capacity{Senders: 4, MaxSenders: 4}, false },
		"warning [wal-senders-exhausted] No WAL sender is free on a, so no standby can connect or be added. > not-streaming",
		"max_wal_senders=14", "all is well"},
	{"no slot is free", func(w trio) { w.a.Capacity = Capacity{Senders: 2, MaxSenders: 4, Slots: 5, MaxSlots: 5} },
		"warning [slots-exhausted] No replication slot is free on a, so no standby can be added.", "max_replication_slots=15", "sender"},
	{"a standby cluster has its source's scope", func(w trio) { w.a.Remote, w.c.Remote = &Remote{}, &Remote{Named: true} },
		"warning [standby-cluster-ignored] standby_cluster is ignored on c.", "a scope of its own", "all is well"},
	{"the same under Patroni", func(w trio) {
		w.View.Members[0].ConnURL, w.c.Remote = "postgres://a:5432/postgres", &Remote{true, []string{"a:5432"}}
	}, "warning [standby-cluster-ignored] standby_cluster is ignored on c.", "the scope shop exists", "all is well"},
	{"a promoted standby cluster", func(w trio) { w.a.Remote, w.c.Remote = &Remote{Named: true}, &Remote{true, []string{"x:5432"}} },
		"", "all is well", "standby_cluster"},
}

func TestOneCauseIsToldOnce(t *testing.T) {
	for _, tc := range grouped {
		w := newTrio()
		tc.change(w)
		a := Assess(*w.Cluster)
		text := strings.Join(a.Lines(func(Problem) bool { return true }), "\n") + "\n"
		if outline(a) != tc.outline || !strings.Contains(text, tc.words) || strings.Contains(text, tc.never) {
			t.Errorf("%s:\n%s\n\n%s", tc.name, outline(a), text)
		}
	}
}

func TestGroupsLoseNoProblem(t *testing.T) {
	var changes []func(trio)
	for _, tc := range verdicts {
		changes = append(changes, tc.change)
	}
	for _, tc := range planned {
		changes = append(changes, tc.change)
	}
	for i, first := range changes {
		for j, second := range changes {
			w := newTrio()
			first(w)
			for _, r := range []*Report{w.a, w.b, w.c} {
				r.Readiness = &Readiness{Checked: time.Unix(1, 0)}
			}
			second(w)
			a := Assess(*w.Cluster)
			text := strings.Join(a.Lines(func(Problem) bool { return true }), "\n")
			var covered []int
			for _, g := range a.Groups {
				covered = append(covered, g.Covers...)
				if g.Remedy == "" {
					t.Errorf("%d, %d: no remedy:\n%s", i, j, text)
				}
			}
			slices.Sort(covered)
			for k, p := range a.Problems {
				if len(covered) != len(a.Problems) || covered[k] != k || !strings.Contains(text, "["+string(p.Code)+"]") ||
					a.Groups[0].Severity != a.Severity {
					t.Fatalf("%d, %d: %s is lost, or the worst isn't first:\n%s", i, j, p.Code, text)
				}
			}
		}
	}
}

func TestALostMajorityExplainsOnlySomeErrorsOfTheStore(t *testing.T) {
	for text, explained := range map[string]bool{
		"the store has no leader":                                   true,
		"etcdserver: request timed out":                             true,
		"No cluster leader":                                         true,
		"No known Consul servers":                                   true,
		"send message: write tcp 127.0.0.1:1: broken pipe":          true,
		"send message: use of closed network connection":            true,
		"raft is already shutdown":                                  true,
		"etcd elected a new leader while the request was under way": true,
		"the connection was replaced":                               true,
		"its raft directory was replaced":                           false,
		"etcdserver: mvcc: database space exceeded":                 false,
		"etcdserver: permission denied":                             false,
	} {
		if silentStore.MatchString(text) != explained {
			t.Errorf("%q: want %v", text, explained)
		}
	}
}
