package manual

// endpoint is what the reference says of a request.
type endpoint struct {
	route   string // as api.Routes names it, or a health check
	does    string
	query   []field
	body    []field
	answers []answer
	schema  []field // of the JSON with 200
}

type field struct{ name, typ, means string }

type answer struct {
	code  int
	means string
}

var atTime = field{"scheduled_at", "string", "the time, with a time zone: `2026-12-31T03:00+01:00` (default: now)"}

// endpoints are all requests that have their own handler.
var endpoints = []endpoint{
	{route: "GET patroni",
		does:    "The status of this member: its PostgreSQL, its role, and what the agent is doing. PostgreSQL is always queried.",
		answers: []answer{{200, "the member"}}, schema: memberFields},
	{route: "GET cluster", does: "All members, as `regent list` shows them, and any scheduled switchover or restart.",
		answers: []answer{{200, "the cluster"}},
		schema:  clusterFields},
	{route: "GET history", does: "The timeline history. Each entry has the timeline, the LSN, the reason, the time and the new leader.",
		answers: []answer{{200, "a list of lists"}, {502, "the history is unreadable"}}},
	{route: "GET config", does: "The dynamic configuration.",
		answers: []answer{{200, "the configuration"}, {502, "there is no dynamic configuration"}}},
	{route: "PATCH config", does: "Merge changes into the dynamic configuration; `null` removes a key.",
		body: []field{{"…", "object", "the keys to change"}},
		answers: []answer{{200, "the new configuration"}, {400, "a value is invalid; nothing was changed"},
			{409, "another client changed it at the same time"},
			{422, "this release can't honor the configuration"}, {502, "the DCS did not accept the write"}, {503, "the DCS is unreachable"}}},
	{route: "PUT config", does: "Replace the dynamic configuration.", body: []field{{"…", "object", "the whole configuration"}},
		answers: []answer{{200, "the new configuration"}, {400, "a value is invalid; nothing was changed"},
			{422, "this release can't honor the configuration"}, {502, "the DCS did not accept the write"}}},
	{route: "GET liveness", does: "Whether the agent is working. Use it for a probe that restarts the agent.", answers: yesOrNo},
	{route: "GET readiness",
		does: "Whether this member is ready for clients: it is the leader, or it works, streams and is close enough to the primary.",
		query: []field{{"lag", "string", "the maximum lag, such as `10MB` (default: `maximum_lag_on_failover`)"},
			{"mode", "string", "`write` measures the lag by received WAL, `apply` by replayed WAL"}},
		answers: yesOrNo},
	{route: "GET metrics", does: "All [metrics](metrics.md), for Prometheus.", answers: []answer{{200, "text"}}},
	{route: "GET slots",
		does:    "This member's replication slots, with [the same fields](replication.md#replication-slots) as `regent slots -f json`.",
		answers: []answer{{200, "the slots"}, {503, "PostgreSQL does not answer"}}},
	{route: "GET why", does: "The agent's current or past decision, with its reason and the rejected alternatives.",
		query:   []field{{"at", "string", "the time to explain: RFC 3339, or seconds since 1970"}},
		answers: []answer{{200, "the decision"}, {400, "the time is invalid"}, {503, "there is no journal, or too many requests"}}},
	{route: "GET assessment", does: "The health of the cluster, from all members' reports: [the fields and the codes](problems.md).",
		answers: []answer{{200, "the assessment, whatever its verdict"}}},
	{route: "GET report", does: "This member's input to the health assessment. Other members and `regent list` use it.",
		answers: []answer{{200, "its report"}}},
	{route: "GET ui", does: "The web page: the cluster as this member sees it.",
		query:   []field{{"last", "string", "the period to show: `1m`, `15m`, `2h`, `1d` or `7d`"}},
		answers: []answer{{200, "HTML"}, {503, "too many requests"}}},
	{route: "GET chronicle", does: "This member's history of events, phases, outages and lag. The web page and `regent incident` use it.",
		query: []field{{"since", "string", "RFC 3339, or seconds since 1970; by default an hour ago"},
			{"until", "string", "in the same format; by default now"}},
		answers: []answer{{200, "the history"}, {400, "the time is invalid"}, {503, "too many requests"}}},
	{route: "GET events", does: "Events and decisions as they happen, as server-sent events. Send `Last-Event-ID` to resume a stream.",
		query:   []field{{"after", "integer", "the number of the event after which to begin"}},
		answers: []answer{{200, "a stream"}, {400, "the number is invalid"}, {503, "there is no journal, or too many clients"}}},
	{route: "POST switchover", does: "Switch over to another member. The leader must be running.",
		body: []field{{"leader", "string", "the current leader"}, {"candidate", "string", "the new leader (default: any candidate)"}, atTime,
			{"site", "string", "choose the new leader in this [site](../sites.md); ignored if there is a `candidate`, or no member has a site"},
			{"drop_slots", "boolean", "switch over even if the candidate lacks slots"}}, answers: ofLeader},
	{route: "DELETE switchover", does: "Cancel the scheduled switchover.",
		answers: []answer{{200, "cancelled"}, {404, "none is scheduled"}, {409, "it has changed meanwhile"}}},
	{route: "POST failover", does: "Force the promotion of a member, even without a leader. Transactions that it has not received are lost.",
		body: []field{{"candidate", "string", "the member to promote"}}, answers: ofLeader},
	{route: "POST restart", does: "Restart this member's PostgreSQL.",
		body: []field{{"restart_pending", "boolean", "only if a restart is pending"},
			{"role", "string", "only in this role: `primary`, `replica`, `standby_leader`"},
			{"postgres_version", "string", "only if PostgreSQL is older than this, such as `15.4`"},
			{"timeout", "number", "the timeout for the start, in seconds"},
			{"schedule", "string", "the time, with a time zone"}},
		answers: []answer{{200, "restarted"}, {202, "scheduled"}, {400, "a condition is invalid"}, {409, "a restart is already scheduled"},
			{503, "it failed, or a condition isn't met"}}},
	{route: "DELETE restart", does: "Cancel the scheduled restart.", answers: []answer{{200, "cancelled"}, {404, "none is scheduled"}}},
	{route: "POST reload", does: "Read the member's file again, as SIGHUP does.",
		answers: []answer{{202, "the file was reloaded; the text names settings that need a restart of the agent"},
			{422, "the file is unusable; the current settings stay"}}},
	{route: "POST upgrade", does: "Make the agent re-execute the installed binary. The answer is that binary's version.",
		body: []field{{"check", "boolean", "only check the binary"}},
		answers: []answer{{200, "the agent already runs that binary, and no setting needs its restart"},
			{202, "the upgrade starts, or the check has passed; if the binary is the same, `, to apply` and the settings follow"},
			{400, "unknown key"},
			{409, "the agent is busy; try again"},
			{422, "the binary doesn't run, or rejects the configuration; or a changed setting needs a stop of PostgreSQL"}}},
	{route: "POST pooler",
		does: "The connection of `regent pgbouncer`. On it, this member reports whether it serves, and when to pause the pools. " +
			"It also accepts the user `sidecar` with `regent.sidecar_password`.",
		answers: []answer{{101, "lines of JSON follow, both ways"}, {400, "the client is not `regent pgbouncer`"}, {503, "too many poolers"}}},
	{route: "GET router",
		does:    "The connection of `regent router`. On it, this member reports whether it serves, and the router gives its name.",
		answers: []answer{{101, "lines of JSON follow, both ways"}, {503, "too many routers, or the client is not `regent router`"}}},
	{route: "POST evict-pools", does: "Have the PgBouncers disconnect a database's clients, and forget its settings. " +
		"For `regent import`, which sends it to the primary.",
		body:    []field{{"database", "string", "its name in PostgreSQL"}},
		answers: []answer{{200, "done"}, {400, "no database is named"}, {503, "a sidecar is missing, or has not confirmed it"}}},
	{route: "POST remove-pooler", does: "Stop reporting a PgBouncer or router as missing. For `regent remove --pooler`.",
		body: []field{{"name", "string", "the pooler's name, as `regent list` shows it"}},
		answers: []answer{{200, "done"}, {404, "the member doesn't know it"}, {409, "its sidecar is connected"},
			{503, "it could not be recorded"}}},
	{route: "POST reinitialize", does: "Delete this replica's data, and copy it again.",
		body:    []field{{"force", "boolean", "cancel a running operation"}, {"from_leader", "boolean", "copy only from the leader"}},
		answers: []answer{{200, "started"}, {503, "it is the leader, is busy, or cannot log in to the member that it would copy"}}},
	{route: "POST acknowledge-lost-wal", does: "Stop reporting the diverged WAL that this member lost when it rejoined. " +
		"The copy of that WAL stays. For `regent list --acknowledge`.",
		answers: []answer{{200, "done"}, {404, "the member reports no lost WAL"}, {503, "it could not be recorded"}}},
	{route: "POST remove-member",
		does: "Drop this member's slot for a member that is gone for good. `regent remove --member` uses it, on the leader first.",
		body: []field{{"name", "string", "the member to remove"}, {"check", "boolean", "only say whether anything is kept for it"}},
		answers: []answer{{200, "done"}, {404, "nothing is kept for it"},
			{409, "that member has a key or streams, there is no leader, or maintenance mode is on"}, {503, "the slot is still there"}}},
	{route: "POST sigterm", does: "Has no effect, as with Patroni on Linux.", answers: []answer{{202, "always"}}},
	{route: "POST citus", does: "Has no effect: it is for the coordinator of a Citus cluster.",
		answers: []answer{{200, "the body is a JSON mapping"}, {400, "it is not"}}},
	{route: "POST mpp", does: "The same as `POST /citus`.", answers: []answer{{200, "the body is a JSON mapping"}, {400, "it is not"}}},
	{route: "GET failsafe", does: "The members that the primary contacts when the DCS is down, with their addresses.",
		answers: []answer{{200, "the members"}, {502, "failsafe mode is off"}}},
	{route: "POST failsafe",
		does:    "With this, a primary that has lost the DCS asks this member not to take the leader lock. Only agents use it.",
		body:    []field{{"name", "string", "the primary"}, {"conn_url", "string", "its PostgreSQL"}, {"api_url", "string", "its REST API"}},
		answers: []answer{{200, "promised"}, {500, "refused"}, {502, "failsafe mode is off"}}},
	{route: "POST deposed",
		does: "With this, the leader tells a former leader that it was replaced. That member stops its primary if it still relies on " +
			"exactly this leader lock, and otherwise reads the DCS. Only agents use it.",
		body: []field{
			{"name", "string", "the leader"}, {"lease", "string", "the lease of the replaced lock"}, {"version", "integer", "its version"},
		},
		answers: []answer{{202, "noted"}, {400, "a field is missing"}}},
	{route: "GET pulse", does: "Heartbeats for other agents, four lines of JSON a second. `name` is this member. " +
		"`misses` names a leader that it cannot reach, and `refused` says that " +
		"this leader refuses its connections. `leads` is the version of the leader key, if this member holds it. " +
		"`elects` is the version of the sync key, while this member needs votes to take a free leader key.",
		answers: []answer{{200, "the stream"}, {503, "too many clients"}}},
	{route: "POST demote-cluster", does: "Make this a standby cluster.", body: []field{{"…", "object", "the section `standby_cluster`"}},
		query: []field{{"drop_slots", "string", "`true` drops the logical slots"}, {"ignore_remote", "string", "`true` skips the login check"}},
		answers: []answer{{202, "started"}, {400, "the body names nothing to follow"},
			{409, "the cluster has logical slots, or the remote rejects its login"},
			{412, "there is no leader, maintenance mode is on, or it already is a standby cluster"}, {422, "a value is invalid"}}},
	{route: "POST promote-cluster", does: "Promote a standby cluster. Send this to the standby leader.",
		body: []field{{"ignore_remote", "boolean", "skip the checks of the remote; this can cause split brain and lose commits"}},
		answers: []answer{{202, "started"}, {409, "the remote is a primary or can't be checked, or it or a member has more WAL"},
			{412, "this is not the standby leader, or maintenance mode is on"}}},
	{route: "POST dcs-target", does: "The target of a DCS migration, according to this member's file. `regent dcs move` uses it.",
		body:    []field{{"key", "string", "a random key for the digest in the answer"}},
		answers: []answer{{200, "the target"}, {400, "no key"}}},
}

