package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestACopyIsCancelledOnlyWhenItsSourceIsGoneAndReplaced(t *testing.T) {
	copying := func(s *State) { s.Phase, s.Rejoin = Cloning, RejoinWork{Stage: rejoinClone, Leader: "a", Source: "a"} }
	succeeded := func(s *State) { s.Store.View.Leader.Name = "c" }
	trioCases[bool]{
		"it is gone, and another member leads": {func(s *State) { trioWithout("a")(s); succeeded(s) }, true},
		"it is still a member":                 {succeeded, false},
		"it still has the leader lock":         {trioWithout("a"), false},
	}.check(t, trioWith(trioEmptied, copying, trioDoing(Clone{})), trioApplies("source-gone"))
}

func trioStarting(s *State) { s.Phase, s.Rejoin.Stage = Starting, rejoinStartAlone }

func TestAStandbyIsUpOnlyWhenSeenAfterItsStart(t *testing.T) {
	trioCases[bool]{
		"it was seen since":      {trioAsIs, true},
		"the start is under way": {trioDoing(StartStandby{}), false},
	}.check(t, trioWith(trioStarting), trioApplies("up"))
}

func TestAStandbyThatHangsWithoutAnUpstreamIsStoppedWhenThereIsALeader(t *testing.T) {
	trioCases[bool]{
		"it does not answer":       {trioNoAnswer, true},
		"it answers":               {trioAsIs, false},
		"it is down":               {trioStopped, false},
		"nobody leads":             {func(s *State) { trioNoAnswer(s); trioNoLeader(s) }, false},
		"it was given an upstream": {func(s *State) { trioNoAnswer(s); s.Rejoin.Stage = rejoinStart }, false},
	}.check(t, trioWith(trioStarting), trioApplies("leader-appeared"))
}

func TestAStandbyThatWaitsForWALIsRestartedForAnotherLeader(t *testing.T) {
	for _, phase := range []Phase{Joining, Starting, Rejoining} {
		waits := func(s *State) { s.Phase, s.Rejoin.Leader, s.Postgres.State.AwaitsWAL = phase, "c", true }
		trioCases[bool]{
			"another member leads":   {trioAsIs, true},
			"the start is under way": {trioDoing(StartStandby{}), true},
			"it is being stopped":    {trioDoing(Stop{}), false},
			"it replays":             {func(s *State) { s.Postgres.State.AwaitsWAL = false }, false},
			"it has exited":          {func(s *State) { s.Postgres.State.Running = false }, false},
			"the same member leads":  {func(s *State) { s.Rejoin.Leader = "a" }, phase == Joining},
			"nobody leads":           {trioNoLeader, false},
			"it is tagged nostream":  {func(s *State) { s.Settings.Tags.NoStream = true }, false},
			"maintenance mode is on": {func(s *State) { s.Settings.Pause = true }, false},
		}.check(t, trioWith(trioNoAnswer, waits), trioApplies("wrong-upstream"))
	}
}

func TestAStartHasNotFailedWhilePostgreSQLRuns(t *testing.T) {
	trioCases[bool]{
		"it runs, and does not answer yet": {trioNoAnswer, true},
		"it is down":                       {trioStopped, false},
	}.check(t, trioWith(trioStarting), trioApplies("coming-up"))
}

func TestAPrimaryThatTheAgentPromotedIsStoppedWithoutAValidLease(t *testing.T) {
	trioCases[bool]{
		"the lease is valid": {trioAsIs, false},
		"it has run out":     {func(s *State) { s.Now = s.Now.Add(s.Settings.TTL) }, true},
	}.check(t, trioWith(trioSyncPrimary, func(s *State) { s.Phase, s.Postgres.Promoted = Following, true }), trioApplies("rogue-primary"))
}

func TestABackupIsRestoredOnlyIntoAClusterWithoutALeader(t *testing.T) {
	noCluster := func(bootstraps, alone bool, claim events.Revision) func(*State) {
		return func(s *State) {
			trioNoLeader(s)
			s.Store.View.Initialize, s.Settings.MayBootstrap = events.Initialize{Version: claim}, bootstraps
			if alone {
				s.Store.View.Members = nil
			}
		}
	}
	restores := func(s *State) { s.Settings.Restores, s.Memory.Free = true, s.Now.Add(-time.Hour) }
	trioCases[bool]{
		"nobody has led for an hour": {trioNoLeader, true},
		"there is a leader again":    {trioAsIs, false},
		"only the backup is left":    {noCluster(false, true, 0), true},
		"it can create a cluster":    {noCluster(true, true, 0), false},
		"another member has data":    {noCluster(false, false, 0), false},
		"a cluster is being created": {noCluster(false, true, 7), false},
	}.check(t, trioWith(trioEmptied, restores), trioYes((*State).backupRestorable))
}

