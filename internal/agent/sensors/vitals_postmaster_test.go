package sensors

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr"
)

// vitalsMember is a state machine that takes verdicts, and a server whose postmaster and queries do as a test says.
type vitalsMember struct {
	troubled
	*Vitals

	mu    sync.Mutex
	state fsm.State
	told  []string
	asked int
	still pgmgr.Standstill
	since time.Time
	naps  int // how often the postmaster runs between two looks
	mute  bool
}

func newMember() *vitalsMember {
	m, began := &vitalsMember{}, time.Now()
	m.state.Postgres.State = events.PostgresState{Running: true, Ready: true, PID: 1}
	m.Vitals = NewVitals(VitalsOptions{
		Server: server{m}, Now: func() events.Instant { return events.Instant(time.Hour + time.Since(began)) },
		Snapshot: func() (s *fsm.State) { m.do(func() { s = new(m.state) }); return s },
		Tell:     func(ev events.StallChanged) { m.do(func() { m.state.Stall, m.told = ev, append(m.told, ev.Hangs) }) },
		Observe:  func() { m.do(func() { m.asked++ }) },
	})
	return m
}

func (m *vitalsMember) do(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

type server struct{ *vitalsMember }

func (s server) Serves(context.Context) bool { return false }

func (s server) Standstill(int) (still pgmgr.Standstill, lasts time.Duration) {
	s.do(func() {
		s.still.Naps += s.naps
		if s.naps > 0 || s.since.IsZero() {
			s.since = time.Now()
		}
		still, lasts = s.still, time.Since(s.since)
	})
	return still, lasts
}

func (s server) Observe(ctx context.Context) (st events.PostgresState, _ error) {
	s.do(func() { st.Ready = !s.mute })
	if !st.Ready {
		<-ctx.Done()
	}
	return st, nil
}

func (m *vitalsMember) check(t *testing.T, want bool, wait time.Duration) {
	t.Helper()
	time.Sleep(time.Minute) // of the bubble's clock
	asked := time.Now()
	if got := m.Fails(t.Context()); got != want || time.Since(asked) != wait {
		t.Fatalf("%v after %s, want %v after %s", got, time.Since(asked), want, wait)
	}
	synctest.Wait()
}

func TestOnlyALongStandstillOfThePostmasterIsAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember()
		m.check(t, false, 0)
		m.do(func() { m.still.Why, m.naps = "waits for a disk", 1 }) // whenever it is looked at, but gets on
		m.check(t, false, kernelMaxAge)
		m.check(t, false, kernelMaxAge)
		m.do(func() { m.naps, m.since = 0, time.Time{} })
		m.check(t, true, HangsAfter)
		m.check(t, true, 0)
		m.do(func() { m.still = pgmgr.Standstill{} })
		m.check(t, false, 0)
	})
}

func TestTheStateMachineLearnsWhyHealthChecksFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember()
		go m.Run(t.Context())
		want := func(told ...string) {
			t.Helper()
			synctest.Wait()
			m.do(func() {
				if !slices.Equal(m.told, told) {
					t.Errorf("told %q, want %q", m.told, told)
				}
				m.told = nil
			})
		}
		m.check(t, false, 0)
		want()
		m.do(func() { m.mute = true })
		m.check(t, true, HangsAfter)
		want("a query has had no answer for 2s")
		time.Sleep(time.Minute)
		m.do(func() { m.mute, m.state.Postgres.At = false, m.opt.Now() }) // the agent's own observation is an answer too
		time.Sleep(time.Minute)
		want("")

		m.do(func() { m.still.Why, m.since = "is stopped", time.Time{} }) // and no health check comes
		time.Sleep(3 * HangsAfter)
		want("the postmaster is stopped")
		m.do(func() {
			if m.asked == 0 {
				t.Error("no observation was requested")
			}
			m.still = pgmgr.Standstill{}
		})
		m.check(t, false, 0)
		want("")
	})
}
