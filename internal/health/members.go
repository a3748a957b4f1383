package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/succession"
)

const (
	resumeReplay = "Run `SELECT pg_wal_replay_resume()` on that standby."
	checkLoad    = "Check that host's load, disks and memory, and PostgreSQL's log."
	repairConfig = "Correct that setting with `regent edit-config`, or in the member's own file."
)

// checkMember adds a member's problems that checkWrites and checkStore have not reported.
func (a *assessor) checkMember(r Report) {
	if r.Unreachable != "" {
		a.checkUnreachable(r)
		return
	}
	if r.Trouble.Code == Suspended {
		return
	}
	if r.Unusable != "" {
		a.add(ConfigInvalid, Warning, r.Member, fmt.Sprintf("%s can't apply the configuration, and is not promoted.", r.Member), r.Unusable,
			repairConfig)
	}
	a.checkRemote(r)
	a.checkCapacity(r)
	a.checkReadiness(r) // early, because its findings may be the cause of the rest
	if !a.checkTrouble(r) && r.Member != a.Leader {
		a.checkReplication(r)
	}
	a.checkArchive(r)
	a.checkUnreadSlots(r)
	a.checkRetainingSlots(r)
	if r.Key.Unfenced == events.WaivedFencingOff {
		a.add(FencingOff, Warning, r.Member, fmt.Sprintf("Fencing is off on %s.", r.Member), "if its agent dies, there will be two primaries",
			"Remove regent.fencing from its file and from the dynamic configuration.")
	}
	if r.Key.GivenUp != "" {
		remedy := "Recover what you need (lost-rows.md in the manual), then run `regent list --acknowledge %s`."
		if r.Key.LostNoCommit() {
			remedy = "There is nothing to recover. To dismiss this note, run `regent list --acknowledge %s`."
		}
		a.add(WALLost, Note, r.Member, fmt.Sprintf("%s lost WAL when it rejoined.", r.Member), r.Key.Loss(), fmt.Sprintf(remedy, r.Member))
	}
	if r.Key.PendingRestart {
		a.add(RestartPending, Note, r.Member, fmt.Sprintf("Changed settings of %s wait for a restart.", r.Member), "", a.restartRemedy(r))
	}
}

func (a *assessor) checkUnreachable(r Report) {
	missing := fmt.Sprintf("%s is missing.", r.Member)
	switch {
	case r.Misaddressed != "" && r.Member != a.Leader:
		a.checkAddress(r, MemberUnreachable, Warning)
	case r.TLS != nil && r.Misaddressed == "":
		a.checkTLS(r, Warning)
	case r.Foreign:
		a.add(MemberUnreachable, Warning, r.Member, missing, r.Unreachable, fmt.Sprintf(
			"If that is a mistake, correct the DCS and namespace in the members' files. Otherwise: `regent remove --member %s`.", r.Member))
	case r.Member != a.Leader:
		a.add(MemberUnreachable, Warning, r.Member, missing, r.Unreachable, a.missingRemedy(r))
	}
}

func (a *assessor) missingRemedy(r Report) string {
	first := "Start its agent, or repair the network to it"
	if key, there := a.View.Member(r.Member); there && key.State != "stopped" && a.StoreError == "" {
		first = "Its key is still in the DCS, so check the network to its REST API. If its agent is down, start it"
	}
	return fmt.Sprintf("%s: it rejoins by itself.%s If it is gone for good: `regent remove --member %s`.", first, a.addressHint(r.Member),
		r.Member)
}

func (a *assessor) restartRemedy(r Report) string {
	if f, found := r.finding(WouldNotStart); found {
		return "Don't restart it yet: PostgreSQL would not start. " + f.Remedy + "."
	}
	return fmt.Sprintf("At a convenient time, run `regent restart %s --pending`.", a.Scope)
}