var yesOrNo = []answer{{200, "yes"}, {503, "no"}}

var ofLeader = []answer{{200, "done"}, {202, "scheduled"}, {400, "the request is invalid; the text says why"},
	{412, "no member can take over; the text and the header `Regent-Reason` say why"},
	{503, "it failed, or its outcome is unknown; see the header `Regent-Reason`"}}

// checks are the health checks: their answer is in the status; with GET the body is that of /patroni.
var checks = []field{
	{"/, /primary, /master, /read-write", "", "the leader, running as a primary"},
	{"/leader", "", "the holder of the leader lock"},
	{"/standby-leader", "", "the leader of a standby cluster"},
	{"/replica", "", "a running replica without the tag `noloadbalance`, whose replay doesn't wait for a restart"},
	{"/read-only", "", "a replica as above, or the primary"},
	{"/health", "", "running PostgreSQL"},
	{"/sync, /synchronous", "", "a synchronous standby"},
	{"/async, /asynchronous", "", "a replica that isn't synchronous"},
	{"/read-only-sync", "", "a synchronous standby, or the primary"},
	{"/quorum, /read-only-quorum", "", "the same, in quorum mode"},
}

var checkQuery = []field{
	{"lag", "string", "for replicas: the maximum lag, in bytes or with a unit, such as `10MB`"},
	{"replication_state", "string", "for replicas: `streaming` or `in archive recovery`"},
	{"tag_NAME", "string", "a tag of the member must have this value"},
}

