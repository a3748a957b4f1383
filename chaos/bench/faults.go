package bench

import (
	"fmt"
	"time"
)

// fault is a row of a Survey.
type fault struct {
	name, goal string
	steps      string // see live.Compose
	// floor is set for the steps of bare PostgreSQL, and planned where the time of a handover is broken down by step.
	floor, planned bool
	// slow rows get Patroni's default timings, so that no lease ends.
	slow bool
	// dirty means that all pages of the production profile are dirty when the row begins.
	dirty bool
	// faultless rows count failovers during one long trial. They run only when they are named.
	faultless  bool
	onlyRegent bool
}

// SitesRow is the row of the production profile that needs simulated hosts.
const SitesRow = "sites"

const (
	killNode = "allow lost rows; kill node of primary; wait ttl+2s; start agent of primary"
	// afterLease waits for what happens only when a lease ends.
	afterLease = "; wait ttl+1s"
	inSync     = "settings synchronous_mode=true; "
	// counted makes lost rows and two primaries figures, and no failures.
	counted = "allow lost rows; allow two primaries; "
)

func floors() []fault {
	return []fault{
		{name: "switchover of bare PostgreSQL", floor: true, steps: FloorSwitchover},
		{name: "killed postmaster of bare PostgreSQL", floor: true, steps: FloorCrash},
	}
}

// embeddedFaults are for the embedded store, which Patroni lacks.
func embeddedFaults() []fault {
	const (
		safe = "no row lost, never two primaries"
		dies = "; wait 2s; kill node of primary" + writes + "; wait 1s; start agent of primary"
	)
	return append(floors(), []fault{
		{name: "switchover", goal: "0.3 s", planned: true, steps: Switchover + "; wait 2s"},
		{name: "killed postmaster", goal: "1 s", steps: Crash + afterLease},
		{name: "stopped agent", goal: "0.5 s", planned: true, steps: "stop agent of primary; wait ttl+2s; start agent of primary"},
		{name: "killed node", goal: "ttl + 1 s", steps: killNode},
		{name: "killed node that also leads Raft", goal: "ttl + 1 s", steps: "make the leader of raft primary; " + killNode},
		{name: "killed agent that stays away", goal: safe, steps: "kill agent of primary; wait ttl+2s; start agent of primary"},
		{name: "killed agent that is back after 1 s", goal: safe, steps: "kill agent of primary; wait 1s; start agent of primary; wait ttl"},
		{name: "stopped agent at ttl 30", goal: "0.5 s", slow: true, planned: true, steps: StopAgent + afterLease},
		{name: "killed node at ttl 30", goal: "31 s", slow: true, steps: killNode},
		{name: "killed node in synchronous mode", goal: "0.5 s", slow: true, steps: "settings synchronous_mode=true" + dies},
		{name: "killed node in strict mode", goal: "0.5 s", slow: true,
			steps: "settings synchronous_mode=true synchronous_mode_strict=true" + dies},
		{name: "killed node of two in synchronous mode", goal: "2 s", slow: true, steps: "members 2; settings synchronous_mode=true" + dies},
	}...)
}

// sharedFaults are for etcd and Consul.
func sharedFaults() []fault {
	const frozen = counted + "freeze node of primary; wait ttl+10s; thaw node of primary; wait for primary is not primary within 2ttl"
	return append(floors(), []fault{
		{name: "switchover", goal: "0.3 s", planned: true, steps: Switchover},
		{name: "stopped agent", goal: "0.5 s", planned: true, steps: StopAgent},
		{name: "killed postmaster", goal: "1 s", steps: counted + Crash},
		{name: "killed node", goal: "ttl + 1 s", steps: counted + killNode},
		{name: "killed agent that is back after ttl + 15 s", goal: "no row lost",
			steps: counted + "kill agent of primary; wait ttl+15s; start agent of primary"},
		{name: "a replica promoted behind its agent's back", goal: "two primaries for 1 s, all stream after 15 s",
			steps: counted + "promote replica behind the agent's back writing 1 rows; wait for replica is not primary within 2ttl+10s"},
		{name: "node frozen for ttl + 10 s", goal: "20 rows lost", steps: frozen},
		{name: "node frozen in synchronous mode", goal: "no row lost", steps: inSync + frozen},
	}...)
}