// checkTrouble adds the problem that the member itself reports, and returns whether that explains its state.
func (a *assessor) checkTrouble(r Report) bool {
	if r.Own.Code != "" {
		r.Trouble = r.Own
		if slices.ContainsFunc(a.Problems, func(p Problem) bool { return strings.Contains(p.Cause, r.Own.Cause) }) {
			r.Trouble.Cause = "" // it may be several lines of a log
		}
	}
	t, severity := r.Trouble, Warning
	switch t.Code {
	case "", StoreUnreachable, NoPrimary, OrphanedPrimary, CommitsBlocked, SlotLostChanges: // reported for the cluster
		return false
	case ReplayDelayed:
		severity = Note
	case ReplayBlocked:
		if unreplayed(r) <= inFlight { // queries on a busy standby do that all the time
			a.add(t.Code, Note, r.Member, r.troubleTitle(), t.Cause, t.Remedy)
			return false
		}
	case NotStreaming:
		if r.Key.Stranded == "" && (a.leader.down() || a.has(NoPrimary, r.Member)) { // an effect of the leader's problem
			return true
		}
		if t.Kind == JustStopped {
			t.Cause = ""
		}
		if r.Key.Stranded == "" && a.leader.settled() {
			t.Remedy = r.streamRemedy() // the member alone can't tell that the leader lives
		}
	}
	if !a.has(t.Code, r.Member) {
		a.add(t.Code, severity, r.Member, r.troubleTitle(), t.Cause, t.Remedy)
	}
	return true
}

func (r Report) streamRemedy() string {
	if f, found := r.finding(LoginRefused); found {
		return f.Remedy + "."
	}
	return "Its PostgreSQL's log says why: a refused login, WAL that is gone, or the network to the leader."
}

var troubleTitles = map[Code]string{
	DataUnusable: "The data of %s can't follow the leader.", PostgresStalled: "PostgreSQL on %s can't work.",
	OutOfConnections:  "%s has no connection left.",
	AgentLoginRefused: "The agent of %s can't log in to PostgreSQL.", OperationFailing: "An operation keeps failing on %s.",
	AgentBlocked: "PostgreSQL on %s holds up its agent.", NotStreaming: "%s doesn't stream.",
	ReplayPaused: "Replay is paused on %s.", ReplayBlocked: "Replay waits for a query on %s.",
	DataHidden:     "PostgreSQL on %s doesn't run on the data in its data_dir.",
	ReplayDelayed:  "Replay waits for its delay on %s.",
	PromotionSlow:  "The promotion of %s has not finished.",
	WatchdogBroken: "The watchdog of %s doesn't work.", JournalFailing: "%s can't write its journal.",
}

func (r Report) troubleTitle() string {
	if format, known := troubleTitles[r.Trouble.Code]; known {
		return fmt.Sprintf(format, r.Member)
	}
	return r.activity()
}

