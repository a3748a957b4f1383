package quorum

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestTheNextStepAndItsReason(t *testing.T) {
	type changes = []func(*Situation)
	keyOf := func(count, quorum int) func(*Situation) {
		return func(s *Situation) { s.Key.Standbys, s.Key.Quorum = names[:count], quorum }
	}
	patroni := func(i int) func(*Situation) { return func(s *Situation) { s.Members[i].DataID = "" } }
	lags := func(i int) func(*Situation) { return func(s *Situation) { s.Standbys[i].Flushed = 80 } }
	strict := func(s *Situation) { s.Strict = true }
	blocked := func(s *Situation) { s.InForce, s.Asked = events.SyncHolder, events.SyncNames{Hold: true} }
	anyTwo := func(s *Situation) { s.Any, s.Count = true, 2 }
	recorded := func(s *Situation) { s.Key.Data = []events.SyncData{{Member: "a", ID: "data"}} }
	aGone := func(s *Situation) { s.Members, s.Standbys = s.Members[1:], s.Standbys[1:] }
	allGone := func(s *Situation) { s.Members, s.Standbys = nil, nil }
	onlyA := func(s *Situation) { s.Standbys = s.Standbys[:1] }
	suspect := func(s *Situation) { s.Members[0].ReplicationState = "" }
	unsettled := func(s *Situation) { s.Settled = false }
	const block = "set " + events.SyncHolder
	for name, c := range map[string]struct {
		setting    string
		changes    changes
		step, says string
	}{
		"another leader's key":              {"", changes{func(s *Situation) { s.Key.Leader = "a" }}, "write ", "leader = a doesn't match p"},
		"b replaces a":                      {"a", changes{keyOf(1, 0), recorded, aGone}, "write any 1 of b,a", ""},
		"a may have been a Patroni":         {"a", changes{keyOf(1, 0), aGone}, "write ", ""},
		"b is one":                          {"a", changes{keyOf(1, 0), recorded, patroni(1), aGone}, "write ", ""},
		"one of two is replaced":            {"2 (a,b)", changes{keyOf(2, 0), recorded, aGone}, "write b", ""},
		"a quorum begins with an old agent": {"2 (a,b)", changes{keyOf(2, 0), patroni(0), anyTwo}, "write any 2 of a,b,c", "quorum to 1 of 3"},
		"and ends": {"ANY 2 (a,b,c)", changes{keyOf(3, 1), patroni(0), func(s *Situation) { s.Any, s.Count = false, 1 }},
			"write any 1 of a,b,c", ""},
		"a quorum is set":                 {"", changes{anyTwo}, "set ANY 2 (a,b,c)", "replication to 2 of 3"},
		"one of two has caught up":        {"2 (a,b)", changes{lags(1)}, "write a", ""},
		"none has":                        {"a", changes{lags(0)}, "", "a is sync and has flushed"},
		"strict mode names first":         {"", changes{strict, blocked}, "write a", ""},
		"but proves the block before":     {"", changes{strict, blocked, func(s *Situation) { s.Since = 0 }}, block, "commits are blocked"},
		"unless that has failed":          {"", changes{strict, blocked, func(s *Situation) { s.Failed = true }}, "set a", ""},
		"or the mode is over":             {"", changes{blocked}, "set a", ""},
		"a quorum would not wait for a":   {"", changes{strict, blocked, anyTwo, lags(1), lags(2)}, "", ""},
		"there is nobody to name":         {"", changes{strict, blocked, allGone}, "", "there is no other member"},
		"strict mode awaits a":            {"a", changes{strict, keyOf(1, 0), allGone}, "", "until a is back"},
		"also after a block":              {"", changes{strict, blocked, keyOf(1, 0), allGone}, "set ANY 1 (a)", ""},
		"a quorum stays blocked":          {"", changes{strict, blocked, keyOf(2, 1), allGone}, "", "until any 1 of a,b is back"},
		"even after a failed attempt":     {"", changes{strict, blocked, keyOf(2, 1), allGone, func(s *Situation) { s.Failed = true }}, "", ""},
		"and is narrowed before commits":  {"", changes{strict, blocked, keyOf(2, 1)}, "write a", ""},
		"but not those of a key it found": {"", changes{strict, blocked, keyOf(1, 0), allGone, unsettled}, "write ", ""},
		"nor one of the wrong site": {"a", changes{strict, keyOf(1, 0), func(s *Situation) {
			s.Site, s.Members[0].Site, s.CrossSite = "x", "x", events.CrossSiteRemoteOnly
		}}, "write ", ""},
		"one of the right site stays": {"a", changes{strict, keyOf(1, 0), func(s *Situation) {
			s.Site, s.Members[0].Site, s.CrossSite, s.Standbys = "x", "y", events.CrossSiteRemoteOnly, nil
		}}, "", ""},
		"a suspect stays in its quorum": {"ANY 1 (a,b)", changes{strict, keyOf(2, 1), recorded, onlyA, suspect, unsettled},
			"write any 1 of a,b", "until a says"},
		"not without a record":           {"a", changes{strict, keyOf(1, 0), onlyA, suspect}, "write ", ""},
		"it blocks nothing if b streams": {"a", changes{strict, keyOf(2, 1), recorded, suspect}, "set b", ""},
		"nor if it is not in the key":    {"", changes{onlyA, suspect}, "", ""},
	} {
		s := waitingFor(c.setting)
		for _, change := range c.changes {
			change(s)
		}
		step, got := s.Next(), ""
		if step.Write {
			got = fmt.Sprint("write ", OfKey(events.Sync{Standbys: step.Standbys, Quorum: step.Quorum}))
		} else if step.Set != nil {
			got = "set " + step.Set.Text()
		}
		if got != c.step || !strings.Contains(step.Why+step.Status, c.says) {
			t.Errorf("%s: %q, %+v", name, got, step)
		}
	}
}

func TestAStrongerClaimIsNotTheSame(t *testing.T) {
	if (Claim{names, 2}).same(Claim{names, 1}) {
		t.Error("two of three are the same as one of three")
	}
}

func TestAPassedKeyKeepsItsRecords(t *testing.T) {
	k := events.Sync{Leader: "p", Standbys: names, Data: []events.SyncData{{Member: "b", ID: "B"}}}
	if got := Passed(k, "a"); !slices.Equal(got.Data, k.Data) {
		t.Errorf("%+v", got)
	}
}

func TestWhoIsShownAsSynchronous(t *testing.T) {
	both, either := events.Sync{Standbys: names[:2]}, events.Sync{Standbys: names[:2], Quorum: 1}
	if !Synchronous(both, "a", false) || Synchronous(both, "c", false) {
		t.Error("it is not those that the key names")
	}
	if !Synchronous(either, "a", true) || Synchronous(either, "a", false) {
		t.Error("a member of a quorum counts in quorum mode, and only there")
	}
}
