package etcd3

import (
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pgregent/regent/internal/base/routines"
)

// These are the intervals and the timeout for reading etcd's member list.
const (
	membersEvery = time.Minute
	membersMax   = 3 * time.Second
	// membersPause is the least time between two reads.
	membersPause = 5 * time.Second
)

// noticeTrouble requests a refresh of the member list.
func (s *Store) noticeTrouble() { routines.Notify(s.trouble) }

// keepMembers adds the servers in etcd's member list to the configured ones. It does so at the start, periodically, and
// whenever no server answered, or another one than before. The former one may have been removed, and the others may follow.
func (s *Store) keepMembers() {
	for {
		known := s.refreshMembers()
		if !routines.Pause(s.life, membersPause) {
			return
		}
		if known {
			select {
			case <-s.life.Done():
				return
			case <-s.trouble:
			case <-time.After(membersEvery):
			}
		}
	}
}

// refreshMembers reports whether it got the complete list. A server that is still starting has no client URL in it yet.
func (s *Store) refreshMembers() (whole bool) {
	ctx, cancel := context.WithTimeout(s.life, membersMax)
	defer cancel()
	r, _, err := round(ctx, s, listMembers)
	if err != nil {
		s.rediscover()
		return false
	}
	if s.cfg.Fixed && s.cfg.Discover != nil { // it was asked only to see whether a server answers
		return true
	}
	urls, whole := slices.Concat(s.cfg.Endpoints, s.discovered), true
	for _, m := range r.Members {
		if m.IsLearner {
			continue // it answers no linearizable read
		}
		whole = whole && len(m.ClientURLs) > 0
		for _, raw := range m.ClientURLs {
			if u, err := normalEndpoint(raw); err == nil {
				urls = append(urls, u)
			}
		}
	}
	if err := s.pool.set(urls); err != nil {
		s.log.Warn("a server of etcd's member list can't be used", "err", err)
	}
	return whole
}

// rediscover adds the servers that Config.Discover finds now. The known ones stay, because they may return.
func (s *Store) rediscover() {
	if s.cfg.Discover == nil {
		return
	}
	found, err := s.cfg.Discover(s.life)
	if err == nil {
		var known []string
		for _, e := range s.pool.order() {
			known = append(known, e.url)
		}
		s.discovered, err = found, s.pool.set(append(known, found...))
	}
	if err != nil && s.life.Err() == nil {
		s.log.Warn("cannot discover etcd's servers", "err", err)
	}
}

// listMembers is answered by the server alone, without asking etcd's leader.
func listMembers(ctx context.Context, e *endpoint) (*pb.MemberListResponse, error) {
	r, err := e.client.MemberList(ctx, clientv3.WithSerializable())
	return (*pb.MemberListResponse)(r), err
}
