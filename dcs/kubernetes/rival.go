package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
)

// rival is the last sighting of leases in the resource that this member doesn't use.
type rival struct {
	mu     sync.Mutex
	pulses map[events.LeaseID]string
	since  events.Instant
}

// checkRival fails while members with the opposite use_endpoints are alive, because both groups would elect a primary. A
// member has its lease before it asks for the lock. So of two that ask at the same moment, at least one sees the other.
func (s *Store) checkRival(ctx context.Context) error {
	other := layout.Cluster{Scope: s.cluster.Scope, Endpoints: !s.cluster.Endpoints}
	name, sent := other.Name(layout.Leader), s.now()
	list, err := s.server.List(ctx, selection{Resource: other.Resource(), Labels: s.cfg.Labels, Name: name})
	if errors.Is(err, errForbidden) {
		return nil // then no member with this service account can use it
	} else if err != nil {
		return err
	}
	state, err := other.Read(list, false)
	if err != nil || len(state.Leases) == 0 {
		return err
	}
	pods, err := s.list(ctx, s.pods, "")
	if err != nil {
		return err
	}
	pulses, owners, ttl := map[events.LeaseID]string{}, map[string]bool{}, time.Duration(0)
	for id, l := range state.Leases {
		pulses[id], owners[l.Pod], ttl = state.Pulse(id, pods), true, max(ttl, l.TTL)
	}
	r := &s.rival
	r.mu.Lock()
	defer r.mu.Unlock()
	if !maps.Equal(pulses, r.pulses) {
		r.pulses, r.since = pulses, s.now()
	}
	if sent.Sub(r.since) >= ttl {
		return nil
	}
	return fmt.Errorf("%w: %s %s is in use by %s; all members need the same kubernetes.use_endpoints, and if that object is "+
		"left over, delete it", dcs.ErrUnavailable, other.Resource(), name, strings.Join(slices.Sorted(maps.Keys(owners)), ", "))
}
