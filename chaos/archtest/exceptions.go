package archtest

// Exceptions returns what is excused in this tree, each with its reason.
func Exceptions() []Exception {
	return []Exception{
		{
			Rule: "goroutine-owner", Path: "internal/agent/sensors/vitals_probes.go",
			Reason: "nothing can interrupt a write to a volume that hangs, so nobody can wait for the probe",
		},
		{
			Rule: "goroutine-owner", Path: "internal/base/dial/dial.go",
			Reason: "a look-up is meant to outlive the call that began it, and ends by its own timeout",
		},
		{
			Rule: "goroutine-owner", Path: "pgmgr/script/lane.go",
			Reason: "nothing can interrupt a write to a volume that hangs, and callbacks must run meanwhile",
		},
		{
			Rule: "sleep-in-test", Path: "internal/agent/heartbeat_test.go",
			Reason: "the sleep is a distant member's latency on a real connection, and nothing is awaited by it",
		},
		{
			Rule: "library-output", Path: "pgmgr/pgtest/main.go",
			Reason: "it is the TestMain of other packages: it re-runs the test program as another user and ends with its exit code",
		},
		{
			Rule: "library-output", Path: "chaos/testbed/enter.go",
			Reason: "it re-runs the program that calls it, which goes on reading and writing where it did",
		},
		{
			Rule: "vocabulary", Path: "chaos/testbed/segment.go",
			Reason: "a bridge's port names the bridge so in the netlink library",
		},
		{
			Rule: "later", Path: "internal/cli/configfile/draft.go",
			Reason: "the word stands in the configurations that it writes, as in Patroni's, for those who fill them in",
		},
	}
}
