package agent

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr/keeper"
)

func TestASilentKeeperIsKilledOnlyWhenItIsNeeded(t *testing.T) {
	const now = events.Instant(time.Hour)
	granted := func(left time.Duration) keeper.Status {
		return keeper.Status{Armed: &keeper.Grant{Deadline: now.Add(left), Budget: 3 * time.Second}}
	}
	adopted := granted(20 * time.Second)
	adopted.Adopted = true
	watched := granted(20 * time.Second)
	watched.Watchdog = &keeper.WatchdogState{Active: true, Timeout: 24 * time.Second}
	paused := func(s *fsm.State) { s.Settings.Pause, s.Pause.Revision = true, 1 }
	armed := func(s *fsm.State) { s.Keeper.Armed = true }
	for name, tc := range map[string]struct {
		phase  fsm.Phase
		change func(*fsm.State)
		told   keeper.Status
		silent time.Duration
		waits  bool
	}{
		"a standby":                          {phase: fsm.Following, waits: true},
		"a standby in a leader race":         {phase: fsm.Racing},
		"a primary in maintenance mode":      {phase: fsm.Leading, change: paused, waits: true},
		"a primary before its deadline":      {phase: fsm.Leading, change: armed, told: granted(4 * time.Second), waits: true},
		"an adopted one":                     {phase: fsm.Leading, change: armed, told: adopted},
		"a primary whose fence is due":       {phase: fsm.Leading, change: armed, told: granted(3 * time.Second)},
		"a primary with no confirmed grant":  {phase: fsm.Leading, change: armed},
		"a primary that has lost its lock":   {phase: fsm.Demoting, change: armed, told: granted(20 * time.Second)},
		"a watchdog that has time":           {phase: fsm.Leading, change: armed, told: watched, silent: 5 * time.Second, waits: true},
		"a watchdog that would reboot, soon": {phase: fsm.Leading, change: armed, told: watched, silent: 12 * time.Second},
		"a restart in maintenance mode": {phase: fsm.Restarting, change: func(s *fsm.State) {
			paused(s)
			s.Op = &fsm.Flight{Kind: fsm.Stop{}.Kind()}
		}},
	} {
		s := &fsm.State{Phase: tc.phase}
		if tc.change != nil {
			tc.change(s)
		}
		h := hangOf(s, tc.told, events.KeeperHang{At: now, For: tc.silent, ServerRuns: true})
		if why := fsm.ReplacesKeeper(h); (why == "") != tc.waits {
			t.Errorf("%s: is killed because: %q", name, why)
		}
	}
}
