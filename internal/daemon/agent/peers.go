package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
)

// peerStatus is the answer to GET /patroni, from a Patroni or a Regent member.
type peerStatus struct {
	State          string          `json:"state"`
	Role           string          `json:"role"`
	Timeline       events.Timeline `json:"timeline"`
	System         events.SystemID `json:"database_system_identifier"`
	XLog           *peerWAL        `json:"xlog"`
	WAL            *peerWAL        `json:"wal"` // newer than xlog
	Tags           json.RawMessage `json:"tags"`
	WatchdogFailed json.RawMessage `json:"watchdog_failed"`
	// Regent holds the fields that Patroni doesn't send. They include the WAL position of a stopped server, exact or as a
	// lower bound, and whether a running server has replayed all its WAL.
	Regent struct {
		Phase     string           `json:"phase"`
		DownAt    events.LSN       `json:"down_at"`
		Timeline  events.Timeline  `json:"down_timeline"`
		Exact     bool             `json:"down_exact"`
		Yields    string           `json:"yields"`
		Replaying bool             `json:"replaying"`
		Blocked   string           `json:"replay_blocked_by"`
		Detached  *events.Revision `json:"detached"`
		DataID    events.DataID    `json:"data_id"`
		Term      uint64           `json:"term"`
		SyncSeen  events.Revision  `json:"sync_seen"`
		Arrived   string           `json:"arrived"`
		Lease     string           `json:"lease_digest"`
		Calling   bool             `json:"calling"` // a callback runs
	} `json:"regent"`
}

type peerWAL struct {
	Location *events.LSN `json:"location"`
	Received events.LSN  `json:"received_location"`
	Replayed events.LSN  `json:"replayed_location"`
}

// ask requests a member's status. A member whose PostgreSQL is down counts as unreachable even if its agent answers.
// The agent may still report where the WAL ends.
func (a *Agent) ask(ctx context.Context, addr fsm.PeerAddr) events.Peer {
	return a.askInto(ctx, addr, &peerStatus{})
}

// askInto is ask, and also leaves the agent's whole answer in st.
func (a *Agent) askInto(ctx context.Context, addr fsm.PeerAddr, st *peerStatus) events.Peer {
	p := events.Peer{Name: addr.Name}
	if err := a.askAgent(ctx, addr, st); err != nil {
		p.Why = err.Error()
		return a.askPostgres(ctx, addr, p)
	}
	p.Answered, p.RoundTrip = true, a.distances.roundTrip(addr.Name).Truncate(time.Millisecond)
	p.State, p.Timeline, p.Barred = st.State, st.Timeline, dcs.Flag(st.WatchdogFailed)
	p.System, p.DataID, p.NoData = st.System, st.Regent.DataID, st.Role == "uninitialized"
	p.Term, p.SyncSeen, p.Arrived = st.Regent.Term, st.Regent.SyncSeen, st.Regent.Arrived
	p.Tags = dcs.DecodeTags(st.Tags)
	p.Tags.Raw = nil // no decision reads it
	if st.XLog == nil {
		st.XLog = st.WAL
	}
	if st.XLog == nil {
		p.Why = "its PostgreSQL does not answer (" + st.State + ")"
		p.Position, p.Timeline = st.Regent.DownAt, max(st.Timeline, st.Regent.Timeline)
		p.AtLeast, p.Yields = !st.Regent.Exact, st.Regent.Yields
		return a.askPostgres(ctx, addr, p)
	}
	p.Reachable, p.AtLeast, p.Detached = true, st.Regent.Replaying, st.Regent.Detached
	p.Position = max(st.XLog.Received, st.XLog.Replayed)
	p.Replayed, p.ReplayBlocked = st.XLog.Replayed, st.Regent.Blocked != ""
	if st.XLog.Location != nil {
		p.Primary, p.Position = true, *st.XLog.Location
	}
	p.Primary = p.Primary || st.Role == "primary" || st.Role == "master"
	return p
}

// askAgent asks a member's agent. It leaves enough time to ask the member's PostgreSQL if the agent hangs.
func (a *Agent) askAgent(ctx context.Context, addr fsm.PeerAddr, into *peerStatus) error {
	if addr.APIURL == "" {
		return errors.New("the address of its agent is unknown")
	}
	if end, limited := ctx.Deadline(); limited && addr.Postgres != nil {
		var done context.CancelFunc
		ctx, done = context.WithTimeout(ctx, time.Until(end)/3)
		defer done()
	}
	err := a.get(ctx, addr.APIURL, into)
	if err == nil && into.Regent.Phase == events.PhaseAside { // that answer says nothing about its WAL
		return errors.New("it is suspended for an upgrade or restore")
	}
	return err
}

