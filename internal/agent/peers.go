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
	"github.com/pgregent/regent/internal/agent/wire"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
)

// to returns a context whose requests only that member of this cluster answers (S69).
func (a *Agent) to(ctx context.Context, name events.NodeName) context.Context {
	return restclient.ToMember(restclient.ToCluster(ctx, a.opt.Scope, a.opt.Store), name)
}

// reachedAnotherPod reports whether a request has reached another member's pod. The PostgreSQL at that address is then that
// member's too. A host, unlike a pod, may run several members.
func reachedAnotherPod(err error) bool {
	other, is := errors.AsType[restclient.MisdirectedError](err)
	return is && other.Reached.Namespace != ""
}

// ask requests a member's status. It also returns the digest of the member's lease, if that was reported.
func (a *Agent) ask(ctx context.Context, addr fsm.PeerAddr) (p events.Peer, leaseDigest string) {
	answer, err := a.askAgent(ctx, addr)
	if err != nil {
		p = events.Peer{Name: addr.Name, Why: err.Error()}
	} else {
		p = wire.Peer(addr.Name, answer, a.Snapshot().Settings.TTL)
		p.RoundTrip = a.distances.roundTrip(addr.Name).Truncate(time.Millisecond)
	}
	if !p.Reachable && !reachedAnotherPod(err) {
		p = a.askPostgres(ctx, addr, p)
	}
	return p, answer.Regent.LeaseDigest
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
			p, _ := a.ask(ctx, addr)
			a.mail.put(events.PeerObserved{ID: o.ID, Peer: p})
		})
	}
	asked.Wait()
	a.finished(o, events.Done, nil, events.Result{})
}

var (
	errBehind        = errors.New("the candidate has not flushed everything")
	errOtherTimeline = errors.New("the candidate is on another timeline")
)

// askPosition polls the candidate until it has all the WAL, or has made no progress for the timeout.
func (a *Agent) askPosition(ctx context.Context, o fsm.Ordered, act fsm.AskPosition) {
	var last events.Peer
	deadline := time.Now().Add(act.Timeout)
	for {
		try, done := a.allowing(ctx, min(time.Second, time.Until(deadline)), requestTrips, act.Name)
		p, leaseDigest := a.ask(try, fsm.PeerAddr{Name: act.Name, APIURL: act.APIURL})
		done()
		p = wire.Candidate(a.Snapshot(), p, leaseDigest)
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
