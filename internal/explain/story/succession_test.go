package story

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// takeover lets b follow a, and then lead.
type takeover struct {
	SuccessionTracker
	v events.ClusterView
}

func (o *takeover) see(change func(*events.ClusterView)) {
	o.v.Members = append([]events.Member(nil), o.v.Members...)
	change(&o.v)
	o.See("b", o.v)
}

func (o *takeover) expire() {
	o.see(func(v *events.ClusterView) { v.Leader.Name, v.Members = "", nil })
	o.Turn("b", fsm.Racing, fsm.LeaderGone, "the leader lock is free")
}

func (o *takeover) release(final *events.FinalPosition) {
	o.see(func(v *events.ClusterView) { v.Leader.Name, v.Status.Final, v.Members[0].State = "", final, "crashed" })
}

func (o *takeover) dies() { o.Turn("b", fsm.Racing, fsm.LeaderDead, "no member has heard of a") }

// wasLocal has the commits wait again from position 9 on.
func wasLocal(received events.LSN) func(*takeover) {
	return func(o *takeover) {
		o.see(func(v *events.ClusterView) { v.Members[0].LocalCommit = true })
		o.see(func(v *events.ClusterView) { v.Members[0].LocalCommit, v.Members[0].XLogLocation = false, 9 })
		o.see(func(v *events.ClusterView) {
			v.Members = append(v.Members, events.Member{Name: "b", XLogLocation: received})
		})
		o.expire()
	}
}

func TestOnlyProofSaysThatNothingWasLost(t *testing.T) {
	after := func(change func(*events.ClusterView)) func(*takeover) {
		return func(o *takeover) { o.see(change); o.expire() }
	}
	config := func(raw string) func(*takeover) {
		return after(func(v *events.ClusterView) { v.Config.Raw = []byte(raw) })
	}
	const ended = "the lease of a ended"
	for name, c := range map[string]struct {
		play    func(*takeover)
		trigger fsm.Trigger
		commits Commits
		cause   string
		planned bool
	}{
		"lease":          {(*takeover).expire, fsm.RaceWon, CommitsAcknowledged, ended, false},
		"early failover": {(*takeover).dies, fsm.RaceWon, CommitsAcknowledged, "no member has heard of a", false},
		"quorum":         {config(`{"synchronous_mode":"quorum"}`), fsm.RaceWon, CommitsAcknowledged, ended, false},
		"a stale key":    {config(`{}`), fsm.RaceWon, CommitsAsynchronous, ended, false},
		"configured off": {config(`{"synchronous_mode":"on","postgresql":{"parameters":{"synchronous_commit":false}}}`), fsm.RaceWon,
			CommitsLocal, ended, false},
		"local, then a crash": {func(o *takeover) {
			o.see(func(v *events.ClusterView) { v.Members[0].LocalCommit = true })
			o.see(func(v *events.ClusterView) { v.Members[0].LocalCommit, v.Members[0].State = false, "crashed" })
			o.release(nil)
		}, fsm.RaceWon, CommitsLocal, `"crashed"`, false},
		"local until lately":  {wasLocal(8), fsm.RaceWon, CommitsLocal, ended, false},
		"local, caught up":    {wasLocal(9), fsm.RaceWon, CommitsAcknowledged, ended, false},
		"no standby was left": {after(func(v *events.ClusterView) { v.Sync.Standbys = nil }), fsm.RaceWon, CommitsUnproven, ended, false},
		"another's key":       {after(func(v *events.ClusterView) { v.Sync.Leader = "c" }), fsm.RaceWon, CommitsUnproven, ended, false},
		"an impostor":         {after(func(v *events.ClusterView) { v.Members[0].Impostors = "b" }), fsm.RaceWon, CommitsUnproven, ended, false},
		"forced":              {after(func(v *events.ClusterView) { v.Failover.Candidate = "b" }), fsm.RaceWon, CommitsForced, "operator", false},
		"a refused request": {func(o *takeover) {
			o.see(func(v *events.ClusterView) { v.Failover.Candidate = "b" })
			after(func(v *events.ClusterView) { v.Failover.Candidate = "" })(o)
		}, fsm.RaceWon, CommitsAcknowledged, ended, false},
		"Patroni": {func(o *takeover) {
			o.see(func(v *events.ClusterView) { v.Members[0].Regent, v.Config.Raw = "", nil })
			o.expire()
		}, fsm.RaceWon, CommitsAsynchronous, "expired", false},
		"handover":                 {func(*takeover) {}, fsm.HandedOver, CommitsComplete, "handed over", true},
		"a win that was seen late": {(*takeover).dies, fsm.HandedOver, CommitsAcknowledged, "no member has heard", false},
		"a handover after an alarm": {func(o *takeover) {
			o.dies()
			o.Hear(events.PulseChanged{Member: "a", Pulse: events.PulseBeats})
		}, fsm.HandedOver, CommitsComplete, "handed over", true},
		"a clean stop": {func(o *takeover) {
			o.release(&events.FinalPosition{Planned: true, Holders: []events.NodeName{"a", "b"}})
		},
			fsm.RaceWon, CommitsComplete, "released", true},
		"a stop for a failure": {func(o *takeover) { o.release(&events.FinalPosition{Holders: []events.NodeName{"a"}}) },
			fsm.RaceWon, CommitsAcknowledged, "released", false},
	} {
		o := takeover{v: events.ClusterView{
			Leader: events.Leader{Name: "a"}, Members: []events.Member{{Name: "a", Role: "primary", State: "running", Regent: "1", DataID: "A"}},
			Sync: events.Sync{Leader: "a", Standbys: []events.NodeName{"b"}}, Config: events.DynamicConfig{Raw: []byte(`{"synchronous_mode":true}`)},
		}}
		o.See("b", o.v)
		c.play(&o)
		o.see(func(v *events.ClusterView) {
			v.Leader.Name, v.Sync, v.Failover, v.Status.Final = "b", events.Sync{Leader: "b"}, events.FailoverRequest{}, nil
		})
		s := o.Turn("b", fsm.Promoting, c.trigger, "")
		if s == nil || s.From != "a" || s.Commits != c.commits || !strings.Contains(s.Cause, c.cause) || s.Planned != c.planned ||
			s.Patroni != (name == "Patroni") || s.Data != "A" ||
			strings.HasPrefix(s.Loss("b"), "not known yet") == c.commits.Safe() {
			t.Errorf("%s: %+v", name, s)
		}
		o.Turn("b", fsm.Leading, fsm.Promoted, "")
		o.See("b", o.v)
		if again := o.Turn("b", fsm.Promoting, fsm.NotPrimary, ""); again != nil {
			t.Errorf("%s: the leader succeeds itself: %+v", name, again)
		}
	}
}
