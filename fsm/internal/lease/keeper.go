package lease

import "github.com/pgregent/regent/events"

// Keeper is the keeper as the agent knows it.
type Keeper struct {
	Up      bool   `json:"up"`
	Why     string `json:"why,omitempty"`
	Armed   bool   `json:"armed,omitempty"`
	Adopted bool   `json:"adopted,omitempty"`
	Fencing bool   `json:"fencing,omitempty"`
	// Base is added to this store's revisions, so that they come after those of earlier stores. The keeper refuses a
	// revision that is older than one it has seen.
	Base events.Revision `json:"base,omitempty"`
	// Sent is the last deadline that was sent. Revision identifies its leadership, in the keeper's numbering.
	Sent     events.Instant  `json:"sent,omitempty"`
	Revision events.Revision `json:"revision,omitempty"`
	// Earlier is a deadline that was sent before Sent, and lies after it. The keeper never moves a deadline back, so it
	// may be in effect.
	Earlier events.Instant `json:"earlier,omitempty"`
	// DisarmAfter delays the next Disarm. Refuses is set if the last one was refused.
	DisarmAfter events.Instant `json:"disarm_after,omitempty"`
	Refuses     bool           `json:"refuses,omitempty"`
}

// ToKeeper converts a revision of this store to the keeper's numbering.
func (k *Keeper) ToKeeper(rev events.Revision) events.Revision {
	if rev == 0 {
		return 0
	}
	return rev + k.Base
}

// FromKeeper is the inverse of ToKeeper. A revision of an earlier store becomes 1, which is older than any here.
func (k *Keeper) FromKeeper(rev events.Revision) events.Revision {
	if rev <= k.Base {
		return min(rev, 1)
	}
	return rev - k.Base
}

// Latest returns until when the server may stay writable if the agent dies now.
func (k *Keeper) Latest() events.Instant { return max(k.Sent, k.Earlier) }

// Extend reports whether a leadership's deadline is news to the keeper, and then records it as sent.
func (k *Keeper) Extend(rev events.Revision, deadline events.Instant) bool {
	if !k.Armed || deadline <= k.Sent && rev == k.Revision {
		return false
	}
	if deadline < k.Sent {
		k.Earlier = k.Latest()
	}
	k.Sent, k.Revision = deadline, rev
	return true
}

// Rebase handles a refused deadline for those revisions, and reports whether the cause was that they are outdated. A primary
// can outlive its store without a migration: in maintenance mode the store can be re-created, or restored from a backup.
// The new revisions are then below the keeper's, so they are offset by what it has seen. The deadline must be sent again.
func (k *Keeper) Rebase(leader, config events.Revision, seen events.KeeperMarks) bool {
	outdated := leader < seen.Leader || seen.Waived != 0 && config <= seen.Waived
	if leader != k.Revision || !outdated {
		return false
	}
	k.Base, k.Why, k.Earlier, k.Sent = max(seen.Leader, seen.Config, seen.Waived), "", k.Latest(), 0
	return true
}
