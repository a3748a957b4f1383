package router

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/proxy/link"
)

const (
	checkEvery  = time.Second
	checkWithin = 3 * time.Second // an agent takes 2 s to find that its server hangs
	// settleFor is how long after its start the router waits for all members, before it sends readers to the primary.
	settleFor = 2 * time.Second
)

// checkStandbys asks each standby's agent for the read check, until ctx ends.
func (r *Router) checkStandbys(ctx context.Context) {
	began, settled := time.Now(), false
	for pause := time.Duration(0); routines.Pause(ctx, pause); {
		now, _ := r.board.Read()
		apis := slices.Sorted(maps.Keys(now.Notices))
		allHeard := len(now.Members) > 0 && !slices.ContainsFunc(now.Members, func(at string) bool { return !slices.Contains(apis, at) })
		if settled = settled || allHeard || time.Since(began) >= settleFor; !settled {
			pause = checkEvery / 20
			continue
		}
		passing := make([]server, len(apis))
		var asking sync.WaitGroup
		for i, at := range apis {
			asking.Go(func() {
				if n := now.Notices[at]; n.Standby && r.passes(ctx, at) {
					passing[i] = serverOf(n)
				}
			})
		}
		asking.Wait()
		r.routes.pass(passing)
		pause = checkEvery
	}
}

func (r *Router) passes(ctx context.Context, api string) bool {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	set := r.settings.Load()
	req, err := http.NewRequestWithContext(ctx, http.MethodOptions, api+set.ReadCheck, nil)
	if err != nil {
		return false
	}
	resp, err := set.Client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// checkHosts ends the sessions on a host that is dead but has no successor, such as a standby's. TCP would take a quarter
// of an hour if data is under way. TCP_USER_TIMEOUT would also end a COPY that waits for a lock on a healthy server.
func (r *Router) checkHosts(ctx context.Context) {
	silent := map[server]time.Time{} // since when
	for routines.Pause(ctx, checkEvery) {
		began := time.Now()
		now, _ := r.board.Read()
		heard := slices.Collect(maps.Values(now.Notices))
		servers := slices.Collect(maps.Keys(r.routes.sessions(writes, reads)))
		alive := make([]bool, len(servers))
		var probing sync.WaitGroup
		for i, s := range servers {
			probing.Go(func() {
				alive[i] = slices.ContainsFunc(heard, func(n link.Notice) bool { return serverOf(n) == s }) || r.mayBeAlive(ctx, s)
			})
		}
		probing.Wait()
		maps.DeleteFunc(silent, func(s server, _ time.Time) bool { i := slices.Index(servers, s); return i < 0 || alive[i] })
		for i, s := range servers {
			switch since, known := silent[s]; {
			case alive[i]:
			case !known:
				silent[s] = began
			case began.Sub(since) >= r.settings.Load().ServerTimeout:
				r.routes.abandon(s)
			}
		}
	}
}

// mayBeAlive connects to a server and hangs up, which PostgreSQL doesn't count as an error. A refusal comes from a living
// host, and a lack of descriptors or ports here says nothing about it.
func (r *Router) mayBeAlive(ctx context.Context, s server) bool {
	conn, err := r.dial(ctx, "tcp", s.address)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	var failure interface{ Timeout() bool }
	return !(errors.As(err, &failure) && failure.Timeout() || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH))
}
