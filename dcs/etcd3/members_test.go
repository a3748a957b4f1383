package etcd3

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"
)

func TestServersAreDiscoveredAgainWhenNoneAnswers(t *testing.T) {
	t.Parallel()
	gone := listen(t, &fake{}, grpc.UnaryInterceptor(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, errors.New("this server was removed")
	}))
	moved := listen(t, &fake{})
	for _, fixed := range []bool{false, true} {
		s, err := Open(Config{Endpoints: []string{gone}, Prefix: "/service/fake/", Fixed: fixed,
			Discover: func(context.Context) ([]string, error) { return []string{moved}, nil }})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		_, _, err = hedged(ctx, s, listMembers)
		cancel()
		if err = errors.Join(err, s.Close()); err != nil {
			t.Errorf("fixed %t: %v", fixed, err)
		}
	}
}