// takeoverFaults are those after which synchronous mode need not wait for the lease. They need simulated hosts.
func takeoverFaults() []fault {
	const soon = "takeover_after + 0.8 s"
	away := func(begin, end string) string {
		return "settings synchronous_mode=true regent.takeover_after=3; " + counted + begin + writes + "; wait 300ms; " + end
	}
	return []fault{
		{name: "killed node", goal: "0.8 s", slow: true, steps: away("kill node of primary", "start agent of primary")},
		{name: "frozen node", goal: soon, slow: true, steps: away("freeze node of primary", "thaw node of primary")},
		{name: "pulled cable", goal: soon, slow: true, steps: away("cut primary from everything", "heal primary")},
	}
}

func kubernetesFaults() []fault {
	// The pause lets the members publish their state after the last trial. Patroni leaves the role label on a dead primary's
	// pod, so only the kubelet takes that out of the Service.
	const timed, moved = counted + "wait 3s; start timing the Service; ", "; finish timing the Service"
	return []fault{
		{name: "switchover until the Service has moved", goal: "1 s", slow: true, steps: timed + Switchover + moved},
		{name: "killed pod in synchronous mode until the Service has moved", goal: "2 s", slow: true,
			steps: inSync + timed + "kill node of primary; mark the pod of primary as not ready" + moved + "; start agent of primary"},
	}
}

// productionFaults are for the production profile. The faultless ones last for long.
func productionFaults(long time.Duration) []fault {
	const (
		faster = "1.5 s, and less than with Patroni"
		// The command may time out long before the checkpoint has ended. What counts is that the candidate takes writes.
		handOver = "ask for a switchover from primary to replica within 120s; wait for replica is primary within 120s" + writes
	)
	stays := fmt.Sprintf("%s within %s; expect timeline is the one it was; expect server of primary is the one it was", long, long+time.Minute)
	return []fault{
		floors()[0],
		{name: "switchover", goal: "0.6 s", planned: true, steps: handOver},
		{name: "stop", goal: "0.6 s", planned: true, steps: StopAgent},
		{name: "switchover-checkpoint", goal: faster, dirty: true, steps: handOver},
		{name: "stop-checkpoint", goal: faster, dirty: true, steps: StopAgent},
		{name: "restart", goal: "2.5 s, a clean shutdown", dirty: true, steps: "restart postgres of primary within 120s"},
		{name: "blocked-replay", goal: "1 s", onlyRegent: true,
			steps: inQuorum + "block the replay of replica; " + killed + "; end the disturbance"},
		// A node's supervisor ends only after the delay in which it would restart the agent, hence the wait.
		{name: "power-failure", goal: "crash recovery + 5 s", dirty: true,
			steps: "allow lost rows; kill all nodes; wait 2s; start all agents" + writes},
		{name: "hung-volume", goal: "33 s", onlyRegent: true,
			steps: "allow lost rows; hang the volume of primary; wait 1s" + writes + "; release the volume of primary"},
		{name: "busy", goal: "no failover", dirty: true, faultless: true, onlyRegent: true,
			steps: "keep all cores busy; take checkpoints during " + stays},
		{name: SitesRow, goal: "no failover", faultless: true, onlyRegent: true,
			steps: "layouts 2+2+witness; settings synchronous_mode=true synchronous_cross_site=remote_only; wait " + stays},
	}
}

// The faults that several benchmarks share.
const (
	Writes     = "wait for writes are acknowledged within 2ttl+120s"
	Switchover = "switchover from primary to replica"
	Crash      = "crash postgres of primary; " + Writes
	StopAgent  = "stop agent of primary; " + Writes + "; start agent of primary"
)

// The floor is what bare PostgreSQL needs. The agents are frozen, and a script that need not detect, agree or fence drives their
// servers. So servers, network, logins and clients are those of the figure that it is compared with.
const (
	FloorSwitchover = freeze + "switch from primary to replica by hand within 120s" + thaw + "replica" + resume
	FloorCrash      = freeze + "crash postgres of primary; start postgres of primary by hand" + thaw + "primary" + resume

	freeze = "pause the cluster; freeze agent of primary; freeze agent of replica; freeze agent of other; "
	thaw   = "; " + Writes + "; thaw agent of primary; thaw agent of replica; thaw agent of other; wait for "
	resume = " answers 200 at /leader within 120s; resume the cluster"
)
