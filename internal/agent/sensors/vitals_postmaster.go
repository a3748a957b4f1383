package sensors

import (
	"context"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// The agent's session is already open, so its queries don't notice a postmaster that is stopped or blocked.

// kernelMaxAge is how long the postmaster's process state from the kernel is cached.
const kernelMaxAge = 20 * time.Millisecond

// postmaster returns the record with a recent state of that process.
func (s *Vitals) postmaster(pid int) record {
	return s.update(func(r *record) {
		switch {
		case pid == 0:
			r.still, r.stillFor = pgmgr.Standstill{}, 0
		case time.Since(s.lookedAt) >= kernelMaxAge:
			s.lookedAt = time.Now()
			r.still, r.stillFor = s.opt.Server.Standstill(pid)
		}
	})
}

// awaitPostmaster waits until a standstill has ended or has lasted HangsAfter, and reports whether it has lasted that long.
func (s *Vitals) awaitPostmaster(ctx context.Context, pid int) bool {
	r := s.postmaster(pid)
	for first := r.still; first.Why != "" && r.still == first && !r.standsStill() && ctx.Err() == nil; r = s.postmaster(pid) {
		routines.Pause(ctx, kernelMaxAge)
	}
	return r.standsStill()
}

// Standstill returns what blocks the postmaster, and whether that has lasted longer than a busy host would explain.
func (s *Vitals) Standstill(pid int) (still pgmgr.Standstill, long bool) {
	r := s.postmaster(pid)
	return r.still, r.standsStill()
}

// SettleStandstill waits until Standstill has the final word on a standstill that may have just begun.
func (s *Vitals) SettleStandstill(ctx context.Context, pid int) {
	s.update(func(*record) { s.lookedAt = time.Time{} })
	s.awaitPostmaster(ctx, pid)
}
