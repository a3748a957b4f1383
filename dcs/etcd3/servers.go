package etcd3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// surveyAnewAfter is how long a list of healthy servers is only confirmed, over the connections that are open anyway. A whole
// survey also reads the list, and costs each server a handshake and a login.
const surveyAnewAfter = 2 * time.Minute

// confirmWithin leaves the time for a whole survey if a server is silent.
const confirmWithin = time.Second

// surveyed is the result of a whole survey that found no server down.
type surveyed struct {
	at      events.Instant
	members []*pb.Member
	servers []dcs.Server
}

// Servers implements dcs.Surveyor. Servers behind proxies are listed, but not queried.
func (s *Store) Servers(ctx context.Context) ([]dcs.Server, error) {
	ctx, cancel, err := s.bound(ctx)
	if err != nil {
		return nil, err
	}
	defer cancel()
	if last := s.surveyed.Load(); last != nil && s.cfg.now().Sub(last.at) < surveyAnewAfter {
		confirming, cancel := context.WithTimeout(ctx, confirmWithin)
		defer cancel()
		if now := s.surveyAll(confirming, last.members, s.pooledStatus); slices.Equal(now, last.servers) {
			return now, nil
		}
	}
	s.surveyed.Store(nil)
	list, _, err := round(ctx, s, listMembers)
	if err != nil {
		return nil, fmt.Errorf("list etcd's servers: %w", err)
	}
	out := s.surveyAll(ctx, list.Members, s.statusAt)
	if !slices.ContainsFunc(out, func(server dcs.Server) bool { return server.Down != "" }) {
		s.surveyed.Store(&surveyed{s.cfg.now(), list.Members, slices.Clone(out)})
	}
	return out, nil
}

type statusOf func(ctx context.Context, url string) (*pb.StatusResponse, error)

func (s *Store) surveyAll(ctx context.Context, members []*pb.Member, ask statusOf) []dcs.Server {
	out := make([]dcs.Server, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() { out[i] = s.survey(ctx, m, ask) })
	}
	asked.Wait()
	return out
}

func (s *Store) survey(ctx context.Context, m *pb.Member, ask statusOf) dcs.Server {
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
		status, err := ask(ctx, url)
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

// pooledStatus is statusAt without a new connection, if the pool has one.
func (s *Store) pooledStatus(ctx context.Context, url string) (*pb.StatusResponse, error) {
	normal, _ := normalEndpoint(url)
	for _, e := range s.pool.order() {
		if e.url == normal {
			return s.status(ctx, e)
		}
	}
	return s.statusAt(ctx, url)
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
