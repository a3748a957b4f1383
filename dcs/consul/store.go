package consul

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/tlsconf"
)

// Store is a client of one Consul agent, for one cluster. It implements dcs.Store and is
// safe for concurrent use. Close it to end its watches and connections.
type Store struct {
	cfg       Config
	base      string // the prefix of every key, with a trailing slash
	client    *api.Client
	transport *http.Transport

	// life ends when the store is closed.
	life context.Context
	end  context.CancelFunc
	// run counts watches and the registration of the member's service.
	run routines.Group

	seen  seen
	token atomic.Pointer[string]
	// shortest is the servers' minimum ttl, once an error has revealed it.
	shortest atomic.Int64
	// granted is the ttl of the last lease, as registered.
	granted atomic.Int64
	service *registrar
}

var _ dcs.Store = (*Store)(nil)

// Open creates a client. It does not connect, so only the first call shows whether Consul is reachable. Its errors are
// ErrBroken, for unusable settings.
func Open(_ context.Context, cfg Config) (*Store, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	scheme, address, err := cfg.endpoint()
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, base: cfg.base()}
	s.service = &registrar{store: s, wake: make(chan struct{}, 1), settings: cfg.Register}
	s.UseToken(cfg.Token)
	secure, err := cfg.tls()
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address) // endpoint has joined them
	s.transport = newTransport(tlsconf.TrustingFile(secure, cfg.CACert, host))
	s.client, err = api.NewClient(&api.Config{
		Address: address, Scheme: scheme,
		HttpClient: &http.Client{Transport: observed{s.transport}},
	})
	if err != nil {
		return nil, unusable("%w", err)
	}
	s.client.AddHeader("User-Agent", "regent")
	s.life, s.end = context.WithCancel(context.Background())
	s.run.Start(func() { s.service.run(s.life) })
	return s, nil
}

// UseToken sets the token for all later requests, and for the member's service.
func (s *Store) UseToken(token string) {
	s.token.Store(&token)
	routines.Notify(s.service.wake)
}

// Close implements dcs.Store.
func (s *Store) Close() error {
	s.end()
	s.run.Close()
	s.run.Wait()
	s.transport.CloseIdleConnections()
	return nil
}

// call returns the context for one request. It ends with the caller's context, when the store is closed, or after the
// request timeout.
func (s *Store) call(ctx context.Context) (context.Context, context.CancelFunc) {
	return s.callFor(ctx, s.cfg.Timeout)
}

func (s *Store) callFor(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	stop := context.AfterFunc(s.life, cancel)
	return ctx, func() { stop(); cancel() }
}

// alive returns an error when a call shouldn't begin.
func (s *Store) alive(ctx context.Context, op string) error {
	if s.life.Err() != nil {
		return fmt.Errorf("%s: %w: the store is closed", op, dcs.ErrUnavailable)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%s: %w: %w", op, dcs.ErrUnavailable, err)
	}
	return nil
}

// query returns the options of a request, without a consistency mode.
func (s *Store) query(ctx context.Context) *api.QueryOptions {
	return (&api.QueryOptions{Datacenter: s.cfg.DC, Token: *s.token.Load()}).WithContext(ctx)
}

// consistent returns the options of a read that a majority confirms.
func (s *Store) consistent(ctx context.Context) *api.QueryOptions {
	q := s.query(ctx)
	q.RequireConsistent = true
	return q
}

// change returns the options of a write outside a transaction.
func (s *Store) change(ctx context.Context) *api.WriteOptions {
	return (&api.WriteOptions{Datacenter: s.cfg.DC, Token: *s.token.Load()}).WithContext(ctx)
}

// seen is the highest revision that this client has received. Consul's index of a prefix can go backwards although
// nothing has changed, when it discards the tombstones of deleted keys after a quarter of an hour. Revisions must never
// go backwards.
type seen struct{ highest atomic.Uint64 }

// floor returns the lowest revision that a linearizable read that begins now may report.
func (s *seen) floor() events.Revision { return events.Revision(s.highest.Load()) }

func (s *seen) note(rev events.Revision) {
	for {
		old := s.highest.Load()
		if uint64(rev) <= old || s.highest.CompareAndSwap(old, uint64(rev)) {
			return
		}
	}
}
