package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
)

// No sequence of events gives a primary a promise to keep, so the state is made up: with one, the state machine orders
// an action that violates an invariant.
func TestAnActionThatViolatesAnInvariantIsNotCarriedOut(t *testing.T) {
	for name, promised := range map[string]bool{"safe": false, "unsafe": true} {
		t.Run(name, func(t *testing.T) {
			a, _ := restarted(t, fsm.Memory{})
			lease, err := a.opt.Store.Grant(t.Context(), "", time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			s, now := &a.state, mono.Now()
			s.Phase, s.Keeper.Armed, s.Store.Known, s.Store.Read, s.Flight = fsm.Joining, true, true, now, nil
			s.Lease = fsm.Lease{ID: lease.ID, TTL: time.Hour, Asked: s.Settings.TTL, Sent: now}
			s.Postgres = fsm.Postgres{Known: true, At: now, State: events.PostgresState{Running: true, Ready: true, Timeline: 1}}
			if promised {
				s.Failsafe.Promise = fsm.FailsafePromise{To: "db2", Until: now.Add(time.Hour)}
			}
			a.step(t.Context(), events.Reconsider{})
			a.work.Wait()

			v, err := a.opt.Store.View(t.Context(), dcs.Linearizable)
			if _, taken := v.Get(dcs.KeyLeader); err != nil || taken == promised {
				t.Errorf("the leader key was taken: %v (%v)", taken, err)
			}
			told := false
			for _, ev := range a.mail.take() {
				end, _ := ev.(events.ActionFinished)
				told = told || end.Action == fsm.AcquireLeader{}.Kind() && strings.Contains(end.Why, "unsafe")
			}
			if told != promised {
				t.Errorf("the state machine is told that the action was withheld: %v", told)
			}
		})
	}
}
