package etcd3

import (
	"context"
	"net"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/pgregent/regent/dcs"
)

// issuer is a server with one token. It holds a request with any other, as etcd does with a token from beyond its log's end.
type issuer struct {
	pb.UnimplementedAuthServer
	pb.UnimplementedKVServer
	token string
	done  <-chan struct{}
}

func (i *issuer) Authenticate(context.Context, *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	return &pb.AuthenticateResponse{Token: i.token}, nil
}

func (i *issuer) Range(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
	if !slices.Contains(metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC), i.token) {
		<-i.done
	}
	return &pb.RangeResponse{Header: header(5, 10)}, nil
}

func TestARestoredServerGetsANewLogin(t *testing.T) {
	t.Parallel()
	run := func(addr, token string) (string, *grpc.Server) {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		server, i := grpc.NewServer(), &issuer{token: token, done: t.Context().Done()}
		pb.RegisterAuthServer(server, i)
		pb.RegisterKVServer(server, i)
		go func() { _ = server.Serve(l) }() // it ends with Stop
		t.Cleanup(server.Stop)
		return l.Addr().String(), server
	}
	addr, original := run("127.0.0.1:0", "a.9000")
	s := open(t, "/service/fake/", "http://"+addr)
	s.Login("regent", "secret")
	reads := func() bool {
		_, err := s.View(t.Context(), dcs.Linearizable)
		return err == nil
	}
	eventually(t, "a read from the original", reads)
	original.Stop()
	run(addr, "b.5")
	eventually(t, "a read from the restored server", reads)
}
