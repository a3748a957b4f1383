package bench

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/chaos/internal/trials"
)

// speedRow is one speed goal on the production profile.
type speedRow struct {
	name, what, goal string
	// limit applies to the slowest trial, or with byMedian to the median. Crash recovery is subtracted where it is
	// measured.
	limit                  time.Duration
	byMedian, beatsPatroni bool
	// planned rows are compared with the floor, and broken down by step.
	planned bool
	// dirty means that all pages are dirty when the row begins.
	dirty bool
	// faultless means that the row counts failovers during one long trial. It runs only when it is named.
	faultless bool
	// notPatroni is why the row doesn't apply to Patroni.
	notPatroni string
	steps      string // see live.Compose
}

const floorRow = "floor"

// These rows need something from the caller.
const (
	// BusyRow runs only when it is named.
	BusyRow = "busy"
	// SitesRow runs only when it is named, and needs simulated hosts.
	SitesRow = "sites"
	// HungVolumeRow needs volume.Serve in the sandbox's base.
	HungVolumeRow = "hung-volume"
)

// speedRows lists the rows. The faultless ones last for busy.
func speedRows(busy time.Duration) []speedRow {
	const (
		ms, quick, faster = time.Millisecond, "0.6 s (median)", "1.5 s, and less than with Patroni"
		// The command may time out long before the checkpoint has ended. What counts is that the candidate takes writes.
		handOver = "ask for a switchover from primary to replica within 120s; wait for replica is primary within 120s; " + writes
		stays    = "expect timeline is the one it was; expect server of primary is the one it was"
	)
	return []speedRow{
		{name: floorRow, what: "the floor: switchover by hand under load, with frozen agents", goal: "no goal",
			notPatroni: "does not apply", steps: trials.FloorSwitchover},
		{name: "switchover", what: "switchover under load", goal: quick, limit: 600 * ms, byMedian: true, planned: true,
			steps: handOver},
		{name: "stop", what: "clean stop of the agent under load", goal: quick, limit: 600 * ms, byMedian: true, planned: true,
			steps: stopAgent},
		{name: "switchover-checkpoint", what: "switchover while a checkpoint is slow", goal: faster, limit: 1500 * ms,
			beatsPatroni: true, dirty: true, steps: handOver},
		{name: "stop-checkpoint", what: "clean stop of the agent while a checkpoint is slow", goal: faster, limit: 1500 * ms,
			beatsPatroni: true, dirty: true, steps: stopAgent},
		{name: "restart", what: "restart of the primary while a checkpoint is slow", goal: "2.5 s, a clean shutdown", limit: 2500 * ms,
			dirty: true, steps: "restart postgres of primary within 120s"},
		{name: "blocked-replay", what: "node killed, quorum mode, a query blocking one standby's replay", goal: "1 s", limit: time.Second,
			notPatroni: "quorum mode needs Patroni 4",
			steps: "settings synchronous_mode=quorum; block the replay of replica; kill node of primary; " + writes +
				"; start agent of primary; unblock the replay"},
		// A node's supervisor ends only after the delay in which it would restart the agent, hence the wait.
		{name: "power-failure", what: "all members killed and started, with a `restore_command`", goal: "crash recovery + 5 s",
			limit: 5 * time.Second, dirty: true, steps: "allow lost rows; kill all nodes; wait 2s; start all agents; " + writes},
		{name: HungVolumeRow, what: "hung volume", goal: "33 s: detection in 30 s, + 3 s", limit: 33 * time.Second,
			notPatroni: "does not detect it",
			steps:      "allow lost rows; hang the volume of primary; wait 1s; " + writes + "; release the volume of primary"},
		{name: BusyRow, what: "all cores busy, one checkpoint after the other, no fault", goal: "0 failovers", dirty: true,
			faultless: true, notPatroni: "not compared",
			steps: fmt.Sprintf("keep all cores busy; take checkpoints during %s within %s; ", busy, busy+time.Minute) + stays},
		{name: SitesRow, what: "2+2+witness over links with delay, jitter and loss, no fault", goal: "0 failovers",
			faultless: true, notPatroni: "has no sites",
			steps: "layouts 2+2+witness; settings synchronous_mode=true synchronous_cross_site=remote_only; " +
				fmt.Sprintf("wait %s within %s; ", busy, busy+time.Minute) + stays},
	}
}

// SpeedRows are the names of the rows.
func SpeedRows() (names []string) {
	for _, row := range speedRows(0) {
		names = append(names, row.name)
	}
	return names
}
