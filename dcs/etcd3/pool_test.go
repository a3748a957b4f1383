package etcd3

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/pgregent/regent/dcs"
)

// answering runs a server on which one function answers all requests that are not streams.
func answering(t *testing.T, answer func(ctx context.Context, req any) (any, error)) string {
	t.Helper()
	intercept := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		return answer(ctx, req)
	}
	return listen(t, &fake{}, grpc.UnaryInterceptor(intercept))
}

func readWithin(t *testing.T, s *Store, limit time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	_, err := s.View(ctx, dcs.Linearizable)
	return err
}

// A load balancer chooses a server for each connection, and leaves the connection open when that server stops working.
func TestAProxyGetsANewConnectionWhenCallsFail(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(context.Context) error{
		"cut off": func(context.Context) error { return rpctypes.ErrGRPCNoLeader },
		"hung":    func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var first atomic.Pointer[string]
			s := open(t, "/service/fake/", answering(t, func(ctx context.Context, _ any) (any, error) {
				from, _ := peer.FromContext(ctx)
				first.CompareAndSwap(nil, new(from.Addr.String()))
				if *first.Load() == from.Addr.String() {
					return nil, fail(ctx)
				}
				return held(5, 0xaa), nil
			}))
			eventually(t, "a read", func() bool { return readWithin(t, s, 500*time.Millisecond) == nil })
		})
	}
}

func TestASlowCallOutlastsTheReplacementOfItsConnection(t *testing.T) {
	t.Parallel()
	arrived, answer := make(chan struct{}), make(chan struct{})
	s := open(t, "/service/fake/", answering(t, func(_ context.Context, req any) (any, error) {
		if _, writes := req.(*pb.TxnRequest); !writes {
			return nil, rpctypes.ErrGRPCNoLeader
		}
		close(arrived)
		<-answer
		return &pb.TxnResponse{Header: header(5, 11), Succeeded: true}, nil
	}))
	old, written := s.pool.order()[0], make(chan error)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := s.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put("k", nil)}})
		written <- err
	}()
	<-arrived
	eventually(t, "a new connection", func() bool { return readWithin(t, s, 100*time.Millisecond) != nil && s.pool.order()[0] != old })
	close(answer)
	if err := <-written; err != nil {
		t.Error(err)
	}
	eventually(t, "the old connection is closed", func() bool { return old.client.Ctx().Err() != nil })
}

// etcd is often restored on fewer servers than it had. But while one of the original's servers answers, it may come back.
func TestAReplacementIsNoticedBesideUnreachableServers(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = conn.Close()
		}
	}()
	dead := "http://" + l.Addr().String()
	leaderless := answering(t, func(context.Context, any) (any, error) { return nil, rpctypes.ErrGRPCNoLeader })
	restored := answering(t, func(_ context.Context, req any) (any, error) {
		if _, login := req.(*pb.AuthenticateRequest); login {
			return nil, rpctypes.ErrGRPCAuthNotEnabled
		}
		return held(1, 0xaa), nil
	})
	for name, c := range map[string]struct {
		urls     []string
		user     string
		replaced bool
	}{
		"asked first":         {urls: []string{restored, dead}, replaced: true},
		"asked last":          {urls: []string{dead, restored}, replaced: true},
		"with a login":        {urls: []string{dead, restored}, user: "regent", replaced: true},
		"beside the original": {urls: []string{restored, dead, leaderless}},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, "/service/fake/", c.urls...)
			s.guard.cluster = 1
			s.Login(c.user, "secret")
			if _, _, err := round(t.Context(), s, s.probe); err == nil || errors.Is(err, dcs.ErrReplaced) != c.replaced {
				t.Errorf("got %v", err)
			}
		})
	}
}

// The servers of etcd may all be replaced, one by one, between two periodic reads of its member list.
func TestTheMemberListIsReadWhenAnotherServerAnswers(t *testing.T) {
	t.Parallel()
	var removed atomic.Bool
	a := answering(t, func(context.Context, any) (any, error) {
		if removed.Load() {
			return nil, rpctypes.ErrGRPCStopped
		}
		return held(5, 0xaa), nil
	})
	s := open(t, "/service/fake/", a, answering(t, func(context.Context, any) (any, error) { return held(5, 0xaa), nil }))
	if _, _, err := round(t.Context(), s, s.probe); err != nil || len(s.trouble) > 0 && s.pool.order()[0].url == a {
		t.Fatalf("the first call: %v, %d requests for the list", err, len(s.trouble))
	}
	removed.Store(true)
	if _, _, err := round(t.Context(), s, s.probe); err != nil || len(s.trouble) == 0 {
		t.Errorf("after a server has left: %v, %d requests for the list", err, len(s.trouble))
	}
}
