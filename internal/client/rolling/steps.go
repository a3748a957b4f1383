package rolling

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
)

// The steps of a rolling restart, for a command that does something else to each host.

// AwaitWhole waits until the leader and these members are healthy, have caught up, and would start again.
// It returns the leader, and whether another member could take over.
func AwaitWhole(ctx context.Context, s *session.Session, names []events.NodeName, limit time.Duration) (events.NodeName, bool, error) {
	r, err := newRoll(s, "")
	if err != nil {
		return "", false, err
	}
	r.names = names
	now, err := r.awaitHealth(ctx, limit)
	if err != nil {
		return "", false, err
	}
	return now.Leader.Name, len(now.successors(names)) > 0, r.awaitStartable(ctx, now.All)
}

// StepDown switches over if that member leads, and prefers the others as its successor.
func StepDown(ctx context.Context, s *session.Session, name events.NodeName, others []events.NodeName) error {
	r, err := newRoll(s, "")
	if err != nil {
		return err
	}
	now, err := r.awaitHealth(ctx, r.timeout)
	if err != nil || now.Leader.Name != name {
		return err
	}
	r.names = others
	leader, _ := now.Find(name) // it is healthy
	return r.stepDown(ctx, leader)
}
