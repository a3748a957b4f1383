package etcd3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/stats"

	"github.com/pgregent/regent/dcs"
)

// wire records whether any part of a request was handed to a connection. Until then the request cannot have taken
// effect, whatever the error.
type wire struct {
	sent atomic.Bool
	// end ends the request's context.
	end context.CancelCauseFunc
}

type wireKey struct{}

// withWire attaches a wire to ctx. The caller must call its end when the request is over.
func withWire(ctx context.Context) (context.Context, *wire) {
	w := &wire{}
	ctx, w.end = context.WithCancelCause(ctx)
	return context.WithValue(ctx, wireKey{}, w), w
}

// wireTap follows the requests and connections of an endpoint. It implements stats.Handler.
type wireTap struct{ of *endpoint }

func (wireTap) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (wireTap) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn ends the login with its connection. A token names a position in etcd's log. A server that was restored or set up
// again does not refuse such a token, but holds the request until its own log is that long.
func (t wireTap) HandleConn(_ context.Context, s stats.ConnStats) {
	if _, ended := s.(*stats.ConnEnd); ended {
		t.of.ticket.Store(nil)
	}
}

// HandleRPC marks a wire as sent.
func (wireTap) HandleRPC(ctx context.Context, s stats.RPCStats) {
	switch s.(type) {
	case *stats.OutHeader, *stats.OutPayload:
		if w, ok := ctx.Value(wireKey{}).(*wire); ok {
			w.sent.Store(true)
		}
	}
}

// anyOf reports whether etcd's answer is one of kinds. err must be exactly as the client returned it, because the
// answer is recognized by its text.
func anyOf(err error, kinds ...error) bool {
	answer := rpctypes.Error(err)
	return slices.ContainsFunc(kinds, func(k error) bool { return errors.Is(answer, k) })
}

// tokenRefused reports whether the server does not know the token, or the token predates a change of users or roles.
// The server checks that before it changes anything.
func tokenRefused(err error) bool {
	return anyOf(err, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty)
}

// proposalDropped is the error of a server that has dropped a request, because it has no leader to forward it to, or
// because its leadership is being transferred.
const proposalDropped = "raft proposal dropped"

// unsent is the error of a request that reached no server.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// classify wraps what a request ended with in one of the four classes.
func classify(err error, sent bool) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, dcs.ErrRefused), errors.Is(err, dcs.ErrUnavailable), errors.Is(err, dcs.ErrBroken), errors.Is(err, dcs.ErrUnknown):
		return err
	case !sent:
		return fmt.Errorf("%w: %w", dcs.ErrUnavailable, unsent{err})
	case anyOf(err, rpctypes.ErrLeaseNotFound, rpctypes.ErrLeaseExist):
		return fmt.Errorf("%w: %w", dcs.ErrRefused, err)
	// etcd returns these before it proposes anything. In contrast, a server that stops, times out or loses its leader
	// midway may have proposed the request.
	case anyOf(err, rpctypes.ErrNoLeader, rpctypes.ErrTooManyRequests, rpctypes.Error(rpctypes.ErrGRPCNotSupportedForLearner)),
		tokenRefused(err), strings.Contains(err.Error(), proposalDropped):
		return fmt.Errorf("%w: %w", dcs.ErrUnavailable, err)
	case anyOf(err, rpctypes.ErrPermissionDenied, rpctypes.ErrAuthFailed, rpctypes.ErrNoSpace, rpctypes.ErrCorrupt,
		rpctypes.ErrRequestTooLarge, rpctypes.ErrLeaseTTLTooLarge, rpctypes.ErrTooManyOps):
		return fmt.Errorf("%w: %w", dcs.ErrBroken, err)
	default:
		return fmt.Errorf("%w: %w", dcs.ErrUnknown, err)
	}
}

// asRead converts ErrUnknown into ErrUnavailable, for a request that changes nothing.
func asRead(err error) error {
	if errors.Is(err, dcs.ErrUnknown) {
		return fmt.Errorf("%w: %s", dcs.ErrUnavailable, strings.ReplaceAll(err.Error(), dcs.ErrUnknown.Error()+": ", ""))
	}
	return err
}