// memberFields are the fields of GET /patroni. A name that ends in .* stands for all fields under it.
var memberFields = []field{
	{"state", "string", "PostgreSQL's state: `running`, `starting`, `stopped`, …"},
	{"role", "string", "`primary`, `replica`, `standby_leader`; `master` with `regent.compat: 3.0.4`"},
	{"server_version", "integer", "150018 is 15.18"},
	{"postmaster_start_time", "string", "when PostgreSQL was started"},
	{"xlog.location", "integer", "a primary's WAL position"},
	{"xlog.received_location", "integer", "the WAL position that a replica has received"},
	{"xlog.replayed_location", "integer", "the WAL position that it has replayed"},
	{"xlog.replayed_timestamp", "string", "the time of the last replayed commit"},
	{"xlog.paused", "boolean", "replay is paused"},
	{"timeline", "integer", "PostgreSQL's timeline"},
	{"replication_state", "string", "a replica's state: `streaming` or `in archive recovery`"},
	{"replication[].*", "array", "the standbys of this member, as in `pg_stat_replication`"},
	{"dcs_last_seen", "integer", "when the DCS last answered, in seconds since 1970"},
	{"database_system_identifier", "string", "the data directory's system identifier"},
	{"tags.*", "object", "the member's tags"},
	{"site", "string", "the member's [site](../sites.md), if it has one"},
	{"pending_restart", "boolean", "parameters wait for a restart"},
	{"pending_restart_reason.*", "object", "those parameters, with their old and new values"},
	{"sync_standby", "boolean", "a synchronous standby"},
	{"quorum_standby", "boolean", "the same, in quorum mode"},
	{"scheduled_restart.*", "object", "the time and conditions of a scheduled restart"},
	{"pause", "boolean", "maintenance mode is on"},
	{"cluster_unlocked", "boolean", "there is no leader"},
	{"failsafe_mode_is_active", "boolean", "the DCS is down, and failsafe mode keeps the primary running"},
	{"watchdog_failed", "boolean", "the watchdog is required and doesn't work"},
	{"patroni.version", "string", "the version of Patroni that Regent emulates"},
	{"patroni.scope", "string", "the cluster"},
	{"patroni.name", "string", "the member"},
	{"regent.version", "string", "the agent's version"},
	{"regent.phase", "string", "the phase of the agent's state machine"},
	{"regent.status", "string", "what the agent is doing, as a sentence"},
	{"regent.rule", "string", "the rule behind the last decision"},
	{"regent.reason", "string", "the reason for that decision"},
	{"regent.belief_left_ms", "integer", "the time until the leader's local lease deadline"},
	{"regent.stop_budget_ms", "integer", "how long before that deadline PostgreSQL is stopped"},
	{"regent.dcs_path", "string", "where its cluster has its keys in the DCS, which tells a copy from the original; not on Kubernetes"},
	{"regent.lease_digest", "string", "identifies the lease that the agent renews; a leader hands over its lock only to that lease"},
	{"regent.progress.*", "object", "a long operation's `what`, `done_bytes` and `bytes_per_second`; if the size is known, also " +
		"`total_bytes`, `percent`, `seconds_left`; `syncing` when all is copied and is being written to disk"},
	{"regent.reinit_due", "boolean", "a reinitialization is accepted, also if `state` is still `running`; it gives a new `data_id`"},
	{"regent.reinit_refused", "string", "why the last reinitialization was given up after it was accepted; the data is unchanged"},
	{"regent.restart_due", "boolean", "this standby is about to be restarted for its copies of logical slots"},
	{"regent.retrying", "boolean", "a start, rewind or copy of the data has failed, and the agent tries again"},
	{"regent.fencing", "string",
		"`armed`: the keeper stops the primary in time; `adopted`: likewise, for a server that it didn't start; " +
			"`ready`: there is no primary to fence; `stopping`: the keeper is stopping it; `lost`: there is no keeper; " +
			"`paused`: maintenance mode; `off`"},
	{"regent.poolers.*", "object", "each connected PgBouncer and router: `ok`, or its problem"},
	{"regent.login_fails", "string", "why the agent can open no new session on its own server"},
	{"regent.watchdog", "string", "why the required watchdog doesn't work"},
	{"regent.journal_degraded", "string", "why the journal can't be written"},
	{"regent.store_unreachable_since", "integer", "when the DCS became unreachable, in seconds since 1970"},
	{"regent.down_at", "integer", "where the WAL of a stopped PostgreSQL ends"},
	{"regent.down_timeline", "integer", "the timeline of that position"},
}

