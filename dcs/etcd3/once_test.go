package etcd3

import (
	"errors"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pgregent/regent/dcs"
)

// commitThrough sends a write to f, which is one of two servers. The other has no leader.
func commitThrough(t *testing.T, f *fake) error {
	t.Helper()
	other := &fake{read: func(int) (*pb.RangeResponse, error) { return nil, rpctypes.ErrGRPCNoLeader }}
	s := open(t, "/service/fake/", listen(t, f), listen(t, other))
	s.SetSite("east")
	_, err := s.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte("{}"))}})
	return err
}

func TestAWriteThatWasLostWithTheLeaderIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	err := commitThrough(t, &fake{
		read: func(n int) (*pb.RangeResponse, error) {
			return &pb.RangeResponse{Header: header(uint64(5+min(n, 1)), 10)}, nil
		},
		write: func(int) (*pb.TxnResponse, error) {
			<-t.Context().Done()
			return nil, rpctypes.ErrGRPCTimeoutDueToLeaderFail
		},
	})
	if !errors.Is(err, dcs.ErrUnknown) || !errors.Is(err, errNewLeader) {
		t.Errorf("the write ended with %v", err)
	}
}

func TestASlowWriteIsWaitedForWhileTheLeaderStays(t *testing.T) {
	t.Parallel()
	probed := make(chan struct{})
	release := sync.OnceFunc(func() { close(probed) })
	defer release()
	err := commitThrough(t, &fake{
		read: func(n int) (*pb.RangeResponse, error) {
			if n == 2 { // the first read precedes the write
				release()
			}
			return &pb.RangeResponse{Header: header(5, 10)}, nil
		},
		write: func(int) (*pb.TxnResponse, error) {
			<-probed
			return &pb.TxnResponse{Header: header(5, 11), Succeeded: true}, nil
		},
	})
	if err != nil {
		t.Error(err)
	}
}
