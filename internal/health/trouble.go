package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/succession"
)

// Trouble is a problem that one member knows about, and that may not resolve itself.
type Trouble struct {
	Code Code `json:"code"`
	// Cause is empty where the reason of the member's last decision says it.
	Cause  string `json:"cause,omitempty"`
	Remedy string `json:"remedy"`
	// Kind is set for the cases of a code that an assessment treats differently.
	Kind TroubleKind `json:"kind,omitempty"`
}

// TroubleKind names a case of a trouble's code.
type TroubleKind string

// The kinds.
const (
	// AwaitsFounders is a StoreUnreachable of an embedded store that has not been created yet.
	AwaitsFounders TroubleKind = "awaits-founders"
	// JustStopped is a NotStreaming whose cause is outdated, because the standby still streamed at its last decision.
	JustStopped TroubleKind = "just-stopped"
	// LacksData is a NoPrimary of a member that has yet to copy the data. What it is doing meanwhile is no part of the cause.
	LacksData TroubleKind = "lacks-data"
)

func trouble(code Code, cause, remedy string) Trouble {
	return Trouble{Code: code, Cause: cause, Remedy: remedy}
}

// TroubleOf returns the worst problem in a member's state, or the zero value if there is none.
func TroubleOf(s *fsm.State) Trouble {
	return cmp.Or(clusterTrouble(s), memberTrouble(s), consumerTrouble(s))
}

// hiddenTrouble returns what keeps the member's PostgreSQL from answering, if TroubleOf reports the cluster's problem instead.
// That is often the cause of the other.
func hiddenTrouble(s *fsm.State) Trouble {
	t := memberTrouble(s)
	if t.Code == "" || s.Postgres.State.Ready || clusterTrouble(s).Code == "" {
		return Trouble{}
	}
	t.Cause = cmp.Or(t.Cause, s.Last.Reason.Text)
	return t
}

// consumerTrouble is a loss that no operator has acknowledged.
func consumerTrouble(s *fsm.State) Trouble {
	losses := s.SlotLosses()
	if len(losses) == 0 {
		return Trouble{}
	}
	return trouble(SlotLostChanges, "the "+losses[0].Finding(),
		losses[0].Remedy()+", then `regent slots --acknowledge "+losses[0].Name+"`.")
}

// clusterTrouble is what keeps the cluster from having a primary, and its remedy.
func clusterTrouble(s *fsm.State) Trouble {
	switch {
	case s.Phase == fsm.Stopping && s.Boots.Why != "":
		return trouble(NoPrimary, "the bootstrap has failed: "+s.Boots.Why, "Fix that. The agent exits, and its next start tries again.")
	case s.Phase == fsm.Stopped:
		return trouble(MemberNotReady, "", "Start the agent.")
	case s.Store.DownSince != 0 && awaitsFounders(s.Store.Why):
		return Trouble{Code: StoreUnreachable, Kind: AwaitsFounders, Cause: s.Store.Why, Remedy: startFounders}
	case s.Store.DownSince != 0:
		return trouble(StoreUnreachable, "the store doesn't answer: "+plainStoreError(s.Store.Why),
			"Bring back a majority of the store's servers, or the network to them. Without it a primary stops when its lease ends, "+
				"unless failsafe mode holds it.")
	}
	return holdupTrouble(s)
}

// storeLayers matches what precedes the cause in a store's error: the request, and its class.
var storeLayers = regexp.MustCompile(`^(\w+: )?(outcome unknown|store unavailable): (call )?`)

var storeJargon = strings.NewReplacer("context deadline exceeded", "no answer came in time",
	"leadership lost while committing log", "it has lost its majority")

func plainStoreError(why string) string {
	return storeJargon.Replace(storeLayers.ReplaceAllString(why, ""))
}

