package health

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// spread is a healthy cluster that e1 leads. The first letter of a name tells its site, and x has none.
type spread struct{ *Cluster }

var siteByLetter = map[byte]events.Site{'e': "east", 'w': "west", 'n': "north"}

func newSpread(members, voters string) spread {
	c := spread{&Cluster{View: events.ClusterView{Leader: events.Leader{Name: "e1"}}}}
	for name := range strings.FieldsSeq(members) {
		key := events.Member{Name: events.NodeName(name), Site: siteByLetter[name[0]], State: "running", APIURL: "http://" + name + ":8008"}
		c.View.Members = append(c.View.Members, key)
		c.Reports = append(c.Reports, Report{
			Member: key.Name, Key: key, Phase: fsm.Following, Answers: true, Streaming: true, Rules: Rules{TTL: 30 * time.Second},
			Readiness: &Readiness{Checked: time.Unix(1, 0)},
		})
	}
	l := c.of("e1")
	l.Phase, l.Primary, l.Leads, l.Streaming = fsm.Leading, true, true, false
	for name := range strings.FieldsSeq(voters) {
		l.StoreVoters = append(l.StoreVoters, StoreVoter{Name: name, Addr: name + ":2380", Embedded: true, Site: siteByLetter[name[0]]})
	}
	return c
}

func (c spread) of(name events.NodeName) *Report {
	return &c.Reports[slices.IndexFunc(c.Reports, func(r Report) bool { return r.Member == name })]
}

// sync makes commits wait for any one of the standbys.
func (c spread) sync(cross events.CrossSite, standbys ...events.NodeName) {
	l := c.of("e1")
	l.Rules.Synchronous, l.Rules.CrossSite, l.Needed, l.Synchronous = true, cross, min(len(standbys), 1), standbys
	c.View.Sync = events.Sync{Leader: "e1", Standbys: standbys, Quorum: max(len(standbys)-1, 0)}
}

func (c spread) strict() { c.of("e1").Rules.Strict, c.of("e1").Needed = true, 1 }

func (c spread) etcd() {
	for i, v := range c.of("e1").StoreVoters {
		c.of("e1").StoreVoters[i] = StoreVoter{Name: "etcd-" + v.Name, Addr: v.Addr}
	}
}

// miss has every member check the voters, and those that are named find the server down.
func (c spread) miss(server string, members ...events.NodeName) {
	for i := range c.Reports {
		c.Reports[i].StoreVoters = c.of("e1").StoreVoters
	}
	for _, name := range members {
		c.of(name).StoreDown = append(c.of(name).StoreDown, StoreServer{Name: server, Addr: server + ":2380", Why: "timeout"})
	}
}

const remoteOnly = events.CrossSiteRemoteOnly

