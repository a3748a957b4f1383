package sensors

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

// member is a running primary whose checks find what a test says.
type member struct {
	*Readiness
	t      *testing.T
	mu     sync.Mutex
	state  fsm.State
	flaws  []pgmgr.Flaw
	once   bool // the flaws are gone after one check
	stamp  string
	checks int
	ages   events.Ages
	// foreign is a timeline of another server in the archive.
	foreign events.Timeline
}

func (m *member) Ages(context.Context) (events.Ages, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ages, nil
}

func (m *member) CheckReady(context.Context, []pgmgr.Peer) []pgmgr.Flaw {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checks++
	flaws := m.flaws
	if m.once {
		m.flaws = nil
	}
	return flaws
}

func (m *member) ForeignTimeline(context.Context) events.Timeline {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.foreign
}

func (m *member) FilesStamp() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stamp
}

func (m *member) Passwords() []string { return []string{"hush-hush"} }

// after makes a change, lets time pass, and returns how many checks were made in it.
func (m *member) after(d time.Duration, change func(), want ...health.Code) int {
	m.t.Helper()
	m.mu.Lock()
	change()
	m.checks = 0
	m.mu.Unlock()
	routines.Pause(m.t.Context(), d)
	synctest.Wait()
	var codes []health.Code
	for _, f := range m.Latest().Findings {
		codes = append(codes, f.Code)
	}
	if !slices.Equal(codes, want) {
		m.t.Fatalf("findings %v, want %v", codes, want)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.checks
}

func play(t *testing.T, story func(*testing.T, *member)) {
	synctest.Test(t, func(t *testing.T) {
		m := &member{t: t, state: fsm.State{Phase: fsm.Leading}}
		m.state.Postgres.State = events.PostgresState{Running: true, Ready: true}
		m.Readiness = NewReadiness(m, func() *fsm.State {
			m.mu.Lock()
			defer m.mu.Unlock()
			s := m.state
			return &s
		}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { m.Run(ctx) })
		m.after(10*time.Second, func() {})
		story(t, m)
	})
}

func TestAForeignTimelineIsAProblemWhileItIsTheLatest(t *testing.T) {
	play(t, func(_ *testing.T, m *member) {
		m.after(6*time.Minute, func() { m.foreign = 2 }, health.ArchiveShared)
		m.after(time.Minute, func() { m.foreign = 0 })
	})
}

func TestChecksAreRareUntilSomethingChanges(t *testing.T) {
	play(t, func(t *testing.T, m *member) {
		if m.Latest().Checked.IsZero() {
			t.Error("no check was made after the start")
		}
		if n := m.after(time.Hour, func() {}); n != 12 {
			t.Errorf("%d checks in an hour", n)
		}
		for what, change := range map[string]func(){
			"a reload": func() { m.state.Configuration.Ready++ },
			"a file":   func() { m.stamp = "other" },
			"the role": func() { m.state.Postgres.State.InRecovery = true },
			"the members": func() {
				m.state.Store.View.Members = []events.Member{{Name: "b", State: "running", ConnURL: "postgres://b:5432/postgres"}}
			},
		} {
			if n := m.after(10*time.Second, change); n != 1 {
				t.Errorf("%d checks after a change of %s", n, what)
			}
		}
	})
}

func TestAFlawIsReportedWhileItLastsAndWithoutPasswords(t *testing.T) {
	play(t, func(t *testing.T, m *member) {
		flaws := []pgmgr.Flaw{{Kind: pgmgr.FlawLogin, Cause: "hush-hush is wrong, and so is password=other"}}
		m.after(8*time.Second, func() { m.flaws, m.once, m.stamp = flaws, true, "1" })
		m.after(15*time.Second, func() { m.flaws, m.once, m.stamp = flaws, false, "2" }, health.LoginRefused)
		if cause := m.Latest().Findings[0].Cause; strings.Contains(cause, "hush") || strings.Contains(cause, "other") {
			t.Errorf("a password is shown: %s", cause)
		}
		m.after(30*time.Second, func() { m.flaws = []pgmgr.Flaw{{Kind: pgmgr.FlawUnchecked}} }, health.LoginRefused)
		m.after(again, func() { m.flaws = nil })
	})
}

func TestWraparoundIsCheckedOftenOnlyWhileItIsAProblem(t *testing.T) {
	play(t, func(t *testing.T, m *member) {
		m.after(every, func() { m.ages.XIDs = events.Age{Age: 1_500_000_000, FreezeAt: 200_000_000} })
		if n := m.after(time.Minute, func() {}); n < 3 || m.Latest().Ages.XIDs.Age == 0 {
			t.Errorf("%d checks in a minute, with %+v", n, m.Latest().Ages)
		}
		m.after(2*again, func() { m.ages.XIDs.Age = 0 })
		if n := m.after(time.Minute, func() {}); n != 0 || m.Latest().Ages.XIDs.Age != 0 {
			t.Errorf("%d checks afterwards, with %+v", n, m.Latest().Ages)
		}
	})
}

func TestADatabaseIsNamedOnlyWhileItsAgeIsAProblem(t *testing.T) {
	play(t, func(t *testing.T, m *member) {
		for age, want := range map[int64]string{1_500_000_000: "shop", 1000: ""} {
			both := events.Age{Age: age, FreezeAt: 200_000_000, Database: "shop"}
			m.after(every+idlePoll, func() { m.ages = events.Ages{XIDs: both, Multixacts: both} })
			if got := m.Latest().Ages; got.XIDs.Age != age || got.XIDs.Database != want || got.Multixacts.Database != want {
				t.Errorf("at the age %d: %+v", age, got)
			}
		}
	})
}

func TestOnlyALastingFailureToCheckIsReported(t *testing.T) {
	play(t, func(t *testing.T, m *member) {
		m.after(doubtFor, func() { m.flaws, m.stamp = []pgmgr.Flaw{{Kind: pgmgr.FlawUnchecked}}, "1" })
		m.after(2*again, func() {}, health.NotChecked)
		if n := m.after(time.Hour, func() { m.state.Postgres.State = events.PostgresState{} }); n != 0 {
			t.Errorf("%d checks of a server that is down", n)
		}
	})
}

func TestOnlyRunningMembersThatMayBeFollowedAreTried(t *testing.T) {
	s := &fsm.State{Self: "self"}
	for _, m := range []events.Member{
		{Name: "self", State: "running"}, {Name: "standby", State: "running"}, {Name: "starting", State: "starting"},
		{Name: "reports", State: "running", Tags: events.Tags{NoFailover: true}},
		{Name: "source", State: "running", Tags: events.Tags{NoFailover: true, CloneFrom: true}},
	} {
		m.ConnURL = "postgres://host:5432/postgres"
		s.Store.View.Members = append(s.Store.View.Members, m)
	}
	if peers := peersOf(s); len(peers) != 2 || peers[0].Name != "standby" || peers[1].Name != "source" {
		t.Errorf("peers: %+v", peers)
	}
}
