package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestASuccessorThatStopsUnpromotedPublishesItsPredecessorsFinalLSN(t *testing.T) {
	const end, checkpoint = 1 << 40, 1<<40 - 120
	type facts struct {
		s       *State
		next    events.ClusterView
		stopped events.PostgresState
	}
	for name, change := range map[string]func(*facts){
		"":                          func(*facts) {},
		"a takeover":                func(f *facts) { f.next.Status.Version-- },
		"a race":                    func(f *facts) { f.s.Store.View.Leader.Name = "" },
		"the leader had other data": func(f *facts) { f.next.Sync.Data = nil },
		"it had older data":         func(f *facts) { f.s.Store.View.Status.SyncData = []events.SyncData{{LSN: end + 1}} },
		"the store is behind":       func(f *facts) { f.s.Store.View.Term.Behind = true },
		"maintenance mode":          func(f *facts) { f.s.Settings.Pause = true },
		"it has left recovery":      func(f *facts) { f.stopped.Data.ControlState = "in production" },
		"it was started again":      func(f *facts) { f.s.Phase = Reviving },
		"it has more WAL":           func(f *facts) { f.stopped.Data.MinRecoveryLSN = end + 1 },
		"a commit may follow":       func(f *facts) { f.stopped.Data.CheckpointLSN -= 32 },
		"no shutdown checkpoint":    func(f *facts) { f.stopped.Data.ShutdownAt = 0 },
	} {
		s := &syncWorld(t, 1, 2, modes{count: 1, quorum: true}, "4s", 0).byRole()[1].s
		f := facts{s, s.view(), events.PostgresState{Data: s.pg().Data}}
		f.next.Leader.Name, f.next.Leader.Version, f.next.Status.Version, f.next.Status.Optime = s.Self, 9000, 9000, end
		f.stopped.Data.ControlState, f.stopped.Data.CheckpointLSN, f.stopped.Data.ShutdownAt = "shut down in recovery", checkpoint, 7
		change(&f)
		s.noteHandedEnd(f.next)
		s.observe(f.stopped)
		e := effects{State: s}
		e.releaseKey(0, nil)
		got := e.out[0].Action.(ReleaseLeader)
		if (got.Final != nil) != (name == "") || name == "" && (got.Optime != end || got.Final.LSN != checkpoint || !got.Final.Vouched) {
			t.Errorf("%q: it publishes %s and %+v", name, got.Optime, got.Final)
		}
	}
}
