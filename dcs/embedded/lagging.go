package embedded

import (
	"context"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/routines"
)

// readWhileLagging keeps this node's views current while its own copy is not, until ctx ends. A node whose disk is full or hangs
// stores no entries. But its calls succeed, so its agent would never learn of a new leader, a request or a setting.
func (s *Store) readWhileLagging(ctx context.Context) {
	for routines.Pause(ctx, detourCheck) {
		if !s.lags() {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, searchLimit)
		v, err := s.View(limited, dcs.Linearizable)
		cancel()
		if err == nil {
			s.borrowed.keep(v)
			s.replica.changed.Raise()
		}
	}
}

// lags reports whether this node's copy is outdated, and nothing else brings it views.
func (s *Store) lags() bool {
	switch _, leader := s.raft.LeaderWithID(); {
	case leader == "" || !s.participating() || s.detour.Load() != nil:
		return false
	case leader == s.raftDir.id: // raft's loop waits for the disk, and so doesn't notice that another node leads
		return s.disk.speed.stalledFor() > 0
	}
	age := s.ownView().Age
	return age < 0 || age > s.healthy().age
}
