package fsm

import "slices"

// Upkeep is the work that goes on whatever the phase's rules have decided: the lease, the keeper's deadline, the keys and the slots.
// Unlike those rules, the rows don't exclude each other, and none changes the phase. A row sees what the rows above it have
// changed and ordered, so their order matters.

// upkeepRow is one row of the upkeep table.
type upkeepRow struct {
	id   string
	when condition
	// do orders what is due. In most steps that is nothing.
	do func(*effects)
	// does describes do, for the generated document.
	does string
	// orders has each kind of action that do can order. A row that would order one kind for unrelated reasons is split in two.
	orders []because
}

// condition says in which states a row runs. If holds is nil, that is all of them.
type condition struct {
	text  string
	holds func(*State) bool
}

// because is the reason for which a row orders a kind of action.
type because struct {
	action Action
	why    string
}

// runUpkeep runs each row whose condition holds, and gives the actions their reasons.
func (e *effects) runUpkeep(table []upkeepRow) {
	if e.Phase == Stopped {
		return
	}
	for i := range table {
		row, first := &table[i], len(e.out)
		if row.when.holds == nil || row.when.holds(e.State) {
			row.do(e)
		}
		for n := first; n < len(e.out); n++ {
			kind := e.out[n].Action.Kind()
			e.out[n].Upkeep = UpkeepReason{Index: n, Action: kind, Rule: "upkeep/" + row.id, Text: row.why(kind)}
		}
	}
}

func (r *upkeepRow) why(kind string) string {
	for _, o := range r.orders {
		if o.action.Kind() == kind {
			return o.why
		}
	}
	return r.does
}

// upkeepTable returns the rows in the order in which they run.
func upkeepTable() []upkeepRow {
	return slices.Concat(leaseRows(), storeRows(), contactRows(), memberRows(), clusterRows())
}

func anyState() condition { return condition{text: "always"} }

// leaseRows come first, because the other rows write under the term and the lease.
func leaseRows() []upkeepRow {
	tickDue := condition{"once per `loop_wait`", func(s *State) bool { return s.Now >= s.NextTick }}
	hasLease := condition{"with a lease", func(s *State) bool { return s.Lease.ID != "" }}
	return []upkeepRow{
		{"own-copy", anyState(), (*effects).noteOwnCopy, "notes that this agent replaces the data, and not an operator", nil},
		{"memory", anyState(), (*effects).keepMemory, "repairs a DCS that was emptied or restored", []because{
			{WriteBack{}, "the DCS has lost changes that this member remembers"},
			{RefreshView{}, "this member has accepted the lower term of a leader that is alive"},
		}},
		{"term", anyState(), (*effects).keepTerm, "begins a new term when the keys have changed", []because{
			{ClearFailover{}, "the failover request dates from before the DCS was restored"},
			{WriteTerm{}, "the keys have changed since the term began"},
		}},
		{"tick", tickDue, (*effects).tick, "catches what no event has reported", []because{
			{ObservePostgres{}, "loop_wait has passed"},
			{RefreshView{}, "no read of the DCS has been answered yet, or none has confirmed maintenance mode"},
			{RestoreInitialize{}, "the DCS was replaced, and an empty member must not create a second cluster in it"},
		}},
		{"lease", anyState(), (*effects).keepLease, "gets, adopts and renews the lease", []because{
			{GrantLease{}, "this member has no lease"},
			{RenewLease{}, "the lease is due for renewal, or has to be confirmed"},
		}},
		{"new-lease", hasLease, (*effects).changeTTL, "replaces a lease that has another ttl, or was a previous run's", []because{
			{GrantLease{}, "the ttl has changed, or the lease was a previous run's"},
			{HandOver{}, "the leader lock is moved to this member's new lease"},
			{RefreshView{}, "it is unknown whether the leader lock has moved to the new lease"},
			{RetakeLeader{}, "a move of the leader lock to the new lease may still be in transit, and must fail"},
			{ExtendFence{}, "the leader lock is on the new lease, which has a new deadline"},
			{RevokeLease{}, "one of this member's two leases is no longer needed"},
		}},
		{"unreleased-lock", anyState(), (*effects).keepUnreleasedLock, "secures a leader lock that was to be released, and is kept", []because{
			{RetakeLeader{}, "a release or handover of the leader lock may still be in transit, and must fail"},
			{ExtendFence{}, "no release of the leader lock can arrive any more"},
		}},
		{"unleased-lock", anyState(), (*effects).clearUnleased, "deletes a leader lock that was copied or written by hand", []because{
			{ClearLeader{}, "the leader lock names this member, but has no lease and would never expire"},
		}},
		{"found-lock", anyState(), (*effects).checkLock, "checks a leader lock that is found on this member's lease", []because{
			{ProbePeers{}, "the leader lock is on this member's lease, and the other members must show whether it may lead"},
			{ReleaseLeader{}, "the leader lock is on this member's lease, but this member must not lead"},
		}},
		{"keeper", anyState(), (*effects).keepPause, "arms and disarms the keeper", []because{
			{RefreshView{}, "maintenance mode counts only after a read of the DCS has confirmed it"},
			{ExtendFence{}, "the primary needs a deadline, and the keeper has none"},
			{Disarm{}, "PostgreSQL runs without a deadline in maintenance mode, and with fencing off"},
		}},
	}
}

