package kubernetes

import (
	"fmt"
	"sync"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
)

// lineage notices a leader object that was deleted, replaced or set back. Such an object may lack a lease on which a
// primary still relies, so it counts as another store, and the agents wait a ttl before they use it (S29).
type lineage struct {
	mu sync.Mutex
	// revision is that of the newest state, which had this object and epoch.
	revision  events.Revision
	name, uid string
	epoch     uint64
	// broken stays set, because new clients would soon make the object look current.
	broken error
}

func (l *lineage) newest() events.Revision {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision
}

// check accepts a state that follows from the earlier ones. floor is a revision that it must have reached.
func (l *lineage) check(s *layout.State, floor events.Revision) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	replaced := func(format string, args ...any) error {
		return fmt.Errorf("%w: %w: %s", dcs.ErrUnavailable, dcs.ErrReplaced, fmt.Sprintf(format, args...))
	}
	switch o := s.Object(layout.Leader); {
	case l.broken != nil:
	case s.Revision() < floor:
		l.broken = replaced("the API server is at revision %d, and was at %d before", s.Revision(), floor)
	case s.Revision() < l.revision: // overtaken by another request
	case l.uid != "" && o.UID != l.uid:
		return replaced("the leader object %s was deleted, or has lost its labels", l.name)
	case s.Epoch < l.epoch:
		l.broken = replaced("the leader object %s was given older annotations", l.name)
	default:
		l.revision, l.name, l.uid, l.epoch = s.Revision(), o.Name, o.UID, s.Epoch
	}
	return l.broken
}
