package etcd3

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pgregent/regent/dcs"
)

// Servers implements dcs.Surveyor. Servers behind proxies are listed, but not queried.
func (s *Store) Servers(ctx context.Context) ([]dcs.Server, error) {
	ctx, cancel, err := s.bound(ctx)
	if err != nil {
		return nil, err
	}
	defer cancel()
	list, _, err := round(ctx, s, listMembers)
	if err != nil {
		return nil, fmt.Errorf("list etcd's servers: %w", err)
	}
	out := make([]dcs.Server, len(list.Members))
	var asked sync.WaitGroup
	for i, m := range list.Members {
		asked.Go(func() { out[i] = s.survey(ctx, m) })
	}
	asked.Wait()
	return out, nil
}

func (s *Store) survey(ctx context.Context, m *pb.Member) dcs.Server {
	server := dcs.Server{Name: m.Name, Voter: !m.IsLearner}
	if len(m.PeerURLs) > 0 {
		_, server.Addr, _ = strings.Cut(m.PeerURLs[0], "://")
	}
	if s.cfg.Fixed {
		server.Unasked = "it is reached through a proxy"
		return server
	}
	server.Down = "it was added, and has never run"
	for _, url := range m.ClientURLs {
		status, err := s.statusAt(ctx, url)
		switch {
		case errors.Is(err, rpctypes.ErrPermissionDenied), errors.Is(err, rpctypes.ErrGRPCPermissionDenied):
			server.Down, server.Unasked = "", "it answers, but shows its status only to a user with the role root"
			return server
		case err != nil:
			server.Down = err.Error()
		case status.Header.GetMemberId() != m.ID:
			server.Down = "another server answers at " + url
		default:
			server.Down = strings.Join(status.Errors, "; ")
			if endsLeasesEarly(status.Version) {
				server.Flaw = "version " + status.Version + " may end leases too early when its disk hangs"
			}
			return server
		}
	}
	return server
}

func (s *Store) statusAt(ctx context.Context, url string) (*pb.StatusResponse, error) {
	e, err := newEndpoint(url, s.cfg.TLS, s.cfg.CAFile)
	if err != nil {
		return nil, err
	}
	defer func() { _ = e.client.Close() }() // it was only read
	return s.status(ctx, e)
}

func (s *Store) status(ctx context.Context, e *endpoint) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, membersMax)
	defer cancel()
	return ask(ctx, s, e, func(ctx context.Context, e *endpoint) (*pb.StatusResponse, error) {
		r, err := e.client.Status(ctx, e.url)
		return (*pb.StatusResponse)(r), err
	})
}
