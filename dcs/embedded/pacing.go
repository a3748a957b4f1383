package embedded

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/internal/base/routines"
)

// pacing sends heartbeats only when there is no other traffic. Any AppendEntries request that a voter accepts serves as
// a heartbeat, and raft counts it for its own lease. Yet raft sends heartbeats in addition, at random intervals that
// average half of the maximum, and they are most of what an idle store costs. So a heartbeat waits here until the voter
// has received nothing for a whole interval. The longest gap stays the same, with fewer requests.
type pacing struct {
	every time.Duration

	mu    sync.Mutex // guards heard
	heard map[raft.ServerID]hearing
}

// hearing is when a voter last accepted a request from this node, and in which term.
type hearing struct {
	term uint64
	at   time.Time
}

// accepted records that the voter accepted a request. It records the time of sending, because the voter's timeout may
// start that early.
func (p *pacing) accepted(id raft.ServerID, term uint64, sent time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.heard[id]; term > h.term || (term == h.term && sent.After(h.at)) {
		if p.heard == nil {
			p.heard = map[raft.ServerID]hearing{}
		}
		p.heard[id] = hearing{term, sent}
	}
}

// left is how much longer the voter needs no heartbeat of the term.
func (p *pacing) left(id raft.ServerID, term uint64, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.heard[id]
	if h.term != term {
		return 0
	}
	return p.every - now.Sub(h.at)
}

// await waits until a heartbeat is due, or ctx ends. Nothing else shortens the wait. A deposed leader sends one late
// heartbeat, which is refused because of its term.
func (p *pacing) await(ctx context.Context, id raft.ServerID, term uint64) {
	for {
		wait := p.left(id, term, time.Now())
		if wait <= 0 || !routines.Pause(ctx, wait) {
			return
		}
	}
}
