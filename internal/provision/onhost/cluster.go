package onhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/rolling"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/plan"
)

// raft is the embedded store.
type raft interface {
	Members(ctx context.Context) ([]embedded.Member, error)
	RemoveMember(ctx context.Context, which string, force bool) (embedded.Server, error)
}

// removalWait outlasts wal_sender_timeout, for which a dead host still seems to stream.
const removalWait = 90 * time.Second

func onCluster(ctx context.Context, a *session.App, r Request) (State, error) {
	var s *session.Session
	err := repeat(ctx, a, r.Wait, func() (err error) { // after a boot, the only server of the store may not listen yet
		s, err = a.Open(ctx, "")
		return err
	})
	if err != nil {
		return State{}, err
	}
	defer s.Close()
	var names []events.NodeName
	for _, name := range r.Names {
		names = append(names, events.NodeName(name))
	}
	switch r.Verb {
	case Look:
		return look(ctx, s)
	case AwaitWhole:
		return awaitWhole(ctx, s, names, r.Wait)
	case StepDown:
		return State{}, rolling.StepDown(ctx, s, events.NodeName(r.Name), names)
	case TakeVote:
		return State{}, repeat(ctx, s.App, 20*time.Second, func() error { return takeVote(ctx, s, r.Name) })
	case Remove:
		return State{}, repeat(ctx, s.App, removalWait, func() error { return remove(ctx, *s, events.NodeName(r.Name)) })
	case RestartInPlace:
		err := system(ctx, "regent", "--config-file", plan.MemberFile, "restart", "--pending", "--force", s.Name, r.Name)
		return State{}, withFailures(ctx, s, err)
	case ForgetPool:
		return State{}, repeat(ctx, s.App, 20*time.Second, func() error { return forgetPool(ctx, s, r.Name) })
	case Restart:
		all := func(_ context.Context, c session.Cluster) ([]session.Member, error) { return c.All, nil }
		err := rolling.Restart(ctx, s, rolling.RestartOptions{Choose: all, Pending: true, Force: true, Request: []byte("{}")})
		return State{}, withFailures(ctx, s, err)
	}
	return State{}, fmt.Errorf("the request %q is unknown: upgrade this host's Regent", r.Verb)
}

// withFailures adds why a member's PostgreSQL doesn't start. Its agent reports that only between its attempts.
func withFailures(ctx context.Context, s *session.Session, err error) error {
	for begun := time.Now(); err != nil && time.Since(begun) < 5*time.Second && routines.Pause(ctx, pollEvery); {
		c, _ := s.View(ctx) // the error stands without it
		for _, r := range s.Survey(ctx, s.Config, c.Members) {
			if r.Trouble.Code == health.OperationFailing && !r.Answers {
				return fmt.Errorf("%w\nPostgreSQL on %s is down: %s\n"+
					"If a parameter is the cause, correct it now: no member that has it would start again",
					err, r.Member, session.Printable(cmp.Or(r.Trouble.Cause, r.Reason)))
			}
		}
	}
	return err
}

// repeat tries until the limit, and says what it waits for if that takes long.
func repeat(ctx context.Context, a *session.App, limit time.Duration, try func() error) error {
	for begun, told := time.Now(), false; ; {
		err := try()
		if err == nil || time.Since(begun) > limit || !routines.Pause(ctx, time.Second) {
			return err
		}
		if !told && time.Since(begun) > 10*time.Second {
			a.Println("Waiting: " + err.Error())
			told = true
		}
	}
}

func servers(ctx context.Context, s *session.Session) ([]embedded.Member, error) {
	store, is := s.Store.(raft)
	if !is {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, session.ViewTimeout)
	defer cancel()
	return store.Members(ctx)
}

func look(ctx context.Context, s *session.Session) (State, error) {
	c, err := s.View(ctx)
	if err != nil {
		return State{}, err
	}
	state := State{Leader: string(c.Leader.Name), Standby: c.StandbyCluster(), Paused: c.Paused()}
	if state.Dynamic, err = plan.TreeOf(c.Config.Raw); err != nil {
		return State{}, err
	}
	if leader, found := c.Find(c.Leader.Name); found {
		state.LoweredLimit = rolling.LoweredLimit(leader)
	}
	for _, m := range c.Members {
		state.Members = append(state.Members, string(m.Name))
	}
	for _, r := range s.Survey(ctx, s.Config, c.Members) {
		if r.Unreachable == "" {
			state.Answering = append(state.Answering, string(r.Member))
		}
		if r.Key.PendingRestart { // the key in the store may be from before a restart
			state.PendingRestart = append(state.PendingRestart, string(r.Member))
		} else if r.Member == c.Leader.Name {
			state.LoweredLimit = ""
		}
		for _, p := range r.Poolers.Known {
			if p.Connected && !health.IsRouter(p.Name) && !slices.Contains(state.Pools, p.Name) {
				state.Pools = append(state.Pools, p.Name)
			}
		}
		if r.Member == c.Leader.Name {
			state.CommitsAlone = r.Primary && !r.Partial && r.Needed == 0
		}
		if r.Streaming {
			state.Streaming = append(state.Streaming, string(r.Member))
		}
	}
	all, err := servers(ctx, s)
	for _, m := range all {
		state.Servers = append(state.Servers, m.Name)
		if m.Voter {
			state.Voters = append(state.Voters, m.Name)
		}
		if m.Status != nil {
			state.Answering = append(state.Answering, m.Name)
		}
	}
	return state, err
}

// awaitWhole looks at the voters last, because that is quick, and a reboot may follow at once.
func awaitWhole(ctx context.Context, s *session.Session, names []events.NodeName, limit time.Duration) (State, error) {
	leader, hasSuccessor, err := rolling.AwaitWhole(ctx, s, names, limit)
	if err != nil {
		return State{}, withFailures(ctx, s, err)
	}
	err = repeat(ctx, s.App, limit, func() error {
		all, err := servers(ctx, s)
		var absent []string
		for _, m := range all {
			if m.Voter && (m.Status == nil || m.Status.LeaderAddr == "") {
				absent = append(absent, m.Name)
			}
		}
		if len(absent) > 0 {
			return fmt.Errorf("the embedded store lacks the vote of %s", strings.Join(absent, ", "))
		}
		return err
	})
	if err != nil {
		return State{}, err
	}
	c, err := s.View(ctx)
	if err == nil && c.Leader.Name != leader {
		return awaitWhole(ctx, s, names, limit)
	}
	return State{Leader: string(leader), Paused: c.Paused(), HasSuccessor: hasSuccessor}, err
}

func takeVote(ctx context.Context, s *session.Session, name string) error {
	all, err := servers(ctx, s)
	i := slices.IndexFunc(all, func(m embedded.Member) bool { return m.Name == name })
	if i < 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	_, err = s.Store.(raft).RemoveMember(ctx, all[i].ID, false)
	return err
}

func remove(ctx context.Context, s session.Session, name events.NodeName) error {
	quiet := *s.App
	quiet.Env.Out = io.Discard
	s.App = &quiet
	if err := s.RemoveMember(ctx, name, true); !errors.Is(err, session.ErrNothingLeft) {
		return err
	}
	return nil
}

func forgetPool(ctx context.Context, s *session.Session, hostname string) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	for _, p := range health.Assess(s.Surveyed(ctx, c)).Poolers {
		if strings.HasPrefix(p.Name, hostname+" ") && !health.IsRouter(p.Name) {
			err = errors.Join(err, system(ctx, "regent", "--config-file", plan.MemberFile, "remove", "--pooler", p.Name))
		}
	}
	return err
}
