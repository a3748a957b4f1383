package etcd3

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Calls stay with the server that answered last. If that server is in another site, each call crosses between the
// sites twice more than it must. So after a slow answer the store looks for a nearer server.
const (
	// distant is more than a round trip takes within a site. A server counts as nearer if it saves that much.
	distant = 10 * time.Millisecond
	// nearestPause is the least time between two searches.
	nearestPause = 5 * time.Second
	// avoidFor is how long a search passes over a server that has left a write unanswered. A server with a slow disk may
	// still answer reads quickly.
	avoidFor = time.Minute

	unreachable = time.Duration(math.MaxInt64)
)

// SetSite says which site this client is in. Only with a site does it look for the nearest server, and give up a write
// as soon as etcd has a new leader. Both cost extra requests when etcd is slow.
func (s *Store) SetSite(site events.Site) { s.hasSite.Store(site != "") }

// noticeLatency requests a search for a nearer server if an answer was slow.
func (s *Store) noticeLatency(took time.Duration) {
	if took >= distant && s.hasSite.Load() {
		routines.Notify(s.slow)
	}
}

// keepNearest does the requested searches until the store is closed.
func (s *Store) keepNearest() {
	for {
		select {
		case <-s.life.Done():
			return
		case <-s.slow:
			s.preferNearest()
			routines.Pause(s.life, nearestPause)
		}
	}
}

// preferNearest makes the nearest server the first to be asked, if it is in touch with etcd's majority.
func (s *Store) preferNearest() {
	servers := s.pool.order()
	if len(servers) < 2 {
		return
	}
	trips := make([]time.Duration, len(servers))
	var asked sync.WaitGroup
	for i, e := range servers {
		asked.Go(func() { trips[i] = s.roundTrip(e) })
	}
	asked.Wait()
	shortest := slices.Min(trips)
	nearest := servers[slices.Index(trips, shortest)]
	if trips[0]-shortest < distant {
		return
	}
	ctx, cancel := context.WithTimeout(s.life, hedgeMax)
	defer cancel()
	floor := s.guard.floor()
	if r, err := ask(ctx, s, nearest, s.probe); err == nil && floor.behind(r.Header) == nil {
		s.pool.prefer(nearest, s.cfg.now())
	}
}

// roundTrip times a request that the server answers by itself. It takes the faster of two, because the first may have
// to connect and log in.
func (s *Store) roundTrip(e *endpoint) time.Duration {
	ctx, cancel := context.WithTimeout(s.life, membersMax)
	defer cancel()
	fastest := unreachable
	for range 2 {
		sent := s.cfg.now()
		if _, err := ask(ctx, s, e, listMembers); err != nil {
			return unreachable
		}
		fastest = min(fastest, s.cfg.now().Sub(sent))
	}
	return fastest
}