// storeRows deal with a store that is migrated, replaced or unreachable.
func storeRows() []upkeepRow {
	return []upkeepRow{
		{"migration", anyState(), (*effects).keepMigration, "takes this member's next step in a DCS migration", []because{
			{OpenTarget{}, "the new DCS must be reachable, and may show that the migration has ended"},
			{WithdrawMove{}, "a DCS migration can't go on without a leader"},
			{ClaimMove{}, "the leader has not claimed the DCS migration yet"},
			{GrantTarget{}, "the leader needs a lease in the new DCS"},
			{RenewTarget{}, "the lease in the new DCS is due for renewal"},
			{ExtendFence{}, "the lease in the new DCS no longer limits the primary's deadline"},
			{CopyTarget{}, "the new DCS lacks the current keys"},
			{AcquireTarget{}, "the leader needs the leader lock in the new DCS too"},
			{SwitchStore{}, "the new DCS has the keys and the leader lock"},
			{ChangeStore{}, "the cluster has moved to the new DCS"},
			{SettleMove{}, "this member has arrived in the new DCS, which still shows the migration"},
		}},
		{"replaced-store", anyState(), (*effects).keepStore, "starts over with a DCS that was replaced", []because{
			{BeginAnew{}, "for a ttl only a different DCS, or a backup of this one, has answered"},
		}},
		{"failsafe", anyState(), (*effects).keepFailsafe, "keeps the primary running while the DCS is unreachable", []because{
			{AskFailsafe{}, "the DCS doesn't confirm the lease, so the primary needs every member's promise not to lead"},
			{ExtendFence{}, "the DCS doesn't confirm the lease, and the failsafe key names no other member"},
		}},
	}
}

// contactRows answer operators, and keep track of the other members.
func contactRows() []upkeepRow {
	return []upkeepRow{
		{"requests", anyState(), (*effects).refuseRestarts, "answers requests to start or restart PostgreSQL", []because{
			{Respond{}, "the requested start has ended or timed out, or the requested restart is not possible now"},
		}},
		{"sync-leave", anyState(), (*effects).keepSyncLeave, "stops asking to be removed from the synchronous standbys", nil},
		{"takeover", anyState(), (*effects).keepTakeover, "finishes a takeover", []because{
			{RevokeDeposed{}, "the leader that this member has replaced still has its lease"},
		}},
		{"show-alive", anyState(), (*effects).keepAnswering, "prevents a takeover from a leader that is alive", []because{
			{WriteSync{}, "a standby has lost contact, and must see in the DCS that this leader is alive"},
		}},
		{"fresh-position", anyState(), (*effects).keepPositionFresh, "checks a standby that seems to have lost WAL", []because{
			{ObservePostgres{}, "the standby seems to be behind its record, and may have to lead"},
		}},
		{"failing-starts", anyState(), (*effects).noteFailingStarts, "tells a leader race not to wait for a server that doesn't start", nil},
		{"contact", anyState(), (*effects).keepContact, "probes more often while members are unreachable", []because{
			{RefreshView{}, "a member is unreachable, and this member's own link to the DCS may be down too"},
			{ObservePostgres{}, "a member is unreachable, and WAL may still be flowing"},
		}},
	}
}

