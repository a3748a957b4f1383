package etcd3

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
)

// eager makes etcd's client fail fast. By default it waits for an unavailable server, and reopens an ended stream on
// the same server.
func eager() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
			invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
		) error {
			return invoke(ctx, method, req, reply, cc, append(opts, grpc.WaitForReady(false))...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string,
			open grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			s, err := open(ctx, desc, cc, method, append(opts, grpc.WaitForReady(false))...)
			if err != nil {
				giveUp(ctx, err)
				return nil, err
			}
			return finite{s}, nil
		}),
	}
}

// finite is a stream that cancels its request when it ends.
type finite struct{ grpc.ClientStream }

func (f finite) RecvMsg(m any) error {
	err := f.ClientStream.RecvMsg(m)
	if err != nil {
		giveUp(f.Context(), err)
	}
	return err
}

// giveUp ends the context of a request whose stream is over, before the client can try again.
func giveUp(ctx context.Context, why error) {
	if w, ok := ctx.Value(wireKey{}).(*wire); ok {
		w.end(fmt.Errorf("the stream has ended: %w", why))
	}
}
