package cutover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
)

type steadyAgent struct {
	Agent
	machine cutover.Machine
}

func (a steadyAgent) Machine() cutover.Machine { return a.machine }

func TestTheEndOfAHoldIsConfirmedOnlyWhenARunningServerAdmitsClients(t *testing.T) {
	for _, c := range []struct {
		machine     cutover.Machine
		held, waits bool
	}{
		{cutover.Machine{Serves: true}, true, true},
		{cutover.Machine{Follows: true}, true, true},
		{cutover.Machine{Follows: true}, false, false},
		{cutover.Machine{}, true, false}, // its next start rewrites pg_hba.conf
	} {
		synctest.Test(t, func(t *testing.T) {
			r := restoring(cutover.Serving)
			m, _ := member(t, r, cutover.Note{Record: r, Has: r.Generation})
			m.agent = steadyAgent{machine: c.machine}
			v, _ := m.stored(t)
			m.see(v)
			s, err := m.situation(v)
			must(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			j := &job{Member: m, view: v, situation: s, change: &s.Record.Change, pg: &node{w: &world{}, held: c.held}}
			err = j.tidy(ctx)
			_, now := m.stored(t)
			confirmed := now.Change.Reports["a"].Tidied == r.Serial
			if confirmed == c.waits || errors.Is(err, context.DeadlineExceeded) != c.waits {
				t.Errorf("%+v: confirmed: %t, error: %v", c, confirmed, err)
			}
		})
	}
}

func TestEachPrimaryPreparesItsArchiveAndAsksForABackup(t *testing.T) {
	for earlier, want := range map[events.ArchiveState]events.ArchiveState{"": events.ArchiveReady, events.ArchiveOff: events.ArchiveOff} {
		synctest.Test(t, func(t *testing.T) {
			r := restoring(cutover.Finished)
			r.Change.Archive = earlier
			m, _ := member(t, r, cutover.Note{Record: r, Has: r.Generation})
			backups := 0
			m.BackUp = func() bool { backups++; return true }
			j := &job{Member: m, situation: cutover.Situation{Record: r}, change: &r.Change, pg: readyStanza{}}
			must(t, j.prepareArchive(t.Context()))
			_, now := m.stored(t)
			c, first := now.Change, earlier == ""
			if !c.Reports["a"].Prepared || c.Archive != want || c.BacksUp != first || backups != 1 {
				t.Errorf("after %q: %d backups, %+v", earlier, backups, c)
			}
		})
	}
}

func TestAStuckArchiveIsTriedSeldomAndDelaysNoOtherStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := restoring(cutover.Finished)
		r.Change.Kind, r.Change.Served, r.Change.Analyzed = cutover.Upgrade, true, true
		r.Change.Tell("a", func(report *cutover.Report) { report.Format, report.Tidied = cutover.PreparedFormat, r.Serial })
		m, _ := member(t, r, cutover.Note{Record: r, Has: r.Generation})
		m.agent = steadyAgent{machine: cutover.Machine{Serves: true}}
		v, _ := m.stored(t)
		m.see(v)
		s, err := m.situation(v)
		must(t, err)
		if m.decided = cutover.Next(s); m.decided.Step != cutover.PrepareArchive {
			t.Fatalf("%+v", m.decided)
		}
		waits := func(failures int, want time.Duration) {
			m.memory = cutover.Memory{Failing: cutover.PrepareArchive, Failures: failures}
			began := time.Now()
			m.awaitNextTry(t.Context())
			if time.Since(began) != want {
				t.Errorf("after %d failures it waits %s, want %s", failures, time.Since(began), want)
			}
		}
		waits(1, again)
		waits(100, again+30*time.Second)
		must(t, Update(t.Context(), m.Store, r.Serial, func(r *cutover.Record, _ dcs.View, _ *dcs.Txn) error {
			r.LookAgain(time.Now())
			return nil
		}))
		v, _ = m.stored(t)
		m.Passes(v)
		waits(100, again)
	})
}

type readyStanza struct{ Server }

func (readyStanza) UpgradeStanza(context.Context, events.SystemID, time.Time) (events.ArchiveState, error) {
	return events.ArchiveReady, nil
}
