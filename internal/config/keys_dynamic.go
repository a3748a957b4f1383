package config

import "slices"

// dynamicKeys are the settings of /config, and of bootstrap.dcs, its first contents.
// They are the same for every member.
func dynamicKeys() []key {
	return slices.Concat([]key{
		{
			path: "ttl", typ: tSeconds, def: "30",
			limits: atLeast(0.001), doc: "The length of the leader's lease. It is the longest time without a primary when the leader's host dies.",
		},
		{path: "loop_wait", typ: tSeconds, def: "10", limits: atLeast(0.001),
			doc: "The interval between the agent's regular checks of PostgreSQL and the DCS."},
		{
			path: "retry_timeout", typ: tSeconds, def: "10",
			limits: atLeast(0.001), doc: "How long calls to the DCS and to PostgreSQL are retried. A DCS that answers slowly gets longer.",
		},
		{
			path: "maximum_lag_on_failover", typ: tSize, def: "1048576",
			limits: atLeast(0), doc: "A standby that lags by more than this is not promoted.",
		},
		{
			path: "maximum_lag_on_syncnode", typ: tInt, def: "-1",
			limits: atLeast(-1), doc: "A synchronous standby that lags by more than this is replaced.",
		},
		{
			path: "max_timelines_history", typ: tInt, def: "0",
			limits: atLeast(0), status: honoured, doc: "Lines kept in `/history`; 0 keeps all.",
		},
		{path: "check_timeline", typ: tBool, def: "false", doc: "A member on an older timeline doesn't become the primary."},
		{path: "primary_start_timeout", typ: tSeconds, def: "300", limits: atLeast(0),
			doc: "How long a crashed primary may take to start again before a standby takes over. 0 fails over at once. " +
				"The same limit applies to a primary that hangs and to a promotion that makes no progress, but there it is at least `ttl` " +
				"and 10 seconds."},
		{path: "primary_stop_timeout", typ: tSeconds, def: "0", limits: atLeast(0), doc: "Time limit for a fast shutdown of the primary, " +
			"even if it makes progress. An immediate shutdown follows, and after the same time a kill. With 0, a shutdown that makes progress is " +
			"never cut short. It applies neither to a restart, nor to the wait for a running `archive_command`. " +
			"Patroni uses this only in synchronous mode."},
	}, syncKeys(), []key{
		{path: "failsafe_mode", typ: tBool, def: "false",
			doc: "The primary keeps running while the DCS is down, as long as all members answer. It needs a `ttl` of at least 5 s."},
		{
			path: "pause", typ: tBool, def: "false",
			status: honoured, doc: "Maintenance mode: nothing is started, stopped or failed over automatically.",
		},
	}, standbyKeys(), slotKeys(), []key{
		{path: "postgresql", typ: tSection, doc: "PostgreSQL's settings, shared by all members."},
		{path: "postgresql.use_slots", typ: tBool, def: "true", doc: "Use a physical replication slot for each member."},
		{path: "regent", typ: tSection, doc: "Settings that Patroni doesn't have and ignores."},
		{
			path: "regent.fencing", typ: tEnum, def: "",
			enum: []string{"keeper", "off"}, doc: "Like `regent.fencing` in a member's file, but for all members. It overrides their files.",
		},
		{path: "regent.stop_wait", typ: tSeconds, def: "10", limits: atLeast(0), doc: "How long a step of a switchover, restart or clean stop " +
			"may go without progress: the checkpoint, the shutdown, the candidate receiving the last WAL."},
		{path: "regent.stall_timeout", typ: tSeconds, def: "25", limits: atLeast(0),
			doc: "A primary is replaced if one of its volumes completes no write, or it accepts no new session and writes no WAL, " +
				"for this long (at least 1 s). 0 turns the probes off."},
		{path: "regent.save_lost_rows", typ: tSeconds, def: "30", limits: atLeast(0),
			doc: "How long a member may spend before a rewind on saving the rows that a failover has lost. With 0, it only counts the commits."},
		{path: "regent.archive_keep_size", typ: tSize, def: "1GB", limits: atLeast(0),
			doc: "How much WAL a standby keeps beyond `wal_keep_size` while the primary has not archived it. " +
				"After a failover the new primary archives it."},
		{
			path: "regent.takeover", typ: tEnum, def: "early", enum: []string{"early", "lease"},
			doc: "In synchronous mode: whether a dead primary is replaced as soon as that is known, or only when its lease has ended.",
		},
		{path: "regent.takeover_after", typ: tSeconds, def: "3", defFrom: "= retry_timeout", limits: atLeast(2),
			doc: "In synchronous mode: how long the primary may be unreachable for all members before it is replaced. " +
				"If only one other member is left, it waits 5/3 of this. An unreachable standby stops being synchronous after " +
				"half of it. The default is at least 3 s."},
		{path: "regent.takeover_in_failsafe", typ: tBool, def: "false",
			doc: "Allows [early failover in failsafe mode](../synchronous.md#together-with-failsafe-mode). " +
				"An isolated former primary then accepts connections beside its successor until its lease ends."},
		{path: "regent.site_cascade", typ: tBool, def: "false", doc: "In each [site](../sites.md) other than the primary's, " +
			"standbys that are not synchronous stream from one member of their own site. That saves traffic between the sites."},
		{path: declaredRecord, typ: tFree, doc: "What `regent.container.dynamic` has last set, and the values that this replaced. " +
			"If you remove it, the next agent that starts applies its whole declaration again."},
		{path: "regent.plan", typ: tFree, doc: "The record of the plan that `regent apply` has brought last. Do not edit it."},
		{
			path: "regent.move", typ: tFree,
			doc: "The state of a DCS migration, written by `regent dcs move`. Editing the configuration does not change or remove it.",
		},
	})
}

// IsDynamicKey reports whether the dynamic configuration has a setting with this path.
func IsDynamicKey(path string) bool {
	_, known := dynamicIndex.row(path)
	return known
}
