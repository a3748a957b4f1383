package fsm

// Edge is one line of the transition table: in any of From, Trigger leads to To.
type Edge struct {
	Trigger Trigger
	From    []Phase
	To      Phase
	// Why is one sentence for the documentation and for `regent why`.
	Why string
}

// Table returns the transition table. If a rule chooses a trigger that has no edge, the step is refused, journaled and
// counted as a defect. It never panics.
func Table() []Edge {
	return []Edge{
		// Starting up.
		{WorldObserved, []Phase{Init}, Joining,
			"The DCS and the local PostgreSQL have both been observed since the agent started."},
		{InitializeClaimed, []Phase{Joining, Rejoining}, Bootstrapping,
			"No cluster exists yet, and this member won the right to create it."},
		{CloneNeeded, []Phase{Joining, Rejoining}, Cloning,
			"There is a primary to copy from, and no local data worth keeping."},
		{ReplicaFound, []Phase{Joining}, Following,
			"PostgreSQL already runs as a standby; it is adopted without a restart."},
		{PrimaryAdopted, []Phase{Joining, Starting, Following, Rejoining, Relaying}, Leading,
			"PostgreSQL already runs as the primary, and a renewal has confirmed that this member holds the leader lock."},
		{PrimaryUnclaimed, []Phase{Init, Joining}, Demoting,
			"PostgreSQL runs as a primary, but the leader lock is not known to be this member's: it must not stay writable."},
		{PrimaryTolerated, []Phase{Joining, Starting, Following, Rejoining, Racing, Relaying}, Leading,
			"Maintenance mode is on, and PostgreSQL is a primary: it stays one, with or without the leader lock."},
		{RejoinNeeded, []Phase{Joining}, Rejoining,
			"Another member leads. The timeline histories are compared before PostgreSQL starts."},
		{ReviveNeeded, []Phase{Joining}, Reviving,
			"The leader lock is still this member's, and its PostgreSQL, a primary, is down."},
		{StandbyStartNeeded, []Phase{Joining, Rejoining}, Starting,
			"No other member leads, or the leader's PostgreSQL does not answer. PostgreSQL is started as a standby without an upstream."},

		// A new cluster, a new copy.
		{Bootstrapped, []Phase{Bootstrapping}, Leading,
			"The new cluster is initialised, writable under the lease, and recorded in the DCS."},
		{BootstrapFailed, []Phase{Bootstrapping}, Stopping,
			"Creating the cluster failed; the claim is withdrawn and the agent ends with the reason."},
		{ClusterFound, []Phase{Bootstrapping}, Joining,
			"The DCS had only lost the cluster, and a member with data has registered or written it back."},
		{Cloned, []Phase{Cloning}, Starting,
			"The copy is complete."},
		{CloneFailed, []Phase{Cloning}, Joining,
			"The copy failed. The member decides again after a pause."},

		// Being a replica.
		{ReplicaStarted, []Phase{Starting, Rejoining}, Following,
			"PostgreSQL accepts connections as a standby."},
		{StartFailed, []Phase{Starting, Restarting}, Rejoining,
			"PostgreSQL did not come up. The member tries to rejoin the primary's timeline history."},
		{LeaderChanged, []Phase{Following}, Following,
			"Another member leads, or the upstream differs: the standby is re-pointed by a reload."},
		{HistoryUnsure, []Phase{Following}, Rejoining,
			"Another member leads, and only a comparison can show whether the local history is a part of that member's."},
		{NotStreaming, []Phase{Following}, Rejoining,
			"The standby has not been streaming for too long; its history may have diverged."},
		{PostgresLost, []Phase{Following, Racing}, Rejoining,
			"The standby's PostgreSQL is down."},
		{RoguePrimary, []Phase{Starting, Following, Racing, Rejoining, Relaying}, Demoting,
			"PostgreSQL accepts writes, and this agent never promoted it: it is fenced at once."},

		// Taking over.
		{LeaderGone, []Phase{Following}, Racing,
			"The leader lock is free, and this member may lead."},
		{LeaderDead, []Phase{Following}, Racing,
			"No member can reach the leader, and its commits wait for this member. There is no need to wait for its lease."},
		{RaceLost, []Phase{Racing}, Following,
			"Another member took the leader lock, or the leader is alive after all."},
		{RaceAbandoned, []Phase{Racing}, Following,
			"This member may not lead now (DCS unreachable, paused, or no longer eligible)."},
		{RaceWon, []Phase{Racing}, Promoting,
			"This member took the leader lock, in one transaction that is guarded by the keys that made it eligible."},
		{HandedOver, []Phase{Following}, Promoting,
			"The former leader handed the leader lock to this member, or this member still holds it."},
		{Promoted, []Phase{Promoting}, Leading,
			"PostgreSQL has left recovery."},
		{PromoteFailed, []Phase{Promoting}, Demoting,
			"The promotion did not succeed in time; the server is stopped and the lease released, so that another may lead."},

		// Leading, and what can go wrong.
		{LeadershipLost, []Phase{Bootstrapping, Promoting, Leading, Reviving, Restarting}, Demoting,
			"The DCS refused the lease, or another member holds the leader lock. PostgreSQL is stopped at once."},
		{BeliefEnding, []Phase{Bootstrapping, Promoting, Leading, Reviving, Restarting}, Demoting,
			"No renewal was confirmed in time. PostgreSQL is stopped, so that nothing commits after the local lease deadline."},
		{PostgresCrashed, []Phase{Leading}, Reviving,
			"The primary's PostgreSQL is down; it is restarted in place while the lease is kept."},
		{CrashFailover, []Phase{Leading, Reviving}, Demoting,
			"primary_start_timeout is 0 and a replica can take over: fail over instead of restarting."},
		{StartTimedOut, []Phase{Joining, Leading, Reviving, Restarting}, Demoting,
			"The primary did not come up, or did not answer, within primary_start_timeout, and a replica can take over."},
		{PrimaryStalled, []Phase{Promoting, Leading, Reviving, Restarting}, Demoting,
			"A volume of the primary hangs, it takes no new session, or archive_command holds up its restart, and a replica can take over."},
		{StartFailed, []Phase{Reviving}, Demoting,
			"The primary has exited at each start (for example on a full disk). A replica can take over, or the data has to be promoted."},
		{PrimaryCutOff, []Phase{Leading}, Demoting,
			"The primary has reached neither the DCS nor its synchronous standbys for as long as they wait before they take over."},
		{DataLost, []Phase{Following, Leading, Reviving}, Demoting,
			"The leader's data directory is empty, or is not the one that the sync key records. Another member must lead."},
		{LetGo, []Phase{Leading, Reviving}, Joining,
			"Maintenance mode is on, and PostgreSQL is not running as a primary. The leader lock is released, and nothing is started."},
		{LeaseToFind, []Phase{Leading}, Joining,
			"Maintenance mode has ended, and this primary's lease is not confirmed. It keeps running if it gets the leader lock, " +
				"and is stopped otherwise."},
		{Revived, []Phase{Reviving}, Leading,
			"The primary is up again, on the same timeline, under the same lease."},
		{NotPrimary, []Phase{Leading}, Promoting,
			"The lease is held, but PostgreSQL is in recovery."},
		{SwitchoverAccepted, []Phase{Leading, Reviving, Relaying}, Demoting,
			"An operator asked for another leader, and one is able to take over."},
		{RestartAccepted, []Phase{Leading, Following, Relaying}, Restarting,
			"An operator asked for a restart of PostgreSQL."},
		{ParametersOutgrown, []Phase{Following, Racing, Promoting, Relaying}, Restarting,
			"The standby needs a restart: the primary's parameters were raised beyond its own, it has fetched copies of logical slots, " +
				"or its restore_command hangs."},
		{Restarted, []Phase{Restarting}, Leading,
			"The restarted primary is up, under the lease it never gave up."},
		{ReinitAccepted, []Phase{Joining, Starting, Following}, Rejoining,
			"An operator asked for a reinitialization. PostgreSQL is stopped, and a new copy replaces its data."},
		{ReplicaFound, []Phase{Restarting}, Following,
			"The restarted standby is up."},
		{Demoted, []Phase{Demoting}, Rejoining,
			"PostgreSQL is proven down, and the lease is handed over, released or lost."},

		// A standby cluster.
		{ClusterDemoted, []Phase{Bootstrapping, Promoting, Leading, Reviving, Restarting}, Demoting,
			"The cluster is to follow a primary elsewhere: PostgreSQL is stopped cleanly, and the leader lock is kept."},
		{StandbyLeaderChosen, []Phase{Joining, Following, Rejoining, Racing}, Relaying,
			"The leader lock of a standby cluster is this member's: it follows the remote, and nothing is promoted."},
		{RelayEnded, []Phase{Relaying}, Rejoining,
			"The leader lock is lost, or the cluster was promoted. PostgreSQL keeps running while this member finds its new role."},
		{RelayFailed, []Phase{Relaying}, Demoting,
			"The standby leader's PostgreSQL doesn't run, and isn't about to: another member may lead."},

		// The end.
		{ForeignCluster, []Phase{
			Joining, Bootstrapping, Starting, Following, Rejoining, Racing, Leading, Reviving, Restarting, Relaying,
		}, Stopping,
			"The data directory belongs to another cluster than the DCS's."},
		{ShutdownAsked, []Phase{
			Init, Joining, Bootstrapping, Cloning, Starting, Following, Rejoining, Racing,
			Promoting, Leading, Reviving, Demoting, Restarting, Relaying,
		}, Stopping, "The agent was asked to shut down. It first stops PostgreSQL and hands the leader lock over."},
		{ShutDown, []Phase{Stopping}, Stopped,
			"PostgreSQL is down, and the DCS no longer names this member as the leader."},
	}
}
