package rolling

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
)

// checkTimeout is how long an agent may take to try its new binary.
const checkTimeout = 30 * time.Second

// Upgrade upgrades the agents of all members. It needs no plan, because each agent knows whether it runs the installed
// binary, and which of its settings need a restart.
func Upgrade(ctx context.Context, s *session.Session, timeout string, force bool) error {
	r, err := newRoll(s, timeout)
	if err != nil {
		return err
	}
	left, err := r.planUpgrade(ctx)
	if err != nil {
		return session.Fail("%v. Nothing was upgraded", err)
	}
	if len(left) == 0 {
		s.Printf("Nothing to do: no agent of cluster %s has a new binary, or a setting that needs its restart\n", s.Name)
	} else if err := r.confirm(ctx, force, "upgrade"); err != nil {
		return err
	}
	for i, m := range left {
		if err := r.upgradeAgent(ctx, m); err != nil {
			s.Printf("Stopped, with %s left. Run the same command again to continue\n", session.JoinNames(left[i:]))
			return err
		}
	}
	s.Printf("Success: all agents of cluster %s run their installed binaries\n", s.Name)
	return nil
}

// planUpgrade has every member try its new binary, and says what will be done.
func (r *roll) planUpgrade(ctx context.Context) (left []session.Member, err error) {
	c, err := r.View(ctx)
	if err != nil {
		return nil, err
	}
	r.names = session.MemberNames(c.All, func(session.Member) bool { return true })
	now, err := r.awaitHealth(ctx, min(startTimeout, r.timeout))
	if err != nil {
		return nil, err
	}
	var steps []string
	for _, m := range now.LeaderLast(now.All) {
		if m.Regent == "" {
			r.Printf("%s runs Patroni, and is left out\n", m.Name)
			continue
		}
		switch reply := r.Call(ctx, r.caller, m, http.MethodPost, "upgrade", []byte(`{"check": true}`), checkTimeout); reply.Status {
		case http.StatusOK:
			r.Printf("%s already runs its installed binary, version %s\n", m.Name, reply.Text)
		case http.StatusAccepted:
			step := "upgrade " + string(m.Name) + " from " + session.Printable(m.Regent) + " to " + reply.Text
			if _, settings, sameBinary := strings.Cut(reply.Text, restclient.ReplyToApply); sameBinary {
				step = "restart the agent of " + string(m.Name) + " to apply " + settings
			}
			left, steps = append(left, m), append(steps, step)
		case http.StatusNotImplemented:
			return nil, session.Fail("The agent of %s is too old to be upgraded from here: run `regent upgrade CONFIG` on its host", m.Name)
		default:
			return nil, session.Fail("%s can't be upgraded (%s)", m.Name, reply)
		}
	}
	if len(steps) > 0 {
		r.Println("Plan: " + strings.Join(steps, "; "))
	}
	return left, nil
}

// upgradeAgent asks until the new binary answers, so that it doesn't matter which requests were lost.
func (r *roll) upgradeAgent(ctx context.Context, m session.Member) error {
	if _, err := r.awaitHealth(ctx, r.timeout); err != nil {
		return err
	}
	r.Printf("Upgrading %s\n", m.Name)
	began := time.Now()
	err := r.retry(ctx, r.timeout, func() (string, error) {
		switch reply := r.Call(ctx, r.caller, m, http.MethodPost, "upgrade", nil, checkTimeout); reply.Status {
		case http.StatusOK:
			return "", nil
		case 0, http.StatusAccepted, http.StatusConflict, http.StatusServiceUnavailable:
			return "the new binary of " + string(m.Name) + " is not running yet (" + reply.String() + ")", nil
		default:
			return "", session.Fail("%s can't be upgraded (%s)", m.Name, reply)
		}
	})
	if err == nil {
		_, err = r.awaitHealth(ctx, r.timeout)
	}
	if err == nil {
		r.Printf("%s is healthy again after %.1f s\n", m.Name, time.Since(began).Seconds())
	}
	return err
}
