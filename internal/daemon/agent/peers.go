package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config/restclient"
)

// to returns a context whose requests only that member of this cluster answers (S69).
func (a *Agent) to(ctx context.Context, name events.NodeName) context.Context {
	return restclient.ToMember(restclient.ToCluster(ctx, a.opt.Scope, a.opt.Store), name)
}

// anotherPod reports whether a request has reached another member's pod. The PostgreSQL at that address is then that member's
// too. A host, unlike a pod, may run several members.
func anotherPod(err error) bool {
	other, is := errors.AsType[restclient.MisdirectedError](err)
	return is && other.Reached.Namespace != ""
}

// ask requests a member's status. A member whose PostgreSQL is down counts as unreachable even if its agent answers.
// The agent may still report where the WAL ends.
func (a *Agent) ask(ctx context.Context, addr fsm.PeerAddr) events.Peer {
	p, _ := a.askWithStatus(ctx, addr)
	return p
}

// askWithStatus is ask, and also returns the agent's whole answer.
func (a *Agent) askWithStatus(ctx context.Context, addr fsm.PeerAddr) (events.Peer, restclient.Status) {
	p := events.Peer{Name: addr.Name}
	answer, err := a.askAgent(ctx, addr)
	st := answer.Status
	if err != nil {
		p.Why = err.Error()
		if anotherPod(err) {
			return p, st
		}
		return a.askPostgres(ctx, addr, p), st
	}
	p.Answered, p.RoundTrip = true, a.distances.roundTrip(addr.Name).Truncate(time.Millisecond)
	p.State, p.Timeline, p.Barred = st.State, st.Timeline, st.WatchdogFailed
	p.System, p.DataID, p.NoData = st.System, st.Regent.DataID, st.Role == "uninitialized"
	p.Term, p.SyncSeen, p.Arrived = st.Regent.Term, st.Regent.SyncSeen, st.Regent.Arrived
	p.HasStore = st.StoreSeen > 0 && answer.HeardStoreWithin(a.Snapshot().Settings.TTL)
	p.Path, p.Tags = st.Regent.Path, st.Tags
	p.Tags.Raw = nil // no decision reads it
	if st.WAL == nil {
		p.Why = "its PostgreSQL does not answer (" + st.State + ")"
		p.Position, p.Timeline = st.Regent.DownAt, max(st.Timeline, st.Regent.DownTimeline)
		p.AtLeast, p.Yields = !st.Regent.DownExact, st.Regent.Yields
		return a.askPostgres(ctx, addr, p), st
	}
	p.Reachable, p.AtLeast, p.Detached, p.OwnTimeline = true, st.Regent.Replaying, st.Regent.Detached, st.Regent.OwnTimeline
	p.Position, p.Replayed, p.ReplayBlocked = st.Position(), st.WAL.Replayed, st.Regent.BlockedBy != ""
	p.LeftHistoryAt = st.Regent.LeftHistoryAt
	p.Primary = st.Writes() || st.Role == "primary" || st.Role == "master"
	return p, st
}

// askAgent asks a member's agent. It leaves enough time to ask the member's PostgreSQL if the agent hangs.
func (a *Agent) askAgent(ctx context.Context, addr fsm.PeerAddr) (restclient.Answer, error) {
	if addr.APIURL == "" {
		return restclient.Answer{}, errors.New("the address of its agent is unknown")
	}
	if end, limited := ctx.Deadline(); limited && addr.Postgres != nil {
		var done context.CancelFunc
		ctx, done = context.WithTimeout(ctx, time.Until(end)/3)
		defer done()
	}
	travel := requestTrips * a.distances.roundTrip(addr.Name)
	answer, err := restclient.GetStatusForElection(a.to(ctx, addr.Name), a.opt.Peers, addr.APIURL, travel)
	switch {
	case errors.As(err, new(restclient.UnreadableError)): // it names the address
	case err != nil:
		err = fmt.Errorf("ask %s: %w", addr.APIURL, err)
	case answer.Regent.Phase == events.PhaseAside: // that answer says nothing about its WAL
		err = errors.New("it is suspended for an upgrade or restore")
	}
	return answer, err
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
	if addr.APIURL == "" { // it is known only from primary_conninfo
		p.OtherName = a.opt.Postgres.OtherClusterName(ctx, *addr.Postgres)
	}
	return p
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
		p, st := a.askWithStatus(try, fsm.PeerAddr{Name: act.Name, APIURL: act.APIURL})
		done()
		if p.Reachable && !a.knowsLease(act.Name, st.Regent.LeaseDigest) {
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
