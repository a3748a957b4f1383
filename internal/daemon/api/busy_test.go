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
	"github.com/pgregent/regent/internal/config/restclient"
)

// toStatus takes requests straight to the handler of the status. With released set, they have the headers of earlier releases.
type toStatus struct {
	server   *Server
	released bool
}

func (to toStatus) RoundTrip(r *http.Request) (*http.Response, error) {
	header := r.Header
	if to.released {
		header = http.Header{restclient.HeaderElection: {"1"}}
	}
	out := to.server.member(context.Background(), &request{header: header})
	return &http.Response{StatusCode: out.code, Body: io.NopCloser(bytes.NewReader(out.body))}, nil
}

func TestABusyServerIsAwaitedUnlessTheSenderIsInAHurry(t *testing.T) {
	for _, c := range []struct {
		waits, takes time.Duration
		released     bool
		want         string
	}{
		{time.Second, 600 * time.Millisecond, false, "running"},
		{time.Second, 2 * time.Second, false, "unknown"},
		{300 * time.Millisecond, 600 * time.Millisecond, false, "unknown"},
		{300 * time.Millisecond, 600 * time.Millisecond, true, "unknown"},
	} {
		bubble(t, func(w *world) {
			defer func() { time.Sleep(c.takes); synctest.Wait() }() // the query outlasts the request
			w.agent.observe = func(context.Context) (events.PostgresState, error) {
				time.Sleep(c.takes)
				return leaderState().Postgres.State, nil
			}
			ctx, cancel := context.WithTimeout(w.t.Context(), c.waits)
			defer cancel()
			got, err := restclient.GetStatusForElection(ctx, &http.Client{Transport: toStatus{w.server, c.released}}, "http://127.0.0.1/patroni")
			if err != nil || ctx.Err() != nil || got.State != c.want {
				w.t.Errorf("%+v: %q, %v, %v", c, got.State, err, ctx.Err())
			}
		})
	}
}
