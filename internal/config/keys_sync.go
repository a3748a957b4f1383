package config

// syncKeys are the shared settings about whom commits wait for, and when a standby takes over.
func syncKeys() []key {
	return []key{
		{path: "primary_race_backoff", typ: tSeconds, def: "0", limits: atLeast(0), status: notYet, doc: "Standbys would wait while WAL of a dead primary still arrives. A race here compares positions after every stream has ended, so that nothing arrives any more."},
		{path: "synchronous_mode", typ: tEnum, def: "off", enum: []string{"off", "on", "quorum"}, status: partly, doc: "Commit waits for a standby, and only such a standby takes over."},
		{path: "synchronous_mode_strict", typ: tBool, def: "false", doc: "No commit without a standby."},
		{path: "synchronous_node_count", typ: tInt, def: "1", limits: atLeast(1), status: partly, doc: "Number of synchronous standbys: one."},
	}
}
