package etcd3

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/routines"
)

// inAnotherSite delays a server's answers, but not so long that a call would ask the next server.
func inAnotherSite() grpc.ServerOption {
	return grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		routines.Pause(ctx, hedgeMax/4)
		return handle(ctx, req)
	})
}

func readsAt(revision int64) func(int) (*pb.RangeResponse, error) {
	return func(int) (*pb.RangeResponse, error) { return &pb.RangeResponse{Header: header(5, revision)}, nil }
}

func TestCallsMoveToTheNearestServer(t *testing.T) {
	far, near := listen(t, &fake{read: readsAt(10)}, inAnotherSite()), listen(t, &fake{read: readsAt(10)})
	s, err := Open(Config{Endpoints: []string{far, near}, Prefix: "/service/fake/"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	s.SetSite("east")
	ctx, cancel := context.WithTimeout(t.Context(), 4*nearestPause)
	defer cancel()
	for {
		_, from, err := hedged(ctx, s, listMembers)
		if err != nil {
			t.Fatalf("the near server was never asked first: %v", err)
		}
		if from.url == near {
			return
		}
	}
}

func TestWithoutASiteASlowServerGetsNoExtraRequests(t *testing.T) {
	url := listen(t, &fake{read: func(int) (*pb.RangeResponse, error) {
		t.Error("the server was probed")
		return nil, rpctypes.ErrGRPCTimeout
	}})
	s, err := Open(Config{Endpoints: []string{url}, Fixed: true, Prefix: "/service/fake/"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	s.noticeLatency(time.Second)
	if len(s.slow) > 0 {
		t.Error("a search was requested")
	}
	write, cancel := s.whileAnswerable(t.Context(), s.pool.ends[0])
	defer cancel()
	<-write.Done()
}

func TestCallsDoNotMoveToANearServerThatIsUnwell(t *testing.T) {
	for name, near := range map[string]*fake{
		"cut off from the majority": {read: func(int) (*pb.RangeResponse, error) { return nil, rpctypes.ErrGRPCTimeout }},
		"restored from a backup":    {read: readsAt(3)},
	} {
		t.Run(name, func(t *testing.T) {
			far := listen(t, &fake{read: readsAt(10)}, inAnotherSite())
			s := open(t, "/service/fake/", far, listen(t, near))
			s.guard.note(header(5, 10))
			s.preferNearest()
			if s.pool.order()[0].url != far {
				t.Error("the near server is asked first")
			}
		})
	}
}

func TestCallsDoNotReturnToAServerThatLeftAWriteUnanswered(t *testing.T) {
	near := listen(t, &fake{read: readsAt(10), write: func(int) (*pb.TxnResponse, error) { return nil, rpctypes.ErrGRPCTimeout }})
	far := listen(t, &fake{}, inAnotherSite())
	s := open(t, "/service/fake/", near, far)
	s.pool.answered(s.pool.ends[0], 0, s.cfg.now().Add(time.Minute)) // so the write needs no probe, which might choose the other
	if _, err := s.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte("{}"))}}); !errors.Is(err, dcs.ErrUnknown) {
		t.Fatalf("the write ended with %v", err)
	}
	s.pool.answered(s.pool.ends[1], 0, s.cfg.now())
	s.preferNearest()
	if s.pool.order()[0].url != far {
		t.Error("the near server is asked first")
	}
}
