package etcd3

import (
	"context"
	"errors"
	"net/url"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/dial"
)

// reconnectAfter is how old a connection must be before a failure replaces it. It limits how often a client connects and logs in.
const reconnectAfter = time.Second

var errReconnected = errors.New("the connection was replaced")

// reconnect replaces the connection to a proxy after a request has failed on it. A load balancer keeps a connection with the server
// that it chose at first. If that server is cut off from the others, or its disk hangs, it still answers gRPC's pings. Only a new
// connection then reaches another one. Requests that are under way keep the old connection, because etcd may only be slow.
func (s *Store) reconnect(ctx context.Context, e *endpoint, err error) {
	_, unreachable := errors.AsType[unsent](err) // gRPC connects again by itself
	abandoned := errors.Is(ctx.Err(), context.Canceled)
	if !s.cfg.Fixed || settled(err) || errors.Is(err, dcs.ErrBroken) || unreachable || abandoned || time.Since(e.opened) < reconnectAfter {
		return
	}
	s.calls.Start(func() {
		if s.pool.renew(e, s.cfg.now()) {
			if u, err := url.Parse(e.url); err == nil {
				dial.Rotate(u.Hostname()) // the name may stand for several servers
			}
			e.inUse.Lock()
			defer e.inUse.Unlock()
			_ = e.client.Close() // nothing is under way but the watch, which starts over
		}
	})
}
