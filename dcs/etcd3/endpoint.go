package etcd3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/metadata"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/tlsconf"
)

// endpoint is one etcd server. Each has its own client, so that an unresponsive server does not delay requests to the
// others (safety rule S7).
type endpoint struct {
	url    string
	client *clientv3.Client
	// opened is when the client was created.
	opened time.Time
	// inUse is read-locked during each request, and locked to close the client without interrupting one.
	inUse sync.RWMutex

	// goodAt and badAt are when it last answered and failed; guarded by the pool.
	goodAt, badAt events.Instant
	// avoidUntil is when it may again be preferred for being near; guarded by the pool.
	avoidUntil events.Instant
	// term is the Raft term of its latest answer.
	term atomic.Uint64

	// authenticating is held while a token is fetched.
	authenticating chan struct{}
	// ticket is nil when the next request has to log in.
	ticket atomic.Pointer[ticket]
}

// ticket is the token that a server issued for a login. The token is empty if the server has authentication turned off.
type ticket struct {
	of    *login
	token string
}

// login holds the credentials for etcd.
type login struct{ username, password string }

// These are the timeouts of a connection. gRPC probes an idle connection at most every 10 s. Hedged calls notice an
// unresponsive server much sooner.
const (
	redialMin    = 30 * time.Millisecond
	redialMax    = 500 * time.Millisecond
	handshakeMax = 3 * time.Second
	probeEvery   = 10 * time.Second
	probeMax     = 3 * time.Second
)

// window is the size of HTTP/2's flow control windows. Unless it is fixed, gRPC follows each answer with a ping to estimate it.
const window = 4 << 20

func newEndpoint(raw string, secured *tls.Config, caFile string) (*endpoint, error) {
	if u, err := url.Parse(raw); err == nil && u.Hostname() != "" {
		secured = tlsconf.TrustingFile(secured, caFile, u.Hostname())
	}
	e := &endpoint{url: raw, opened: time.Now(), authenticating: make(chan struct{}, 1)}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{raw}, TLS: secured, Logger: zap.NewNop(),
		DialKeepAliveTime: probeEvery, DialKeepAliveTimeout: probeMax,
		MaxUnaryRetries: 1, // by default it retries requests that may have taken effect
		DialOptions: append(eager(),
			grpc.WithStatsHandler(wireTap{e}),
			grpc.WithDisableServiceConfig(),
			grpc.WithDisableRetry(),
			grpc.WithUserAgent("regent"),
			grpc.WithContextDialer(dial.TCP),
			grpc.WithIdleTimeout(0),
			grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: redialMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: redialMax},
				MinConnectTimeout: handshakeMax,
			}),
		),
	})
	if err != nil {
		return nil, fmt.Errorf("endpoint %s: %w", raw, err)
	}
	e.client = client
	return e, nil
}

// prepared returns the context for a request. It carries the token, and tells a server without a leader to fail the
// request at once instead of holding it.
func (e *endpoint) prepared(ctx context.Context, who *login) (context.Context, error) {
	token, err := e.tokenOf(ctx, who)
	if err != nil {
		return nil, err
	}
	pairs := []string{rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader}
	if token != "" {
		pairs = append(pairs, rpctypes.TokenFieldNameGRPC, token)
	}
	return metadata.NewOutgoingContext(ctx, metadata.Pairs(pairs...)), nil
}

// tokenOf returns the token, and logs in first if necessary. If it fails, no part of the request has been sent.
func (e *endpoint) tokenOf(ctx context.Context, who *login) (string, error) {
	if who == nil {
		return "", nil
	}
	select {
	case e.authenticating <- struct{}{}:
		defer func() { <-e.authenticating }()
	case <-ctx.Done():
		return "", fmt.Errorf("log in: %w: %w", dcs.ErrUnavailable, unsent{ctx.Err()})
	}
	if t := e.ticket.Load(); t != nil && t.of == who {
		return t.token, nil
	}
	ctx, wire := withWire(ctx)
	defer wire.end(nil)
	r, err := pb.NewAuthClient(e.client.ActiveConnection()).
		Authenticate(ctx, &pb.AuthenticateRequest{Name: who.username, Password: who.password})
	switch {
	case err != nil && !wire.sent.Load():
		return "", fmt.Errorf("log in to etcd: %w: %w", dcs.ErrUnavailable, unsent{err})
	case anyOf(err, rpctypes.ErrAuthFailed):
		return "", fmt.Errorf("log in to etcd as %s: %w: %w", who.username, dcs.ErrBroken, err)
	case err != nil && !anyOf(err, rpctypes.ErrAuthNotEnabled):
		return "", fmt.Errorf("log in to etcd: %w: %w", dcs.ErrUnavailable, err)
	}
	e.ticket.Store(&ticket{who, r.GetToken()})
	return r.GetToken(), nil
}

// get reads keys, sorted by key.
func (e *endpoint) get(ctx context.Context, key string, how ...clientv3.OpOption) (*pb.RangeResponse, error) {
	r, err := e.client.Get(ctx, key, how...)
	return (*pb.RangeResponse)(r), err
}

// keepAliveOnce renews a lease with a single message. A TTL of zero means that the server does not know the lease.
func (e *endpoint) keepAliveOnce(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	r, err := e.client.KeepAliveOnce(ctx, clientv3.LeaseID(id))
	switch {
	case r != nil && r.ResponseHeader == nil:
		return nil, errors.New("an answer without header")
	case r != nil:
		return &pb.LeaseKeepAliveResponse{Header: r.ResponseHeader, ID: id, TTL: r.TTL}, nil
	case anyOf(err, rpctypes.ErrLeaseNotFound):
		return nil, fmt.Errorf("%w: the answer has no term, so it proves nothing: %w", dcs.ErrUnknown, err)
	default:
		return nil, err
	}
}

// keepAliveProxied renews a lease through etcd's proxy. The proxy may answer with the result of an earlier renewal, so
// the lease's remaining time is queried afterwards and used instead.
func (e *endpoint) keepAliveProxied(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	kept, err := e.keepAliveOnce(ctx, id)
	if err != nil || kept.TTL <= 0 {
		return kept, err
	}
	left, err := e.client.TimeToLive(ctx, clientv3.LeaseID(id))
	switch {
	case err != nil:
		return nil, err
	case left.TTL == 0:
		return nil, fmt.Errorf("%w: less than a second is left of the lease", dcs.ErrUnknown)
	}
	return &pb.LeaseKeepAliveResponse{Header: left.ResponseHeader, ID: id, TTL: max(0, left.TTL)}, nil
}