// memberRows look after this member's server and its key.
func memberRows() []upkeepRow {
	running := condition{"until the agent has stepped down for its shutdown", func(s *State) bool { return !s.steppedDown() }}
	return []upkeepRow{
		{"callbacks", anyState(), (*effects).keepCalls, "runs the callbacks", []because{
			{Call{}, "PostgreSQL has started, stopped or changed its role"},
		}},
		{"prepare-stop", anyState(), (*effects).keepPreparing, "prepares a planned stop of the primary", []because{
			{ObservePostgres{}, "a planned stop is due, and its preparation needs the current positions"},
			{PrepareStop{}, "a checkpoint now shortens the planned stop"},
			{UnblockReplay{}, "this standby is to be the next leader, and a query blocks its replay"},
		}},
		{"announce-stop", anyState(), (*effects).keepAnnouncing, "announces a planned stop to the standbys", nil},
		{"archive-bypass", anyState(), (*effects).keepBypass, "asks the WAL archive ahead of a planned change", []because{
			{BypassArchive{}, "the leader has announced a planned stop"},
		}},
		{"archive-rule", anyState(), (*effects).keepArchiveRule, "limits the calls of `restore_command` while the primary changes", nil},
		{"unheard", anyState(), (*effects).noteUnheardSuccessor, "remembers who may have begun a timeline without publishing it", nil},
		{"member-key", running, (*effects).keepMember, "publishes the member key", []because{
			{PublishMember{}, "the member key is missing or out of date"},
		}},
		{"configuration", running, (*effects).keepConfigured, "writes and reloads PostgreSQL's configuration", []because{
			{Configure{}, "the configuration or the role has changed, or the last attempt has failed"},
		}},
	}
}

// clusterRows do this member's part in its cluster. They don't run while the store has another cluster in its place.
func clusterRows() []upkeepRow {
	member := condition{"until the agent has stepped down, unless the DCS has another cluster", (*State).atWork}
	primary := condition{"on the primary", (*State).worksAsPrimary}
	standbyLeader := condition{"on the standby leader", (*State).worksAsStandbyLeader}
	leader := condition{"on the primary or standby leader", (*State).worksAsLeader}
	working := condition{"on a leader, or a standby that has one", func(s *State) bool { return s.worksAsLeader() || s.worksAsStandby() }}
	var (
		initialize = because{WriteInitialize{}, "the DCS lacks the cluster's system identifier"}
		config     = because{WriteConfig{}, "the DCS lacks the dynamic configuration, or has an older one than this member remembers"}
		status     = because{WriteStatus{}, "the status key is out of date"}
		answered   = because{ClearFailover{}, "the switchover or failover request has been dealt with"}
	)
	return []upkeepRow{
		{"leader-keys", primary, (*effects).keepLeaderKeys, "maintains the leader's keys", []because{
			initialize, config, status,
			{WriteHistory{}, "the history key lacks the current timeline"},
			{Checkpoint{}, "a member may need a checkpoint on the new timeline for pg_rewind"},
			answered,
		}},
		{"standby-leader-keys", standbyLeader, (*effects).keepRelay, "maintains the leader's keys in a standby cluster", []because{
			config, initialize, answered,
			{WriteSync{}, "a standby cluster must have no sync key"},
			status,
		}},
		{"failsafe-key", leader, (*effects).keepFailsafeKey, "maintains the failsafe key", []because{
			{WriteFailsafe{}, "the members have changed, or failsafe mode was turned on or off"},
		}},
		{"abandoned-stream", primary, (*effects).endAbandonedStream, "frees the slot of an unreachable standby", []because{
			{EndStream{}, "the walsender of an unreachable standby still holds its slot"},
		}},
		{"slots", working, (*effects).keepSlots, "creates, advances and drops replication slots", []because{
			{WriteStatus{}, "a slot was lost, and that is recorded before the slot is re-created"},
			{SyncSlots{}, "the replication slots are not as they should be, or are due for a check"},
		}},
		{"failsafe-slots", member, (*effects).followFailsafeSlots, "advances a standby's slots in failsafe mode", []because{
			{SyncSlots{}, "the primary has sent its slots' positions with its failsafe request"},
		}},
		{"leader-absence", member, (*effects).noteAbsence, "notes when the leader's PostgreSQL is not running", nil},
		{"polling", member, (*effects).keepPolling, "probes PostgreSQL more often while a change is expected", []because{
			{ObservePostgres{}, "a change in PostgreSQL is expected soon"},
		}},
	}
}

// steppedDown reports whether the agent is shutting down, and has only its lease left to revoke.
func (s *State) steppedDown() bool { return s.Phase == Stopping && s.Demote.Stage == demoteDone }

// atWork reports whether this member is still at work, and the cluster in the store is its own or is led by it.
func (s *State) atWork() bool {
	return !s.steppedDown() && (s.holdsLock() || !s.storeHasOtherCluster())
}

// worksAsStandbyLeader is false while the store lacks what this member remembers, because keepMemory comes first.
func (s *State) worksAsStandbyLeader() bool {
	relays := s.Phase == Relaying && s.standbyUp()
	return relays && s.mayActAsLeader() && !s.knowsMoreThanStore()
}

func (s *State) worksAsLeader() bool { return s.worksAsPrimary() || s.worksAsStandbyLeader() }

func (s *State) worksAsStandby() bool {
	follows := s.Phase == Following && s.otherLeads() && s.standbyUp()
	return follows && s.atWork()
}
