package api

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

// kernelMaxAge is how long the postmaster's process state from the kernel is cached.
const kernelMaxAge = 20 * time.Millisecond

// postmaster measures how long the postmaster process has been stopped or blocked. The agent's own session is already
// open, and doesn't notice that.
type postmaster struct {
	ask func(pid int) pgmgr.Standstill

	mu           sync.Mutex
	last         pgmgr.Standstill
	since, asked time.Time
}

// stands returns the current standstill, and whether it has lasted longer than a busy host would explain.
func (p *postmaster) stands(pid int) (still pgmgr.Standstill, long bool) {
	if p.ask == nil || pid == 0 {
		return still, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.asked) >= kernelMaxAge {
		p.asked = time.Now()
		if now := p.ask(pid); now != p.last {
			p.last, p.since = now, time.Now()
		}
	}
	return p.last, p.last.Why != "" && p.asked.Sub(p.since) >= hangsAfter
}

// forget clears the cache, so that the next call asks the kernel.
func (p *postmaster) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked = time.Time{}
}

// hangs waits until a standstill has ended or has lasted hangsAfter, and reports whether it has lasted that long.
func (p *postmaster) hangs(ctx context.Context, pid int) bool {
	first, long := p.stands(pid)
	for now := first; first.Why != "" && now == first && !long && ctx.Err() == nil; now, long = p.stands(pid) {
		routines.Pause(ctx, kernelMaxAge)
	}
	return long
}

// brief returns the state machine's summary, unless an upgrade, a restore or a long standstill of the postmaster
// overrides it.
func (s *Server) brief(st *fsm.State) story.Brief {
	if b, closed := s.opt.Closed(); closed {
		b.Code = health.Suspended
		return b
	}
	b := story.BriefOf(st)
	if still, long := s.postmaster.stands(st.Postgres.State.PID); long {
		b.What, b.Trouble, b.Code = fmt.Sprintf("PostgreSQL on %s takes no new connections.", st.Self), true, health.PostgresStalled
		b.Why = fmt.Sprintf("its postmaster, process %d, %s", still.PID, still.Why)
		b.Do = "Unblock that process, or kill it. Killing it counts as a crash, which the agent handles."
	}
	return b
}
