package bench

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
