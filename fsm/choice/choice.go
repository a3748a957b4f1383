// Package choice has the rules that apply while an action runs, because only the action finds their facts. It is the only
// package below fsm that pgmgr imports. The agent journals each choice with the action's outcome.
package choice

import "github.com/pgregent/regent/events"

// TimelineToPin returns the timeline to pin a starting standby to, or 0 if it may follow the latest one. It is asked
// before the start, and again if PostgreSQL refuses to start because of a timeline.
func TimelineToPin(f events.PinFacts) events.Timeline {
	switch {
	case f.Refused != 0:
		pin := f.Local
		if f.Follows {
			pin = f.Upstream
		}
		if pin >= f.Refused {
			return 0 // it is the cluster's, and this member has diverged from it
		}
		return pin
	case !f.Archived && !f.TimedOut: // without an answer the standby is pinned, which at worst costs a restart
		return 0
	case !f.Follows && f.Fork != nil && *f.Fork >= f.Position:
		// Such a history discards no known WAL, and may be the cluster's after all: a DCS that was recovered from a member
		// that had been down does not know of later failovers.
		return 0
	}
	return max(f.Cluster, f.Local, f.Upstream) // local WAL may hold acknowledged commits, whatever the DCS says
}

// HoldsCatalog reports whether a temporary slot on the primary must retain the catalog rows that a copy needs. That is so
// from the fetch until the standby's own feedback retains them.
func HoldsCatalog(f events.HoldFacts) bool {
	if f.Synced {
		return false // such a copy is never checked, so nothing would release the hold
	}
	return f.Needed == 0 || f.Kept == 0 || int32(f.Needed-f.Kept) < 0 // transaction ids wrap around
}