// holdupTrouble is what keeps this member from the free leader lock, unless that is a moment of an ordinary failover.
func holdupTrouble(s *fsm.State) Trouble {
	h, freeFor := s.Holdup()
	free := s.Store.Known && !s.Store.View.Leader.Locked() && !s.Settings.Pause
	exists := s.Store.View.Initialize.SystemID != "" || s.Postgres.State.Data.Content == events.DataCluster && s.Phase != fsm.Bootstrapping
	lasts := s.Race.Waits || s.Last.PostponesPromotion() || exists && freeFor > s.Settings.LoopWait
	switch {
	case s.Race.Orphan != "":
		return trouble(OrphanedPrimary, "", cmp.Or(h.Advice, waitForElection))
	case !free || !lasts:
		return Trouble{}
	case h.Ends == succession.ByPostgres && (s.Postgres.State.Data.Content == events.DataEmpty || s.Phase == fsm.Cloning):
		return Trouble{Code: NoPrimary, Kind: LacksData, Cause: string(s.Self) + " has no complete copy of the data", Remedy: startOneWithData(s)}
	case h.Ends == succession.ByPostgres:
		own := memberTrouble(s)
		return trouble(NoPrimary, own.Cause, cmp.Or(own.Remedy, h.Advice))
	}
	return trouble(NoPrimary, cmp.Or(h.Why, s.Race.Verdict), cmp.Or(h.Advice, waitForElection))
}

func startOneWithData(s *fsm.State) string {
	const restore = "If none has it any more, restore a backup."
	if last := s.Memory.Leader; last != "" && last != s.Self {
		return fmt.Sprintf("Start %s, or another member that has the data. %s", last, restore)
	}
	return "A member that has the data must lead first. " + restore
}

const fixAndWait = "Fix what the reason names; PostgreSQL's log says more. It is tried again by itself."

// minimalWAL matches what PostgreSQL says of data that it can't run as a standby, which is how every member starts. pg_resetwal
// leaves such data.
var minimalWAL = regexp.MustCompile(`wal_level=minimal|wal_level to higher|Either set wal_level`)

func failureRemedy(why string, leaderless bool, reinit string) string {
	const reset = "After pg_resetwal or wal_level=minimal, PostgreSQL can't start as a standby. "
	switch {
	case !minimalWAL.MatchString(why):
		return fixAndWait
	case leaderless:
		return reset + "If this data is to lead, stop its agent, delete DATA_DIR/standby.signal, run " +
			"`postgres --single -D DATA_DIR postgres </dev/null` as its owner, and start the agent again. Then reinitialize the other members."
	}
	return reset + "Have it reinitialized: " + reinit + "."
}

// agentBlocked speaks of a lock only if the agent has found one, or gets no answer. Otherwise PostgreSQL has named an error.
func agentBlocked(why string) Trouble {
	remedy := "Fix the error that the cause names; PostgreSQL's log says more."
	if strings.Contains(why, " a lock on ") || strings.Contains(why, "no answer") {
		remedy = "If it is a lock, wait for it, or end that process with pg_terminate_backend()."
	}
	return trouble(AgentBlocked, why, remedy+" This causes no failover.")
}

