package embedded

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
)

// A raft directory that was restored from a backup, or whose disk lost confirmed writes, is worse than an empty one. It
// has the server's id, but has forgotten votes that it gave and entries that it confirmed. It could vote twice in a
// term, or elect a leader that lacks an entry that it had confirmed.
//
// So every node remembers, since its own start, which terms the others were in and how much of a term's log they had
// stored. A starting server asks them before it takes part. A loss goes unnoticed if no node remembers, because they
// have restarted or do not answer. See DESIGN.md.

// watermark is what a server is known to have stored: that it was in Term and, if Index
// isn't 0, that it had the log of Term's leader up to there.
type watermark struct {
	ID    raft.ServerID `json:"id"`
	Term  uint64        `json:"term"`
	Index uint64        `json:"index,omitempty"`
}

// lostBy reports whether a directory whose newest term and entry are given by has contradicts p. Within one term a
// server's copy of the leader's log never shrinks.
func (p watermark) lostBy(has watermark) bool {
	return has.Term < p.Term || (has.Term == p.Term && has.Index < p.Index)
}

// watermarks records what the other servers are known to have stored.
type watermarks struct {
	mu   sync.Mutex // guards seen
	seen map[raft.ServerID]watermark
}

func (m *watermarks) note(p watermark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.seen[p.ID]; p.ID != "" && (p.Term > old.Term || (p.Term == old.Term && p.Index > old.Index)) {
		if m.seen == nil {
			m.seen = map[raft.ServerID]watermark{}
		}
		m.seen[p.ID] = p
	}
}

func (m *watermarks) of(id raft.ServerID) watermark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.seen[id]
}

// noteRequest records what a request reveals about its sender. A candidate may lose entries later in the same term, so
// only its term counts. A pre-vote request counts for nothing, because its sender is not in that term yet.
func (m *watermarks) noteRequest(command any) {
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		m.note(watermark{raft.ServerID(req.ID), req.Term, stored(req)})
	case *raft.RequestVoteRequest:
		m.note(watermark{ID: raft.ServerID(req.ID), Term: req.Term})
	}
}

// stored returns the last entry that the sender of the request has, and that a server has once it accepts it.
func stored(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse,
) error {
	err := t.ballots.await(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
	if err == nil && resp.Granted {
		t.watermarks.note(watermark{ID: id, Term: args.Term})
	}
	return err
}

// watermark is the newest term and entry in the directory.
func (f *raftDir) watermark() (watermark, error) {
	p := watermark{ID: f.id}
	term, err := f.logs.GetUint64([]byte(termKey))
	if err != nil && err.Error() != "not found" { // raft compares this text too
		return p, fmt.Errorf("raft directory: read the term: %w: %w", dcs.ErrBroken, err)
	}
	last, err := f.logs.LastIndex()
	if err != nil {
		return p, fmt.Errorf("raft directory: read the log: %w: %w", dcs.ErrBroken, err)
	}
	snaps, err := f.snaps.List()
	if err != nil {
		return p, fmt.Errorf("raft directory: list snapshots: %w: %w", dcs.ErrBroken, err)
	}
	p.Term, p.Index = term, last
	if len(snaps) > 0 {
		p.Index = max(p.Index, snaps[0].Index)
	}
	return p, nil
}

// askWatermarks limits the query before a start. The leader remembers most, so the start waits for its answer. With an
// unreachable partner and no leader, the start takes this long.
const askWatermarks = 300 * time.Millisecond

var errOldDir = errors.New("the raft directory is older than what this server has confirmed to others: it was restored from a backup, or " +
	"its disk lost writes. With it this node could vote twice. Move the directory away, start, and replace the " +
	"member (regent raft member remove, regent raft member add)")

// checkNotRolledBack refuses a directory that has forgotten what another node remembers.
func (s *Store) checkNotRolledBack(ctx context.Context) error {
	if s.raftDir.fresh {
		return nil
	}
	has, err := s.raftDir.watermark()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.allow(askWatermarks, siteDetour))
	defer cancel()
	partners := s.cfg.partners()
	answers := make(chan *hello, len(partners))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, addr := range partners {
		wg.Go(func() {
			answer, _, err := s.peers.call(ctx, addr, request{Verb: verbHello, Stored: &has})
			if err != nil {
				answer.Hello = nil
			}
			answers <- answer.Hello
		})
	}
	for range partners {
		h := <-answers
		if h == nil {
			continue
		}
		if err := s.raftDir.contradicted(h); err != nil {
			return fmt.Errorf("raft directory %s: %w", s.cfg.DataDir, err)
		}
		switch {
		case h.Remembered != nil && h.Remembered.lostBy(has):
			return fmt.Errorf("raft directory %s: %w: %w (it ends at entry %d of term %d, %s remembers entry %d of term %d)",
				s.cfg.DataDir, dcs.ErrBroken, errOldDir, has.Index, has.Term, h.Addr, h.Remembered.Index, h.Remembered.Term)
		case h.Leader == h.ID:
			return nil
		}
	}
	return nil
}