// askPostgres asks a member's PostgreSQL directly whether it is a primary, if addr has its address. It is used when the
// member's agent is unreachable, or got no answer from PostgreSQL in time. A primary without an agent is better than
// two primaries.
func (a *Agent) askPostgres(ctx context.Context, addr fsm.PeerAddr, p events.Peer) events.Peer {
	if addr.Postgres == nil || a.opt.Postgres == nil {
		return p
	}
	at, timeline, err := a.opt.Postgres.AskPrimary(ctx, *addr.Postgres)
	if err != nil {
		p.Why += "; nor is its PostgreSQL a primary: " + err.Error()
		return p
	}
	p.Reachable, p.Primary, p.Position, p.Timeline, p.State = true, true, at, timeline, "running"
	p.AtLeast = false
	return p
}

func (a *Agent) get(ctx context.Context, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("ask %s: %w", url, err)
	}
	resp, err := a.opt.Peers.Do(req)
	if err != nil {
		return fmt.Errorf("ask %s: %w", url, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return fmt.Errorf("ask %s: %w", url, err)
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("read the answer of %s: %w", url, err)
	}
	return nil
}

// post sends a request that may be repeated to another member, with the credentials of the REST API.
func (a *Agent) post(ctx context.Context, apiURL, path string, body any) (*http.Response, error) {
	to, err := url.Parse(apiURL)
	if err != nil || to.Host == "" {
		return nil, fmt.Errorf("its address %q is invalid", apiURL)
	}
	raw, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	to.Path, to.RawQuery = path, ""
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), bytes.NewReader(raw))
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", to.Host, err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header["Idempotency-Key"] = nil // not sent; net/http then repeats the request if the kept connection has been closed
	if a.opt.Credentials != nil {
		if name, password := a.opt.Credentials(); name != "" {
			req.SetBasicAuth(name, password)
		}
	}
	resp, err := a.opt.Peers.Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask %s: %w", to.Host, err)
	}
	return resp, nil
}

// probePeers asks all members in parallel. An unreachable host costs the timeout, and a refused connection costs no
// time (S16).
func (a *Agent) probePeers(ctx context.Context, o fsm.Ordered, act fsm.ProbePeers) {
	var asked sync.WaitGroup
	for _, addr := range act.Peers {
		asked.Go(func() {
			trips := requestTrips
			if addr.Postgres != nil {
				trips += loginTrips
			}
			ctx, cancel := a.allowing(ctx, act.Timeout, trips, addr.Name)
			defer cancel()
			a.mail.put(events.PeerObserved{ID: o.ID, Peer: a.ask(ctx, addr)})
		})
	}
	asked.Wait()
	a.finished(o, events.Done, nil, events.Result{})
}

var (
	errBehind        = errors.New("the candidate has not flushed everything")
	errOtherTimeline = errors.New("the candidate is on another timeline")
)

// knowsLease reports whether a hand-over would go to the lease that the member renews. Just after a restart of its agent, its key
// still has the former run's, under which the lock would lie unused for up to a ttl. Patroni and earlier releases send no digest.
func (a *Agent) knowsLease(name events.NodeName, digest string) bool {
	if digest == "" {
		return true
	}
	m, _ := a.Snapshot().Store.View.Member(name)
	return scrub.Digest(m.HandOff) == digest
}

// askPosition polls the candidate until it has all the WAL, or has made no progress for the timeout.
func (a *Agent) askPosition(ctx context.Context, o fsm.Ordered, act fsm.AskPosition) {
	var last events.Peer
	deadline := time.Now().Add(act.Timeout)
	for {
		try, done := a.allowing(ctx, min(time.Second, time.Until(deadline)), requestTrips, act.Name)
		var st peerStatus
		p := a.askInto(try, fsm.PeerAddr{Name: act.Name, APIURL: act.APIURL}, &st)
		done()
		if p.Reachable && !a.knowsLease(act.Name, st.Regent.Lease) {
			p.Reachable, p.Why = false, "its member key does not have its current lease yet"
		}
		if p.Reachable {
			if last.Reachable && !p.Primary && p.Position > last.Position && last.Position < act.At {
				deadline = time.Now().Add(act.Timeout)
			}
			last = p
			if act.Met(p) {
				a.finished(o, events.Done, nil, events.Result{Position: p.Position})
				return
			}
		}
		routines.Pause(ctx, 5*time.Millisecond)
		if ctx.Err() != nil || !time.Now().Before(deadline) {
			err := fmt.Errorf("ask %s: %w: it has %s of %s", act.Name, errBehind, last.Position, act.At)
			switch {
			case !last.Reachable:
				err = fmt.Errorf("ask %s: %s", act.Name, p.Why)
			case last.Primary, act.Timeline != 0 && last.Timeline != act.Timeline:
				err = fmt.Errorf("ask %s: %w: %d, not %d", act.Name, errOtherTimeline, last.Timeline, act.Timeline)
				last.Position = 0 // that position is not on this member's timeline
			}
			a.finished(o, events.Unavailable, err, events.Result{Position: last.Position})
			return
		}
	}
}