// memberTrouble returns this member's own problem, and its remedy.
func memberTrouble(s *fsm.State) Trouble {
	pg, leaderless := s.Postgres.State, s.Store.Known && !s.Store.View.Leader.Locked()
	reinit := fmt.Sprintf("`regent reinit %s %s`", s.Scope, s.Self)
	_, rule, _ := strings.Cut(s.Last.Reason.Rule, "/")
	switch {
	case pg.Hidden != "" && s.Phase == fsm.Leading:
		return trouble(DataHidden, pg.Hidden, "Undo the mount or move, and run CHECKPOINT. Don't restart it before that.")
	case pg.Hidden != "":
		return trouble(DataHidden, pg.Hidden, "Restart its agent, which then starts PostgreSQL on the visible data. Or undo the mount or move.")
	case (rule == "stuck" || rule == "data-broken") && leaderless:
		return trouble(DataUnusable, "", "Repair its data, or restore a backup. Once another member leads, "+reinit+" replaces it.")
	case rule == "stuck" || rule == "data-broken":
		return trouble(DataUnusable, "", "Save what you need of its data, then have it reinitialized: "+reinit+".")
	case s.Stall.Cause == events.StallVolume:
		return trouble(PostgresStalled, s.Stall.Why,
			"Check that volume and the kernel's log. A primary is replaced after regent.stall_timeout if a replica can take over.")
	case s.Stall.Cause == events.StallSessions && s.Phase != fsm.Leading:
		return trouble(PostgresStalled, s.Stall.Why, "If PostgreSQL's log names a missing or damaged file, run "+reinit+". "+
			"Otherwise check its limits on processes, files and memory.")
	case s.Stall.Cause == events.StallSessions:
		return trouble(PostgresStalled, s.Stall.Why, "Check PostgreSQL's log and its limits on processes, files and memory. "+
			"A primary is replaced once it has written no WAL for regent.stall_timeout, if a replica can take over.")
	case pg.Running && pg.Blocked:
		return agentBlocked(pg.Why)
	case s.Stall.Cause == events.StallBlocked:
		return agentBlocked(s.Stall.Why)
	case s.Stall.Cause == events.StallFull, pg.OutOfConnections():
		return trouble(OutOfConnections, "max_connections is used up", fmt.Sprintf("End idle sessions: `regent top -m %s` shows whose "+
			"they are, and how. Or raise max_connections. This causes no failover.", s.Self))
	case pg.Refused || pg.LoginFails != "":
		return trouble(AgentLoginRefused, cmp.Or(pg.LoginFails, pg.Why), fmt.Sprintf("Make postgresql.authentication.superuser fit "+
			"the server's password, pg_hba and certificate, then `regent reload %s %s`.", s.Scope, s.Self))
	case s.Phase == fsm.Promoting && s.ArchiveWait() != "":
		return trouble(PromotionSlow, s.ArchiveWait(), archiveRemedy(s))
	case s.Phase == fsm.Promoting && s.Now.Sub(s.Since) > s.Settings.TTL:
		return trouble(PromotionSlow, fmt.Sprintf("it began %s ago", s.Now.Sub(s.Since).Round(time.Second)),
			"PostgreSQL first replays its WAL, and all that restore_command can fetch. If its position in `regent list` stands still, "+
				"look for a restore_command or pre_promote script that hangs.")
	case s.ArchiveWait() != "" && !leaderless:
		return trouble(NotStreaming, s.ArchiveWait(), archiveRemedy(s))
	case pg.Advancing:
		return Trouble{}
	case (rule == "unresponsive" || pg.Hung) && !justMoved(s):
		return trouble(PostgresStalled, pg.Why, hangRemedy(pg))
	case rule == "pause-after-failure" || rule == "again":
		return trouble(OperationFailing, "", failureRemedy(s.Rejoin.Why, leaderless, reinit))
	case leaderless && s.Phase == fsm.Starting && s.Rejoin.Starts > 1 && !pg.Ready: // the cause outlasts each new attempt
		return trouble(OperationFailing, s.Rejoin.Why, failureRemedy(s.Rejoin.Why, leaderless, reinit))
	case s.Phase == fsm.Reviving && (s.Revive.Why != "" || s.Revive.Tries > 1):
		return trouble(OperationFailing, cmp.Or(s.Revive.Why, "PostgreSQL has crashed, and has failed to start again"), fixAndWait)
	case rule == "judge-later" && !pg.Running:
		return trouble(MemberNotReady, "",
			"It starts PostgreSQL once it can log in to the leader's. Check that server, the network to it, and the login. "+
				"If only pg_rewind's login is refused, "+reinit+" works without it.")
	}
	return replicationTrouble(s, rule, reinit)
}

// moveWithin is how long PostgreSQL may take to stop or to start before that counts as a hang.
const moveWithin = 10 * time.Second

// justMoved reports whether the agent has only just begun to stop or start PostgreSQL, which therefore doesn't answer.
func justMoved(s *fsm.State) bool {
	began := s.Since
	if slices.Contains([]fsm.Phase{fsm.Leading, fsm.Following, fsm.Relaying}, s.Phase) {
		if s.Op == nil || s.Op.Kind != (fsm.RestartStandby{}).Kind() {
			return false
		}
		began = s.Op.Since
	}
	return s.Now.Sub(began) < moveWithin
}