var clusterFields = []field{
	{"scope", "string", "the cluster's name"},
	{"members[].name", "string", "the member"},
	{"members[].role", "string", "`leader`, `replica`, `sync_standby`, `standby_leader`"},
	{"members[].state", "string", "`running`, `streaming`, `stopped`, …"},
	{"members[].api_url", "string", "its REST API"},
	{"members[].host", "string", "its PostgreSQL's host"},
	{"members[].port", "integer", "its PostgreSQL's port"},
	{"members[].site", "string", "its [site](../sites.md), if it has one"},
	{"members[].timeline", "integer", "its timeline"},
	{"members[].receive_lsn", "string", "the WAL position that it has received"},
	{"members[].receive_lag", "integer", "how many bytes that is behind the leader, or `unknown`"},
	{"members[].replay_lsn", "string", "the WAL position that it has replayed"},
	{"members[].replay_lag", "integer", "how many bytes that is behind the leader, or `unknown`"},
	{"members[].lsn", "string", "the later of the two positions"},
	{"members[].lag", "integer", "bytes behind the leader, or `unknown`"},
	{"members[].pending_restart", "boolean", "parameters wait for a restart"},
	{"members[].pending_restart_reason.*", "object", "those parameters, with their old and new values"},
	{"members[].tags.*", "object", "its tags"},
	{"members[].scheduled_restart.*", "object", "the time and conditions of a scheduled restart"},
	{"pause", "boolean", "maintenance mode is on"},
	{"scheduled_switchover.*", "object", "`at`, `from` and `to`. For a site, `to` is `site NAME`, and `site` has the name."},
	{"orphan_primaries", "array", "the members that run as a primary without the leader lock"},
}