func TestWhenACopyIsTakenFromAReplicaTaggedClonefrom(t *testing.T) {
	notPromoted := func(s *State) { s.Store.View.Members[0].Role = "replica" }
	trioCases[events.NodeName]{
		"the first try":                  {trioAsIs, "c"},
		"the second try":                 {func(s *State) { s.Rejoin.Clones = 1 }, "c"},
		"the third is from the leader":   {func(s *State) { s.Rejoin.Clones = 2 }, "a"},
		"the leader is not promoted yet": {notPromoted, "c"},
		"the same in synchronous mode":   {func(s *State) { notPromoted(s); trioSynchronous(s); s.Store.View.Sync.Standbys = nil }, ""},
	}.check(t, trioWith(trioEmptied, func(s *State) { s.Store.View.Members[2].Tags.CloneFrom = true }), func(s *State) events.NodeName {
		return trioNameOf(s.cloneSource())
	})
}

func trioNameOf(up *events.Upstream) events.NodeName {
	if up == nil {
		return ""
	}
	return up.Name
}

func TestACopyRemovesOnlyDataThatWasSeen(t *testing.T) {
	trioCases[bool]{
		"the data was found useless": {trioAsIs, true},
		"the directory seemed empty": {trioEmptied, false},
		"the same, for a reinit":     {func(s *State) { trioEmptied(s); trioReinit(s) }, false},
	}.check(t, trioWith(trioStopped, func(s *State) { s.Settings.RemoveDataDir = true }), func(s *State) bool {
		e := &effects{State: s}
		e.beginClone()
		return e.out[0].Action.(Clone).Replace
	})
}

func TestACascadingStandbyHasAnUpstreamOnlyUnderAnotherLeader(t *testing.T) {
	type servers struct{ upstream, primary events.NodeName }
	trioCases[servers]{
		"another member leads":     {trioAsIs, servers{"c", "a"}},
		"nobody leads":             {trioNoLeader, servers{}},
		"it leads itself":          {trioLocked, servers{}},
		"it voted for a successor": {trioVoted, servers{}},
	}.check(t, trioWith(func(s *State) { s.Settings.Tags.ReplicateFrom = "c" }), func(s *State) servers {
		return servers{trioNameOf(s.upstream()), trioNameOf(s.leaderAddress())}
	})
}

func TestAFailsafePrimaryIsNamedInTheStatusUntilThePromiseEnds(t *testing.T) {
	trioCases[string]{
		"it is nearly over": {func(s *State) { s.Failsafe.Promise.Until = s.Now + 1 },
			"no action. I am (b), a secondary, and following a leader (a)"},
		"it is over": {func(s *State) { s.Failsafe.Promise.Until = s.Now }, "no action. I am (b)"},
	}.check(t, trioWith(trioNoLeader, func(s *State) { s.Failsafe.Promise.To = "a" }), secondaryStatus)
}

func TestWhyAReinitIsRefused(t *testing.T) {
	const leads = "I am the leader, can not reinitialize"
	trioCases[string]{
		"a replica is not refused":            {trioAsIs, ""},
		"b took the lock after the last view": {func(s *State) { trioNoLeader(s); s.gainLock(11) }, leads},
		"b's lock is not confirmed yet":       {func(s *State) { s.Store.View.Leader.Name = "b" }, leads},
		"the first copy is under way":         {func(s *State) { trioEmptied(s); s.Phase = Cloning }, "reinitialize already in progress"},
	}.check(t, trioReplica, func(s *State) string { return s.RefuseReinit(false) })
}

func TestAReinitLooksForTheServerOfAStartThatItInterrupts(t *testing.T) {
	e := effects{State: trioWith(trioRejoining, trioStopped)()}
	e.Now++
	e.operate(StartStandby{})
	e.absorbReinit(events.ReinitRequested{Force: true})
	if !e.Rejoin.Reinit || e.operationRuns() || !e.observationOutdated() {
		t.Errorf("accepted: %t, the start goes on: %t, an observation is awaited: %t", e.Rejoin.Reinit, e.operationRuns(),
			e.observationOutdated())
	}
}

func TestOnlyARefusalThatLeavesTheDataWholeEndsAReinit(t *testing.T) {
	seen := func(content string) events.Result {
		return events.Result{Postgres: &events.PostgresState{Data: events.DataDir{Content: content}}}
	}
	running := seen(events.DataCluster)
	running.Postgres.Running = true
	for name, ev := range map[string]events.ActionFinished{
		"a server has come up":  {Action: "clone", Class: events.Refused, Result: running},
		"refused":               {Action: "clone", Class: events.Refused, Result: seen(events.DataCluster)},
		"the source is down":    {Action: "clone", Class: events.Unavailable, Result: seen(events.DataCluster)},
		"the data is broken":    {Action: "clone", Class: events.Refused, Result: seen(events.DataBroken)},
		"the data was not seen": {Action: "clone", Class: events.Refused},
		"another operation":     {Action: "judge", Class: events.Refused, Result: seen(events.DataCluster)},
	} {
		for _, relays := range []bool{false, true} {
			e := effects{State: trioReplica()}
			ev.Why, e.Rejoin.Reinit, e.Relay.Reinit = "no room", !relays, relays
			e.endRefusedReinit(ev)
			if ended := !e.Rejoin.Reinit && !e.Relay.Reinit; ended != (name == "refused") || ended != (e.ReinitRefused == ev.Why) {
				t.Errorf("%s (standby leader: %t): ended: %t, because %q", name, relays, ended, e.ReinitRefused)
			}
		}
	}
}