var layouts = []struct {
	name, members, voters string
	change                func(spread)
	// verdicts are for the sites in alphabetical order. problems has their codes, and marks notes with a "?".
	verdicts, problems, words string
}{
	{"two sites and a witness", "e1 e2 w1 w2", "e1 e2 w1 w2 n1", func(c spread) { c.sync(remoteOnly, "w1") },
		"survives; survives; survives", "", "w1 would take over. No acknowledged commit would be lost. Replication would then be asynchronous."},
	{"the same, strict", "e1 e2 w1 w2", "e1 e2 w1 w2 n1", func(c spread) { c.sync(remoteOnly, "w1"); c.strict() },
		"outage; survives; outage", "site-commits-wait? site-commits-wait?", "No acknowledged commit would be lost. Commits would then wait"},
	{"three sites, strict quorum", "e1 w1 n1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly, "n1", "w1"); c.strict() },
		"survives; survives; survives", "", "n1 would take over. No acknowledged commit would be lost.\n"},
	{"the third site cascades by its tag", "e1 e2 w1 n1", "e1 w1 n1", func(c spread) {
		c.sync(remoteOnly, "w1")
		c.strict()
		c.of("n1").ReplicateFrom = "e2"
	}, "survives; survives; outage", "site-commits-wait?", "Commits would then wait"},
	{"a voter has just changed its site", "e1 w1 n1", "e1 w1 n1", func(c spread) { c.of("n1").Key.Site = "east" },
		"outage; survives; survives", "site-store-majority", "east has 2 of its 3 voters"},
	{"asynchronous", "e1 w1 n1", "e1 w1 n1", func(spread) {},
		"survives, may lose commits; survives; survives", "", "The last commits could be lost."},
	{"local commits", "e1 w1 n1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly, "w1"); c.of("e1").LocalCommit = true },
		"survives, may lose commits; survives; survives", "not-synchronous", "w1 would take over. The last commits could be lost."},
	{"no witness", "e1 e2 w1", "e1 e2 w1", func(c spread) { c.sync(remoteOnly, "w1") },
		"outage; survives", "site-store-majority", "east has 2 of its 3 voters.\n  -> Two sites need a voter in a third"},
	{"half of the voters in each site", "e1 w1", "e1 w1", func(spread) {},
		"outage; outage", "site-store-majority", "The store would lose its majority. e1 would stop leading."},
	{"a voter is down", "e1 w1", "e1 w1 n1", func(c spread) { c.of("e1").StoreDown = []StoreServer{{Name: "n1"}} },
		"outage; survives; outage", "store-degraded no-successor", "The store would lose its majority. Nobody would take over."},
	{"all find the witness down", "e1 e2 w1 w2", "e1 e2 w1 w2 n1", func(c spread) { c.miss("n1", "e1", "e2", "w1", "w2") },
		"outage; survives; outage", "store-degraded", "n1 at n1:2380 doesn't work"},
	{"the witness is cut from the standbys", "e1 e2 w1 w2", "e1 e2 w1 w2 n1", func(c spread) { c.miss("n1", "w1", "w2") },
		"outage; survives; survives", "store-degraded", "n1 at n1:2380 can't be reached from w1, w2"},
	{"the witness is cut from one standby", "e1 e2 w1 w2", "e1 e2 w1 w2 n1", func(c spread) { c.sync(remoteOnly, "w1"); c.miss("n1", "w2") },
		"survives; survives; survives", "store-degraded", "can't be reached from w2"},
	{"the witness is cut from the only standby", "e1 w1", "e1 w1 n1", func(c spread) { c.miss("n1", "w1") },
		"outage; survives; survives", "store-degraded no-successor", "repair the network between them"},
	{"the witness is cut from the primary", "e1 w1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly, "w1"); c.miss("n1", "e1") },
		"survives; survives; outage", "store-degraded", "If the leader died now: w1 would take over"},
	{"two standbys' servers of etcd are apart", "e1 w1 n1", "e1 w1 n1", func(c spread) { c.etcd(); c.miss("etcd-n1", "w1") },
		"outage; survives; survives", "store-degraded no-successor", "can't be reached from w1"},
	{"a local synchronous standby", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync("", "e2") },
		"outage; survives; survives", "site-commits-local", "Nobody would take over: w1 is not a synchronous standby."},
	{"the same, in another case", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync("", "e2"); c.of("e2").Key.Site = "East" },
		"outage; survives; survives", "site-commits-local", "If the site east were lost (outage)"},
	{"a voter's site in another case", "e1 w1", "e1 w1 n1", func(c spread) { c.of("e1").StoreVoters[2].Site = "EAST" },
		"outage; survives", "site-store-majority", "east has 2 of its 3 voters"},
	{"a local standby in the quorum", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync("", "e2", "w1") },
		"outage; survives; survives", "site-commits-local", "needs the answers of 2 quorum standbys, and only 1 answer"},
	{"commits wait for both sites", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync("", "e2", "w1"); c.View.Sync.Quorum = 0 },
		"survives; survives; survives", "", "all is well"},
	{"local by choice", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync(events.CrossSiteLocalOnly, "e2") },
		"outage; survives; survives", "site-commits-local?", "The last commits could be lost."},
	{"the remote standby can't be promoted", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.of("w1").Key.Barred = "no watchdog" },
		"outage; survives; survives", "site-no-successor", "w1 needs a watchdog"},
	{"nofailover by choice", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.of("w1").Key.Tags.NoFailover = true },
		"outage; survives; survives", "site-no-successor?", "e1 is the primary. The loss of the site east would be an outage."},
	{"nofailover in the only remote site", "e1 e2 w1", "e1 w1 n1", func(c spread) {
		c.sync(remoteOnly, "w1")
		c.of("w1").Key.Tags.NoFailover = true
	}, "outage; survives; survives", "no-successor", "Remove the tag from w1, or change that setting so that e2 can be synchronous."},
	{"the same, with a local synchronous standby too", "e1 e2 w1", "e1 w1 n1", func(c spread) {
		c.sync(events.CrossSiteBalanced, "e2", "w1")
		c.of("w1").Key.Tags.NoFailover, c.View.Sync.Quorum = true, 0
	}, "outage; survives; survives", "site-no-successor?", "If the leader died now: e2 would take over"},
	{"no remote standby is synchronous yet", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly) },
		"outage; survives; survives", "no-successor not-synchronous", "Bring back a standby outside the site east that streams"},
	{"no remote standby can be", "e1 e2 w1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly); c.of("w1").Key.Tags.NoSync = true },
		"outage; survives; survives", "site-no-standby no-successor not-synchronous",
		"The last commits could be lost.\nIf the site north were lost (survives): e1 would remain the leader. Replication would remain"},
	{"the remote site is gone", "e1 e2", "e1 w1 n1", func(c spread) {
		c.sync(remoteOnly)
		c.strict()
		c.of("e1").Missing, c.of("e1").StoreDown = []Absent{{Name: "w1", Site: "west"}}, []StoreServer{{Name: "w1"}}
	}, "outage; outage; outage", "commits-blocked member-unreachable site-no-standby no-successor", "add a standby outside the site east"},
	{"one site", "e1 e2 e3", "e1 e2 e3", func(c spread) { c.sync("", "e2") }, "outage", "", "The data would be lost."},
	{"a standby without a site", "e1 w1 x1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly, "w1") },
		"survives; survives; survives", "site-missing", "it can't be synchronous"},
	{"only that standby could take over", "e1 e2 x1", "e1 w1 n1", func(spread) {},
		"not known; survives; survives", "site-missing", "without a site (x1) are lost too. Nobody"},
	{"a witness without a site", "e1 w1", "e1 w1 x1", func(spread) {}, "not known; not known", "site-missing", "for the store's voter x1"},
	{"synchronous mode is off", "e1 w1", "e1 w1 n1", func(c spread) { c.of("e1").Rules.CrossSite = remoteOnly },
		"survives, may lose commits; survives; survives", "cross-site-ignored", "synchronous_mode is off"},
	{"a standby cluster", "e1 w1", "e1 w1 n1", func(c spread) {
		l := c.of("e1")
		l.Rules.CrossSite, l.Rules.Standby, l.Primary, l.Phase = remoteOnly, true, false, fsm.Relaying
	}, "survives; survives; survives", "", "w1 would take over.\n"},
	{"maintenance mode", "e1 w1", "e1 w1 n1", func(c spread) { c.of("e1").Rules.Paused = true },
		"outage; survives; survives", "maintenance-mode", "(outage): Nobody would take over: maintenance mode is on."},
	{"etcd on the members' hosts", "e1 w1 n1", "e1 w1 n1", func(c spread) { c.sync(remoteOnly, "w1"); c.etcd() },
		"survives; survives; survives", "", "all is well"},
	{"etcd on a host of its own", "e1 w1", "e1 w1 n1", spread.etcd,
		"not known; not known", "site-store-unknown?", "and no problem is known"},
	{"etcd mostly in one site", "e1 e2 w1", "e1 e2 n1", spread.etcd, "outage; survives", "site-store-majority", "east has 2 of its 3"},
	{"two sites on one host", "e1 w1", "e1", func(c spread) { c.etcd(); c.View.Members[1].ConnURL = "postgres://e1:5433/postgres" },
		"not known; not known", "site-store-unknown?", "the site of etcd-e1"},
	{"a dead leader", "e1 w1", "e1 w1 n1", func(c spread) { lose(c.of("e1")) }, "", "leader-unreachable", "doesn't answer"},
}

