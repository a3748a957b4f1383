package embedded

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/internal/base/routines"
)

// announcer tells the other servers at once that a change is committed, while this node leads. Raft would tell them
// only with the next entry or its idle repetition (Timings.Commit). Every change would then be seen that much later on
// other nodes, which would delay failover.
//
// It sends an AppendEntries request without entries, which a leader may do at any time (Raft, §5.3: a follower that has
// the named entry advances its commit index). Nothing is written to disk for it. The raft library does not see the
// request, and does not need to, because it tracks entries through its own requests.
type announcer struct {
	store *Store

	mu   sync.Mutex // guards busy
	busy map[raft.ServerID]bool
}

// These are the pauses after a follower said that it does not have the entry yet.
const (
	firstRetry = 2 * time.Millisecond
	lastRetry  = 50 * time.Millisecond
)

// run announces changes until ctx ends.
func (h *announcer) run(ctx context.Context) {
	var done uint64
	for {
		changed := h.store.replica.changed.Next()
		if at := h.store.replica.newest(); at.index > done && h.store.current() != nil {
			done = at.index
			for _, server := range h.store.configuration().Servers {
				if server.ID != h.store.raftDir.id {
					h.tell(ctx, server)
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// tell starts a goroutine that announces the newest change to a server. If one is already running, that one picks up
// newer changes.
func (h *announcer) tell(ctx context.Context, server raft.Server) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.busy[server.ID] {
		return
	}
	h.busy[server.ID] = h.store.futures.Start(func() {
		var told uint64
		for h.another(ctx, server.ID, told) {
			told = h.announce(ctx, server)
		}
	})
}

// another reports whether there is a newer change than the one announced. If not, it marks the server as no longer
// busy.
func (h *announcer) another(ctx context.Context, id raft.ServerID, told uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.store.replica.newest().index > told && h.store.current() != nil && ctx.Err() == nil {
		return true
	}
	delete(h.busy, id)
	return false
}

// announce announces the newest change to a server, and returns its index. If the server lacks the entry, it retries
// until the server has it, or until raft's idle repetition is due anyway. An unreachable server is left to raft.
func (h *announcer) announce(ctx context.Context, server raft.Server) uint64 {
	s := h.store
	began, retry := time.Now(), firstRetry
	for {
		leadership, at := s.current(), s.replica.newest()
		if leadership == nil {
			return at.index
		}
		accepted, err := s.transport.announce(server, leadership.term, at)
		if accepted || err != nil || time.Since(began) > s.cfg.Timings.Commit || !routines.Pause(ctx, retry) {
			return at.index
		}
		retry = min(2*retry, lastRetry)
	}
}

// position is a position in the log.
type position struct{ index, term uint64 }

// announce tells a server, as the leader of the term, that the log is committed up to a position. It returns whether
// the server has the log that far.
func (t *transport) announce(server raft.Server, term uint64, at position) (accepted bool, err error) {
	if t.muted() {
		return false, errDiskStalled
	}
	self := t.EncodePeer(t.self, raft.ServerAddress(t.layer.addr))
	args := raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.self), Addr: self,
		Term:         term,
		PrevLogEntry: at.index, PrevLogTerm: at.term, LeaderCommitIndex: at.index,
	}
	var resp raft.AppendEntriesResponse
	sent := time.Now()
	if err := t.NetworkTransport.AppendEntries(server.ID, server.Address, &args, &resp); err != nil {
		return false, err
	}
	if resp.Success {
		t.pacing.accepted(server.ID, term, sent)
	}
	return resp.Success, nil
}