func hangRemedy(pg events.PostgresState) string {
	switch {
	case pg.Stopping:
		return "PostgreSQL has not finished its shutdown. If that waits for archive_command, the agent's log " +
			"has the `kill` command that ends the wait. Otherwise look at the host's disks and memory."
	case pg.PID == 0 || pg.Why == "not listening":
		return "If PostgreSQL has just ended, wait: the agent starts it again. Otherwise look at its log, and at the host's disks and memory."
	}
	return "PostgreSQL hangs: look at the host's disks and memory."
}

// archiveRemedy says what ends a member's wait for restore_command.
func archiveRemedy(s *fsm.State) string {
	const check = "Check the WAL archive, and the network to it. "
	pg, patience := s.Postgres.State, s.ArchiveRule().Patience.Round(100*time.Millisecond)
	if patience > 0 && (pg.ArchiveCall.Guarded || pg.BypassesArchive && s.Phase == fsm.Promoting) {
		remedy := check + fmt.Sprintf("The member goes on without the archive when a call has delivered nothing for %s.", patience)
		if patience > max(time.Minute, s.Settings.TTL) {
			remedy += " `regent edit-config -s primary_start_timeout=60` shortens that. Commits that only the archive has are lost then."
		}
		return remedy
	}
	return check + "If the call hangs although the archive works again, restart this member's agent."
}

// replicationTrouble returns the lesser problems of a member, most of them with its stream.
func replicationTrouble(s *fsm.State, rule, reinit string) Trouble {
	switch pg, me := s.Postgres.State, s.Member(); {
	case me.Relay == events.RelayImpossible:
		return trouble(NotStreaming, me.Stranded, "Check that standby_cluster names the right primary. Then save what you need of this "+
			"cluster's data, and have it replaced: "+reinit+", and after that the other members.")
	case me.Stranded != "" && s.Phase == fsm.Relaying:
		return trouble(NotStreaming, me.Stranded, "Check the cluster that this one follows, and the network to it.")
	case me.Stranded != "":
		return trouble(NotStreaming, me.Stranded, "Bring back what it needs, or have it reinitialized: "+reinit+".")
	case s.Phase == fsm.Leading && pg.SyncNames != "" && len(pg.Standbys) == 0:
		return trouble(CommitsBlocked, "commits wait for a standby, and none is connected",
			"Bring a standby back, or switch synchronous_mode_strict off.")
	case pg.ReplayBlockedBy != "":
		return trouble(ReplayBlocked, "replay waits for the query of "+pg.ReplayBlockedBy,
			"Let the query finish, or end it with pg_terminate_backend. It is terminated if a change of primary needs this member.")
	case pg.ReplayDelayed && !pg.Streaming:
		return trouble(ReplayDelayed, "replay waits for recovery_min_apply_delay",
			"Nothing. PostgreSQL streams again when it has replayed the WAL that it has.")
	case pg.ReplayPaused && !pg.Streaming && pg.Outgrown == "":
		return trouble(ReplayPaused, "replay is paused, and PostgreSQL asks for no stream meanwhile", "Resume it with pg_wal_replay_resume().")
	case rule == "judge-later", s.Phase == fsm.Following && pg.Ready && s.Store.View.Leader.Locked() && me.ReplicationState == "" &&
		!s.Settings.Pause:
		return trouble(NotStreaming, "", "If the leader is dead, wait: another one takes over when its lease ends. "+
			"Else look at the network to it, and at PostgreSQL's log here.")
	case me.Barred != "":
		return trouble(WatchdogBroken, me.Barred, "Fix the watchdog: until then this member can't become the primary.")
	case s.Journal != "":
		return trouble(JournalFailing, "the journal can't be written: "+s.Journal, "Make room on the journal's disk.")
	}
	return Trouble{}
}