func TestTheLossOfEachSiteIsJudged(t *testing.T) {
	for _, tc := range layouts {
		c := newSpread(tc.members, tc.voters)
		tc.change(c)
		a := Assess(*c.Cluster)
		var verdicts, problems []string
		for _, l := range a.Sites {
			verdicts = append(verdicts, l.Verdict())
		}
		for _, p := range a.Problems {
			problems = append(problems, string(p.Code)+map[Severity]string{Note: "?"}[p.Severity])
		}
		text := strings.Join(a.Lines(func(Problem) bool { return true }), "\n")
		if strings.Join(verdicts, "; ") != tc.verdicts || strings.Join(problems, " ") != tc.problems || !strings.Contains(text, tc.words) {
			t.Errorf("%s: %q, %q:\n%s", tc.name, verdicts, problems, text)
		}
		var back Assessment
		if raw, err := json.Marshal(a); err != nil || json.Unmarshal(raw, &back) != nil || !reflect.DeepEqual(back, a) {
			t.Errorf("%s: it doesn't survive JSON: %v", tc.name, err)
		}
	}
}

func TestWithoutSitesNothingIsSaidOfThem(t *testing.T) {
	for _, tc := range verdicts {
		w := newTrio()
		tc.change(w)
		a := Assess(*w.Cluster)
		raw, err := json.Marshal([]any{a, w.Reports})
		if text := fmt.Sprint(string(raw), a.Lines(func(Problem) bool { return true })); err != nil || strings.Contains(text, "site") {
			t.Errorf("%s: %v: %s", tc.name, err, text)
		}
	}
}

func TestRemoteOnlyWithoutAnySiteIsAWarning(t *testing.T) {
	w := newTrio()
	w.synchronous("b")
	w.a.Rules.CrossSite = remoteOnly
	if a := Assess(*w.Cluster); a.Severity != Warning || a.Problems[0].Code != SiteMissing || len(a.Sites) > 0 {
		t.Errorf("%+v", a)
	}
}
