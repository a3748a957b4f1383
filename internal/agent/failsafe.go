package agent

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/wire"
)

// FailsafeRequest is the body of POST /failsafe. It has Patroni's fields, and one more that Patroni ignores.
type FailsafeRequest struct {
	Name    events.NodeName       `json:"name"`
	ConnURL string                `json:"conn_url"`
	APIURL  string                `json:"api_url"`
	Slots   map[string]events.LSN `json:"slots"`
	Regent  *FailsafeDetails      `json:"regent,omitempty"`
}

// FailsafeDetails are Regent's additions. They name the intended recipient, because an address may now belong to
// another member. They also say for how long the recipient must promise not to take the leader key.
type FailsafeDetails struct {
	Scope  string          `json:"scope"`
	Member events.NodeName `json:"member"`
	TTLms  int64           `json:"ttl_ms"`
	// Instance is the sender's, if the store has such: see dcs.InstanceOf.
	Instance string `json:"instance,omitempty"`
	// Timeline is the sender's, if it may have been replaced by an early takeover.
	Timeline events.Timeline `json:"timeline,omitempty"`
}

// askFailsafe asks all members in parallel, once each (S12). Retries are up to the state machine.
func (a *Agent) askFailsafe(ctx context.Context, o fsm.Ordered, act fsm.AskFailsafe) {
	slots, instance := wire.PositionsByName(act.Slots), dcs.InstanceOf(a.opt.Store, a.opt.Name)
	var asked sync.WaitGroup
	for _, m := range act.Members {
		asked.Go(func() {
			ctx, cancel := a.allowing(ctx, act.Timeout, requestTrips, m.Name)
			defer cancel()
			ev := events.FailsafeAnswered{ID: o.ID, Member: m.Name}
			position, err := a.postFailsafe(a.to(ctx, m.Name), m.APIURL, FailsafeRequest{
				Name: a.opt.Name, ConnURL: act.ConnURL, APIURL: act.APIURL, Slots: slots,
				Regent: &FailsafeDetails{Scope: a.opt.Scope, Member: m.Name, TTLms: act.TTL.Milliseconds(), Instance: instance, Timeline: act.Timeline},
			})
			ev.Accepted, ev.Position = err == nil, position
			if err != nil {
				ev.Why = err.Error()
			}
			a.mail.put(ev)
		})
	}
	asked.Wait()
	a.finished(o, events.Done, nil, events.Result{})
}

// postFailsafe sends the request to one member, and returns that member's WAL position if it gives one. Any answer but
// "Accepted" is an error.
func (a *Agent) postFailsafe(ctx context.Context, apiURL string, body FailsafeRequest) (events.LSN, error) {
	resp, err := a.post(ctx, apiURL, "/failsafe", body)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 200))
	switch {
	case err != nil:
		return 0, fmt.Errorf("read the answer of %s: %w", resp.Request.URL.Host, err)
	case resp.StatusCode == http.StatusBadGateway:
		return 0, fmt.Errorf("its failsafe mode is off (%s)", resp.Status)
	case resp.StatusCode != http.StatusOK || string(text) != "Accepted":
		return 0, fmt.Errorf("%s: %.200s", resp.Status, text)
	}
	position, err := strconv.ParseUint(resp.Header.Get("lsn"), 10, 64)
	if err != nil {
		return 0, nil // Patroni sends it only since 4.0
	}
	return events.LSN(position), nil
}

// giveDurably answers a request only after the journal is on disk. A failsafe promise must survive a crash of this
// member (S12, S19).
func (a *Agent) giveDurably(ctx context.Context, act fsm.Respond) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ans := Answer{OK: act.OK, Text: act.Text}
	if err := a.opt.Journal.Sync(ctx); err != nil {
		ans = Answer{Text: "the promise can't be written to disk: " + err.Error()}
	}
	a.answers.give(act.ID, ans)
}
