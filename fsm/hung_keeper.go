package fsm

import "github.com/pgregent/regent/events"

// ReplacesKeeper returns why a keeper that doesn't answer has to be killed now, or "" if PostgreSQL is better off waiting for it
// (S4). The agent calls it outside its loop, so that fencing doesn't depend on the loop. The facts of a kill are journaled in
// events.KeeperLost.
func ReplacesKeeper(h events.KeeperHang) string {
	switch {
	case !h.ServerRuns:
		return "no PostgreSQL is running that would end with it"
	case h.Adopted:
		return "PostgreSQL outlives this keeper, so the next one needs the time to fence it"
	case h.Watchdog != nil && h.For >= *h.Watchdog/2:
		return "the watchdog would soon reboot the host"
	case h.NeededNow:
		return "PostgreSQL has to be stopped, started or promoted, or its role is not settled"
	case h.NeededToFence && h.At >= h.FenceAt:
		return "the primary has to be fenced"
	default:
		return ""
	}
}
