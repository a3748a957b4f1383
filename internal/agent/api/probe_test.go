package api

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/client/restclient"
)

// One probe serves the requests that arrived before it began. A request that arrives during it gets the next one (S16).
func TestPositionIsNeverOlderThanTheQuestion(t *testing.T) {
	bubble(t, func(w *world) {
		n := 0
		proceed := make(chan struct{})
		w.agent.observe = func(context.Context) (events.PostgresState, error) {
			n++
			st := leaderState().Postgres.State
			st.Position = events.LSN(n)
			<-proceed
			return st, nil
		}
		ask := func() chan string {
			answer := make(chan string, 1)
			go func() { answer <- string(w.do(w.t.Context(), "GET", "/patroni", "").body) }()
			synctest.Wait()
			return answer
		}
		first := ask()
		second, third := ask(), ask()
		proceed <- struct{}{}
		if got := <-first; !strings.Contains(got, `"location": 1`) {
			w.t.Errorf("first: %s", got)
		}
		proceed <- struct{}{}
		for _, answer := range []chan string{second, third} {
			if got := <-answer; !strings.Contains(got, `"location": 2`) {
				w.t.Errorf("later: %s", got)
			}
		}
	})
}

// A request waits less than a second, however many there are. One that needs only the lease is answered at
// once.
func TestHungPostgresDelaysNobodyForLong(t *testing.T) {
	bubble(t, func(w *world) {
		defer w.agent.hang()()
		began := time.Now()
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				got := string(w.do(w.t.Context(), "GET", "/patroni", "").body)
				if !strings.Contains(got, `"state": "unknown", "role": "primary"`) || strings.Contains(got, "xlog") {
					w.t.Error(got)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != busyTimeout {
			w.t.Errorf("took %v", took)
		}
		if n := w.agent.observed; n != 1 {
			w.t.Errorf("%d observations of a server that hangs", n)
		}
		began = time.Now()
		for _, path := range []string{"/primary", "/leader"} {
			if out := w.do(w.t.Context(), "OPTIONS", path, ""); out.code != 200 {
				w.t.Errorf("%s: %d", path, out.code)
			}
		}
		if took := time.Since(began); took != 0 {
			w.t.Errorf("checks of the lease took %v", took)
		}
	})
}

// The lease is checked after the probe, not when the request arrived.
func TestLeaseIsJudgedWhenTheAnswerIsWritten(t *testing.T) {
	bubble(t, func(w *world) {
		defer w.agent.hang()()
		answer := make(chan *reply, 1)
		w.agent.forget()
		go func() { answer <- w.do(w.t.Context(), "GET", "/read-only", "") }()
		synctest.Wait()
		w.agent.change(func(s *fsm.State) { s.Holder = fsm.Holder{} })
		if out := <-answer; out.code != 503 {
			w.t.Errorf("status %d", out.code)
		}
	})
}

// The state machine learned that the server had stopped while the probe was running.
func TestProbeFromBeforeACrashIsIgnored(t *testing.T) {
	bubble(t, func(w *world) {
		proceed := make(chan struct{})
		w.agent.observe = func(context.Context) (events.PostgresState, error) {
			<-proceed
			return leaderState().Postgres.State, nil
		}
		answer := make(chan *reply, 1)
		w.agent.forget()
		go func() { answer <- w.do(w.t.Context(), "GET", "/health", "") }()
		synctest.Wait()
		w.agent.change(func(s *fsm.State) {
			s.Postgres.State.Running, s.Postgres.State.Ready, s.Postgres.After = false, false, nowMono+1
			s.Postgres.Down = &events.PostgresDown{Signal: 9}
		})
		close(proceed)
		out := <-answer
		if out.code != 503 || !strings.HasPrefix(string(out.body), `{"state": "crashed", "role": "primary"`) {
			w.t.Errorf("%d %s", out.code, out.body)
		}
	})
}

// Members compare positions just when the member that they ask leaves its old upstream. It must not look unreachable.
func TestProbeIsRepeatedIfAnOperationEndedDuringIt(t *testing.T) {
	bubble(t, func(w *world) {
		began, proceed := time.Now(), make(chan struct{})
		w.server.mono = func() events.Instant { return nowMono.Add(time.Since(began)) }
		w.agent.observe = func(context.Context) (events.PostgresState, error) {
			<-proceed
			return leaderState().Postgres.State, nil
		}
		answer := make(chan *reply, 1)
		go func() { answer <- w.do(w.t.Context(), "GET", "/patroni", "") }()
		time.Sleep(time.Millisecond) // of the bubble's clock
		w.agent.change(func(s *fsm.State) { s.Postgres.After = w.server.mono() })
		close(proceed)
		out := <-answer
		if !strings.HasPrefix(string(out.body), `{"state": "running", `) || !strings.Contains(string(out.body), `"location"`) {
			w.t.Errorf("%d %s", out.code, out.body)
		}
	})
}

// A flood of health checks waits for nothing and costs PostgreSQL little; a busy server passes them, and one that hangs doesn't.
func TestHealthChecksFollowPostgresWithoutBurdeningIt(t *testing.T) {
	for path, s := range map[string]fsm.State{"/primary": leaderState(), "/health": leaderState(), "/replica": replicaState()} {
		bubble(t, func(w *world) {
			began := time.Now()
			w.server.mono = func() events.Instant { return nowMono.Add(time.Since(began)) }
			s.Store = w.agent.Snapshot().Store
			w.agent.change(func(old *fsm.State) { *old = s })
			w.agent.server = s.Postgres.State
			ask := func(want int, wait time.Duration) {
				w.t.Helper()
				asked := time.Now()
				if out := w.do(w.t.Context(), "GET", path, ""); out.code != want || time.Since(asked) != wait {
					w.t.Fatalf("%s: %d after %s, want %d after %s", path, out.code, time.Since(asked), want, wait)
				}
				synctest.Wait()
			}
			for range 200 {
				time.Sleep(10 * time.Millisecond) // of the bubble's clock, like those below
				ask(200, 0)
			}
			if w.agent.observed != 4 {
				w.t.Errorf("%d looks in two seconds", w.agent.observed)
			}
			w.agent.observe = func(context.Context) (events.PostgresState, error) {
				time.Sleep(sensors.HangsAfter - 1)
				return s.Postgres.State, nil
			}
			time.Sleep(sensors.AnswerMaxAge)
			ask(200, sensors.HangsAfter-1)

			release := w.agent.hang()
			time.Sleep(sensors.AnswerMaxAge)
			ask(503, sensors.HangsAfter)
			ask(503, 0)
			release()
			synctest.Wait()
			ask(200, 0)
		})
	}
}

// replica makes the member a replica that has replayed all, and lets the bubble's clock run.
func (w *world) replica() {
	began, s := time.Now(), replicaState()
	w.server.mono = func() events.Instant { return nowMono.Add(time.Since(began)) }
	s.Store = w.agent.Snapshot().Store
	s.Store.Known, s.Store.View.Status.Optime = true, s.Postgres.State.Replayed
	w.agent.change(func(old *fsm.State) { *old = s })
	w.agent.server = s.Postgres.State
}

// The state machine looks at a replica only once per loop_wait.
func TestLagShowsWithinASecondAndCostsFewQueries(t *testing.T) {
	for _, path := range []string{"/replica?lag=10MB", "/read-only?lag=10MB", "/async?lag=10MB", "/readiness?lag=10MB"} {
		bubble(t, func(w *world) {
			w.replica()
			flood := func(want, queries int) {
				w.t.Helper()
				before := w.agent.observed
				for range 200 {
					if out := w.do(w.t.Context(), "GET", path, ""); out.code != want {
						w.t.Fatalf("%s: %d, want %d", path, out.code, want)
					}
					time.Sleep(5 * time.Millisecond) // of the bubble's clock, like those below
				}
				synctest.Wait()
				if n := w.agent.observed - before; n > queries {
					w.t.Errorf("%s: %d queries in a second of %d", path, n, want)
				}
			}
			flood(200, 2)
			flood(200, 2)
			w.agent.server.Received += 30 << 20
			idle := w.agent.observed
			time.Sleep(time.Second)
			if w.agent.observed != idle {
				w.t.Errorf("%s: a query without a request", path)
			}
			flood(503, 50)
			w.agent.server.Replayed = w.agent.server.Received
			time.Sleep(lagRecheck)
			flood(200, 2)
		})
	}
}

func TestADelayedReplicaGetsNoClientsThatLimitTheLag(t *testing.T) {
	bubble(t, func(w *world) {
		w.replica()
		w.agent.change(func(s *fsm.State) { s.Postgres.State.ApplyDelay = time.Hour })
		w.agent.server.ApplyDelay = time.Hour
		for path, want := range map[string]int{"/replica": 200, "/replica?lag=10MB": 503, "/read-only?lag=10MB": 503, "/readiness": 200} {
			if out := w.do(w.t.Context(), "GET", path, ""); out.code != want {
				w.t.Errorf("%s: %d", path, out.code)
			}
		}
	})
}

// A lock holds up the agent's own query. The replica works, but nobody knows how far behind it is.
func TestAnUnknownLagFailsOnlyTheChecksThatAskForIt(t *testing.T) {
	bubble(t, func(w *world) {
		w.replica()
		w.agent.serves = true
		defer w.agent.hang()()
		time.Sleep(time.Second) // of the bubble's clock
		for path, want := range map[string]int{"/replica": 200, "/health?lag=1MB": 200, "/replica?lag=1MB": 503, "/readiness?lag=1MB": 503} {
			asked := time.Now()
			if out := w.do(w.t.Context(), "GET", path, ""); out.code != want || time.Since(asked) > sensors.HangsAfter {
				w.t.Errorf("%s: %d after %s", path, out.code, time.Since(asked))
			}
		}
	})
}

// The agent's open session and the stream go on in a server that takes no new session.
func TestAReplicaThatIsOfNoUseIsNotReady(t *testing.T) {
	bubble(t, func(w *world) {
		w.replica()
		for failed, want := range map[bool]int{false: 200, true: 503} {
			w.agent.change(func(s *fsm.State) { s.Stall = events.StallChanged{Cause: events.StallSessions, Failed: failed} })
			for _, path := range []string{"/replica", "/readiness", "/readiness?lag=1MB"} {
				if out := w.do(w.t.Context(), "GET", path, ""); out.code != want {
					w.t.Errorf("%s: %d, want %d", path, out.code, want)
				}
			}
		}
	})
}

// The leader's position is newer than the replica's last probe, and the replica has long caught up.
func TestOldPositionIsNoLag(t *testing.T) {
	bubble(t, func(w *world) {
		w.replica()
		w.agent.change(func(s *fsm.State) { s.Store.View.Status.Optime += 2 << 20 })
		w.agent.server.Replayed += 2 << 20
		time.Sleep(lagRecheck) // of the bubble's clock, like the next
		for _, path := range []string{"/replica?lag=1MB", "/readiness"} {
			if out := w.do(w.t.Context(), "GET", path, ""); out.code != 200 {
				w.t.Errorf("%s: %d %s", path, out.code, out.body)
			}
		}
		w.agent.change(func(s *fsm.State) { s.Store.View.Status.Optime += 2 << 20 })
		time.Sleep(lagRecheck)
		for _, path := range []string{"/replica?lag=1MB", "/readiness"} {
			if out := w.do(w.t.Context(), "GET", path, ""); out.code != 503 {
				w.t.Errorf("%s of one that is behind: %d %s", path, out.code, out.body)
			}
		}
	})
}

// The leader publishes its position only once per loop_wait, but its walsender sends it with each message.
func TestWALThatIsNotReceivedYetCountsAsLag(t *testing.T) {
	bubble(t, func(w *world) {
		for behind, want := range map[events.LSN]int{0: 200, 2 << 20: 503} {
			s := replicaState()
			s.Store = w.agent.Snapshot().Store
			s.Store.Known, s.Store.View.Status.Optime = true, s.Postgres.State.Replayed
			s.Postgres.State.UpstreamEnd = s.Postgres.State.Replayed + behind
			w.agent.change(func(old *fsm.State) { *old = s })
			w.agent.server = s.Postgres.State
			for _, path := range []string{"/replica?lag=1MB", "/readiness?lag=1MB&mode=write"} {
				if out := w.do(w.t.Context(), "GET", path, ""); out.code != want {
					w.t.Errorf("%s, %d bytes behind: %d %s", path, behind, out.code, out.body)
				}
			}
		}
	})
}

// The server is running, and was ready at the last probe.
func TestServerThatStoppedAnsweringIsUnknown(t *testing.T) {
	bubble(t, func(w *world) {
		w.agent.server.Ready, w.agent.server.Why = false, "no connection is left"
		w.agent.forget()
		out := w.do(w.t.Context(), "GET", "/health", "")
		if out.code != 503 || !strings.HasPrefix(string(out.body), `{"state": "unknown", "role": "primary"`) {
			w.t.Errorf("%d %s", out.code, out.body)
		}
	})
}

func TestADocumentIsSharedForAMomentAndOneSnapshot(t *testing.T) {
	bubble(t, func(w *world) {
		c := w.server.recall()
		first := w.server.document(&c)
		if again := w.server.document(&c); &again[0] != &first[0] {
			w.t.Error("it was written twice")
		}
		w.agent.change(func(s *fsm.State) { s.Postgres.State.Timeline++ })
		c = w.server.recall()
		for range 2 {
			if got := w.server.document(&c); string(got) != string(w.server.describe(&c)) {
				w.t.Errorf("old: %s", got)
			}
			c.now = c.now.Add(documentMaxAge)
		}
	})
}

func TestTimesAndUnits(t *testing.T) {
	for in, want := range map[string]string{
		"2026-11-22 22:08:30.770138+00": "2026-11-22 22:08:30.770138+00:00",
		"2026-11-22 22:08:30+05:30":     "2026-11-22 22:08:30.000000+05:30",
		"1890-01-01 00:00:00-00:25:21":  "1890-01-01 00:00:00.000000-00:25",
		"infinity":                      "infinity",
		"":                              "",
	} {
		if got := events.PythonTime(in); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
	for in, want := range map[string]string{
		"2030-01-01T10:00:00+00:00": "2030-01-01T10:00:00Z", "2030-01-01 10:00 +0200": "2030-01-01T08:00:00Z",
		"2030-01-01T10:00:00.123456Z": "2030-01-01T10:00:00.123456Z", "2030-01-01t10:00z": "2030-01-01T10:00:00Z",
		"2030-01-01 10:00:00 UTC": "2030-01-01T10:00:00Z", "2030-01-01T10-05": "2030-01-01T15:00:00Z",
	} {
		at, zoned, ok := pyfmt.ParseTime(in, time.UTC)
		if got := at.UTC().Format(time.RFC3339Nano); !ok || !zoned || got != want {
			t.Errorf("%q: %s %v %v, want %s", in, got, zoned, ok, want)
		}
	}
	if _, _, ok := pyfmt.ParseTime("tomorrow", time.UTC); ok {
		t.Error("tomorrow is no time")
	}
}

// A lock holds up the agent's own query, and the server works for others.
func TestAPrimaryThatServesOthersPassesItsHealthCheck(t *testing.T) {
	bubble(t, func(w *world) {
		began := time.Now()
		w.server.mono = func() events.Instant { return nowMono.Add(time.Since(began)) }
		w.agent.serves = true
		defer w.agent.hang()()
		for range 10 {
			time.Sleep(sensors.AnswerMaxAge) // of the bubble's clock
			if out := w.do(w.t.Context(), "GET", "/primary", ""); out.code != 200 {
				w.t.Fatalf("status %d after %s", out.code, time.Since(began))
			}
		}
	})
}

func TestOnlyAnAgentsQuestionMakesAMemberExpectAChange(t *testing.T) {
	w, asked := newWorld(t), make(chan struct{}, 2)
	w.opt.Electing = func() { asked <- struct{}{} }
	w.run()
	url := "http://" + w.server.Addr().String() + "/patroni"
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	if _, err := restclient.GetStatus(t.Context(), client, url); err != nil || len(asked) != 0 {
		t.Errorf("a monitor's request: %v, %d calls", err, len(asked))
	}
	if _, err := restclient.GetStatusForElection(t.Context(), client, url, 0); err != nil || len(asked) != 1 {
		t.Errorf("an agent's request: %v, %d calls", err, len(asked))
	}
}