func (a *assessor) checkReplication(r Report) {
	name, behind := r.Member, a.behind(r)
	switch {
	case !a.leader.settled(): // the leader's problem is already reported
	case !r.Answers && r.Key.State == "running" && r.inRole():
		a.add(PostgresStalled, Warning, name, fmt.Sprintf("PostgreSQL on %s doesn't answer in time.", name), "", checkLoad)
	case !r.Answers && a.Rules.Paused:
		a.add(MemberNotReady, Warning, name, fmt.Sprintf("PostgreSQL on %s doesn't run.", name), "maintenance mode is on",
			"Start it, or run `regent resume`.")
	case !r.Answers && r.Phase == fsm.Following: // the agent has yet to decide
		a.add(MemberNotReady, Warning, name, fmt.Sprintf("PostgreSQL on %s is down.", name), "", waitRemedy(r))
	case !r.settled():
		a.add(MemberNotReady, Warning, name, r.activity(), r.Reason, waitRemedy(r))
	case r.Primary:
	case r.ReplayPaused:
		a.add(ReplayPaused, Warning, name, fmt.Sprintf("Replay is paused on %s.", name),
			fmt.Sprintf("it has yet to replay %s of WAL", events.Size(behind+unreplayed(r))), resumeReplay)
	case !r.Streaming && !r.Key.Tags.NoStream && r.Trouble.Code == StoreUnreachable:
		a.add(NotStreaming, Warning, name, fmt.Sprintf("%s doesn't stream.", name), "it can't reach the store to learn who leads",
			"Check that host's network.")
	case !r.Streaming && !r.Partial && !r.Key.Tags.NoStream && !r.Key.AwaitsDelay: // older Patronis omit it
		a.add(NotStreaming, Warning, name, fmt.Sprintf("%s doesn't stream.", name), r.Reason, r.streamRemedy())
	case r.Key.ApplyDelay > 0 || r.Key.Tags.NoStream:
	case r.ReplayStands:
		a.add(Lagging, Warning, name, fmt.Sprintf("Replay doesn't advance on %s.", name),
			fmt.Sprintf("%s of WAL wait for it", events.Size(unreplayed(r))),
			"Look at its startup process in pg_stat_activity, and at its disk.")
	case a.lags(r) || unreplayed(r) > muchToReplay:
		a.add(Lagging, Warning, name, fmt.Sprintf("%s is behind.", name),
			fmt.Sprintf("it has yet to receive %s of WAL, and to replay %s more", events.Size(behind), events.Size(unreplayed(r))),
			"Look at its disk, its network and its long queries.")
	}
	if lost := succession.LostSlots(a.leader.Key.Slots, r.Key); lost != "" && !r.Key.Tags.NoFailover && r.settled() {
		a.add(SlotWouldBeLost, Warning, name, fmt.Sprintf("A failover to %s would lose slots.", name), lost,
			"`regent slots` says what each copy waits for.")
	}
}

const (
	// inFlight is the WAL that a busy primary may write between two members' reports. Less than that proves no lag.
	inFlight = 16 << 20
	// muchToReplay is a backlog of replay that delays a promotion noticeably.
	muchToReplay = 1 << 30
)

// behind is how much of the leader's WAL a standby has not received.
func (a *assessor) behind(r Report) int64 {
	return max(int64(max(a.leader.Position, a.View.Status.Optime))-int64(r.Position), 0)
}

// lags reports whether the standby lacks more than maximum_lag_on_failover. No tolerance applies against the position
// in the store, which is older than the standby's report, and is the one that a failover uses.
func (a *assessor) lags(r Report) bool {
	return int64(a.View.Status.Optime)-int64(r.Position) > a.Rules.MaximumLag || a.behind(r) > max(a.Rules.MaximumLag, inFlight)
}

func unreplayed(r Report) int64 { return max(int64(r.Position)-int64(r.Replayed), 0) }

func (a *assessor) checkReadiness(r Report) {
	switch {
	case r.Partial:
		a.add(NotChecked, Note, r.Member, fmt.Sprintf("%s doesn't check whether it could lead.", r.Member), "it runs Patroni or an older Regent",
			"Move it to this release of Regent.")
	case r.Readiness == nil:
	case r.Readiness.Checked.IsZero():
		a.add(NotChecked, Note, r.Member, fmt.Sprintf("%s has not yet checked whether it could lead.", r.Member), "",
			"Wait: it checks soon after its PostgreSQL runs.")
	default:
		for _, f := range r.Readiness.Findings {
			a.add(f.Code, Warning, r.Member, f.Cause+".", "", f.Remedy+".")
		}
	}
}

// checkConsumers reports the losses that no operator has acknowledged.
func (a *assessor) checkConsumers() {
	for _, loss := range a.View.Status.SlotLosses {
		severity := Critical
		if loss.Unsure { // often the consumer had not read that far, but only its own data can show that
			severity = Warning
		}
		a.add(SlotLostChanges, severity, "", "The "+loss.Finding()+".", loss.Why,
			loss.Remedy()+", then `regent slots --acknowledge "+loss.Name+"`.")
	}
	if r, found := a.troubled(SlotLostChanges); found &&
		!slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Code == SlotLostChanges }) {
		a.add(SlotLostChanges, Warning, "", fmt.Sprintf("%s has an alarm for a slot that is not in the store yet.", r.Member), r.Trouble.Cause,
			r.Trouble.Remedy)
	}
}
