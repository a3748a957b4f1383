package api

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/restclient"
)

// toStatus takes requests straight to the handler of the status. With released set, that is their only header, as in earlier releases.
type toStatus struct {
	server   *Server
	released string
}

func (to toStatus) RoundTrip(r *http.Request) (*http.Response, error) {
	header := r.Header
	if to.released != "" {
		header = http.Header{to.released: {"1"}}
	}
	out := to.server.member(context.Background(), &request{header: header})
	return &http.Response{StatusCode: out.code, Body: io.NopCloser(bytes.NewReader(out.body))}, nil
}

func TestABusyServerIsAwaitedUnlessTheSenderIsInAHurry(t *testing.T) {
	for _, c := range []struct {
		waits, takes time.Duration
		released     string
		want         string
	}{
		{time.Second, 600 * time.Millisecond, "", "running"},
		{time.Second, 2 * time.Second, "", "unknown"},
		{300 * time.Millisecond, 600 * time.Millisecond, "", "unknown"},
		{300 * time.Millisecond, 600 * time.Millisecond, restclient.HeaderElection, "unknown"},
		{300 * time.Millisecond, 600 * time.Millisecond, restclient.HeaderRecipient, "unknown"},
		{time.Second, 600 * time.Millisecond, "User-Agent", "running"},
	} {
		bubble(t, func(w *world) {
			defer func() { time.Sleep(c.takes); synctest.Wait() }() // the query outlasts the request
			w.agent.observe = func(context.Context) (events.PostgresState, error) {
				time.Sleep(c.takes)
				return leaderState().Postgres.State, nil
			}
			ctx, cancel := context.WithTimeout(w.t.Context(), c.waits)
			defer cancel()
			got, err := restclient.GetStatusForElection(ctx, &http.Client{Transport: toStatus{w.server, c.released}}, "http://127.0.0.1/patroni", 0)
			if err != nil || ctx.Err() != nil || got.State != c.want {
				w.t.Errorf("%+v: %q, %v, %v", c, got.State, err, ctx.Err())
			}
		})
	}
}

func TestAReportSaysInTimeThatReplayStandsOnABusyServer(t *testing.T) {
	for _, takes := range []time.Duration{0, 300 * time.Millisecond, 450 * time.Millisecond, 790 * time.Millisecond} {
		for _, step := range []events.LSN{0, 8} {
			bubble(t, func(w *world) {
				defer func() { time.Sleep(takes); synctest.Wait() }() // the query outlasts the request
				w.agent.state = replicaState()
				pg, began := w.agent.state.Postgres.State, time.Now()
				pg.Received += 1 << 30
				w.agent.observe = func(context.Context) (events.PostgresState, error) {
					time.Sleep(takes)
					pg.Replayed += step
					return pg, nil
				}
				r := w.server.ownReport(w.t.Context())
				if took := time.Since(began); !r.Answers || r.ReplayStands != (step == 0) || took > 1700*time.Millisecond {
					w.t.Errorf("queries of %s, steps of %d: answers %t, stands %t, after %s", takes, step, r.Answers, r.ReplayStands, took)
				}
			})
		}
	}
}
