package rolling

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
)

// Rolling commands ask the members directly for their health, since the keys in the store may be from before the last
// step.

const (
	pollInterval = 100 * time.Millisecond
	// startTimeout is how long the cluster may take to be healthy before the first step, and stepTimeout how long after
	// each step.
	startTimeout = 10 * time.Second
	stepTimeout  = 5 * time.Minute
)

// roll is a change that goes through members one by one.
type roll struct {
	*session.Session
	caller session.Caller
	// names have to be healthy between the steps, and so has the leader.
	names   []events.NodeName
	timeout time.Duration
}

// newRoll takes --timeout as it was typed.
func newRoll(s *session.Session, timeout string) (*roll, error) {
	r := &roll{Session: s, timeout: stepTimeout}
	if timeout != "" {
		seconds, err := strconv.ParseFloat(strings.TrimSuffix(timeout, "s"), 64)
		if err != nil || !(seconds > 0 && seconds < 1e9) {
			return nil, session.Fail("Timeout should be a positive number of seconds: %s", timeout)
		}
		r.timeout = time.Duration(seconds * float64(time.Second))
	}
	var err error
	r.caller, err = s.Env.Dial(s.Config.Ctl)
	return r, err
}

// memberStatus is a member's answer to GET /patroni.
type memberStatus struct {
	restclient.Status
	unreachable string // why there is no answer
}

// round is a view of the cluster, with the answers that all members gave at that time.
type round struct {
	session.Cluster
	of map[events.NodeName]memberStatus
}

func (r *roll) makeRound(ctx context.Context) (round, error) {
	c, err := r.View(ctx)
	if err != nil {
		return round{}, err
	}
	answers := make([]memberStatus, len(c.All))
	var asking sync.WaitGroup
	for i, m := range c.All {
		asking.Go(func() {
			if st, reply, ok := r.StatusOf(ctx, r.caller, m, session.ViewTimeout); ok && reply.Status == http.StatusOK {
				answers[i].Status = st
			} else {
				answers[i].unreachable = reply.String()
			}
		})
	}
	asking.Wait()
	now := round{c, map[events.NodeName]memberStatus{}}
	for i, m := range c.All {
		now.of[m.Name] = answers[i]
	}
	return now, nil
}

// problem returns what is wrong with a member. It is empty if the member leads, or streams and has received WAL up to
// mark.
func (n round) problem(name events.NodeName, mark events.LSN) string {
	m, there := n.Find(name)
	v, leads := n.of[name], name == n.Leader.Name
	switch {
	case !there:
		return "has left the cluster"
	case v.unreachable != "":
		return "does not answer (" + v.unreachable + ")"
	case v.State != "running":
		return "is not running (" + v.State + ")"
	case !slices.Contains([]string{"", "leading", "relaying", "following"}, v.Regent.Phase):
		return "is " + v.Regent.Phase + " (" + v.Regent.Status + ")"
	case leads && (v.Regent.Phase == "following" || !v.Writes() && !n.StandbyCluster()):
		return "has not taken over yet"
	case leads || m.Tags.NoStream:
		return ""
	case !n.streams(name):
		return "does not stream"
	case v.Position() < mark:
		return "has not caught up"
	}
	return ""
}

// streams reports whether the member streams. It asks the sender too, since a Patroni standby reports that itself only
// from 3.0.4 on.
func (n round) streams(name events.NodeName) bool {
	for _, sender := range n.of {
		for _, to := range sender.Replication {
			if to.Name == name {
				return to.State == "streaming"
			}
		}
	}
	return n.of[name].ReplicationState == "streaming"
}

// awaitHealth returns the first round in which all members are healthy, and have the WAL that the leader had when it
// was first seen healthy.
func (r *roll) awaitHealth(ctx context.Context, waitLimit time.Duration) (now round, err error) {
	var mark events.LSN
	err = r.retry(ctx, waitLimit, func() (string, error) {
		if now, err = r.makeRound(ctx); err != nil {
			return err.Error(), nil // the restarted agent may have been the embedded store's Raft leader
		}
		if !now.Leader.Locked() {
			return "there is no leader", nil
		}
		for _, name := range append([]events.NodeName{now.Leader.Name}, r.names...) {
			if what := now.problem(name, mark); what != "" {
				return string(name) + " " + what, nil
			}
			if mark == 0 {
				mark = now.of[name].Position()
			}
		}
		return "", nil
	})
	return now, err
}

// retry calls try until it has nothing left to wait for. If that takes long, it prints what it is waiting for.
func (r *roll) retry(ctx context.Context, waitLimit time.Duration, try func() (open string, err error)) error {
	began, tellAfter := time.Now(), startTimeout
	for {
		open, err := try()
		waited := time.Since(began)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil || open == "":
			return err
		case waited >= waitLimit:
			return session.Fail("After %s, %s", waitLimit, open)
		case waited >= tellAfter:
			r.Println("Waiting: " + open)
			tellAfter *= 2
		}
		if err := routines.Wait(ctx, min(max(pollInterval, waited/10), time.Second)); err != nil {
			return err
		}
	}
}

// confirm asks, unless it is forced.
func (r *roll) confirm(ctx context.Context, force bool, action string) error {
	if force {
		return nil
	}
	return r.Insist(ctx, "Are you sure you want to go on?", "Aborted "+action)
}
