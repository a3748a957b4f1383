package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
)

// checkWrites answers whether clients can write. Any answer but yes comes with a critical problem, except in a standby cluster
// and during a planned change.
func (a *assessor) checkWrites() {
	primaries := a.members(func(r Report) bool { return r.Primary })
	if len(primaries) > 1 {
		a.add(TwoPrimaries, Critical, "", fmt.Sprintf("More than one member runs as a primary: %s.", join(primaries)), "",
			"Stop PostgreSQL on each of them that is not the leader in `regent list`. What it has written since the split is not on the leader.")
	}
	a.Writable = No
	switch suspended, is := a.troubled(Suspended); {
	case is:
		a.add(Suspended, Critical, "", suspended.Doing, suspended.Trouble.Cause, suspended.Trouble.Remedy)
	case a.Change.Halts():
		a.add(Suspended, Critical, "", fmt.Sprintf("The cluster is stopped for regent %s.", a.Change.Kind), a.Change.Progress(),
			fmt.Sprintf("`regent %s --resume` shows its progress, and `--revert` undoes it.", a.Change.Kind))
	case a.Leader == "":
		a.checkLeaderless(primaries)
	case a.leader.Misaddressed != "":
		a.Writable = Unknown
		a.checkAddress(a.leader, LeaderUnreachable, Critical)
	case a.leader.TLS != nil:
		a.Writable = Unknown
		a.checkTLS(a.leader, Critical)
	case a.leader.Unreachable != "":
		a.checkUnreachableLeader()
	case !a.leader.settled() || !a.leader.Primary && !a.Rules.Standby:
		a.checkUnsettledLeader()
	case !a.Rules.Standby:
		a.checkCommits()
	}
}

const waitForElection = "Wait: the members are choosing a leader. If that lasts, `regent why` says what they wait for."

func (a *assessor) checkLeaderless(primaries []events.NodeName) {
	if len(primaries) > 0 || len(a.members(func(r Report) bool { return r.Unreachable == "" })) == 0 {
		a.Writable = Unknown
	}
	r, known := a.troubled(OrphanedPrimary, NoPrimary)
	if cut, is := a.troubled(StoreUnreachable); is && r.Trouble.Code != OrphanedPrimary && (a.allLackStore() || cut.Trouble.Kind != "") {
		r, known = cut, true
	}
	standing := a.members(func(r Report) bool { return r.Standstill != "" })
	misconfigured := a.members(func(r Report) bool { return r.Unusable != "" })
	switch {
	case r.Trouble.Code == OrphanedPrimary:
		a.Writable = Unknown
		a.add(OrphanedPrimary, Critical, "", "A primary runs without the leader lock, and nobody takes over while it does.", r.Trouble.Cause,
			r.Trouble.Remedy)
	case r.Trouble.Kind == AwaitsFounders || awaitsFounders(a.StoreError):
		a.add(StoreUnreachable, Critical, "", "The embedded store waits for its members.", cmp.Or(r.Trouble.Cause, a.StoreError), startFounders)
	case a.StoreError != "" && len(primaries) == 0:
		a.add(StoreUnreachable, Critical, "", "The store doesn't answer, and no primary is known.", a.StoreError, restoreStore)
	case a.Rules.Paused:
		a.add(NoPrimary, Critical, "", "Nobody leads.", "maintenance mode is on",
			a.pausedRemedy())
	case len(misconfigured) > 0 && len(misconfigured) == len(a.members(func(r Report) bool { return r.Unreachable == "" })):
		a.add(NoPrimary, Critical, "", "Nobody leads.", "no member can apply the configuration: "+a.report(misconfigured[0]).Unusable,
			cmp.Or(a.nearestToLead().leaderlessRemedy(), repairConfig))
	case len(a.members(func(r Report) bool { return r.Misaddressed != "" })) > 0 && !a.allLackStore():
		a.add(NoPrimary, Critical, "", "Nobody leads.", "the members can't ask each other", a.addressRemedy())
	case known:
		if r.Trouble.Code == NoPrimary {
			r.Trouble = a.rootOf(a.nearestToLead())
			r.Trouble.Remedy = besideCopies(r.Trouble.Remedy, a.Reports)
		}
		a.add(NoPrimary, Critical, "", "Nobody leads.", r.Trouble.Cause, r.Trouble.Remedy)
	case len(standing) > 0 && len(standing) == len(a.members(func(r Report) bool { return r.Unreachable == "" })):
		first := a.report(standing[0])
		a.add(NoPrimary, Critical, "", "Nobody leads.", fmt.Sprintf("%s: %s", first.Member, first.Reason), first.Standstill)
	case len(a.members(func(r Report) bool { return r.Phase == fsm.Bootstrapping })) > 0:
		a.add(NoPrimary, Critical, "", "Nobody leads.", "", waitForBootstrap)
	default:
		a.add(NoPrimary, Critical, "", "Nobody leads.", "", waitForElection)
	}
}

func (a *assessor) pausedRemedy() string {
	if len(a.Reports) > 0 && len(a.members(func(r Report) bool { return r.Unreachable != "" })) == 0 {
		return "End maintenance mode: `regent resume`."
	}
	return "Start the primary's agent if it is down, or end maintenance mode: `regent resume`."
}

// rootOf returns a waiting member's trouble. If its advice refers to a member that knows what is wrong with it, the remedy is
// that one's, because it loses nothing.
func (a *assessor) rootOf(waiting Report) Trouble {
	t := waiting.Trouble
	for _, r := range a.Reports {
		if r.Member != waiting.Member && r.Own.Code != "" && strings.Contains(t.Remedy, "`regent why --member "+string(r.Member)+"`") {
			return trouble(t.Code, fmt.Sprintf("%s waits for %s: %s", waiting.Member, r.Member, r.Own.Cause), fmt.Sprintf(
				"On %s: %s If that is not possible, `regent why --member %s` says what else ends the wait.", r.Member, r.Own.Remedy, waiting.Member))
		}
	}
	return t
}

func (r Report) leaderlessRemedy() string {
	if r.Trouble.Code != NoPrimary || !r.Key.Misconfigured { // older agents advise a failover that they refuse
		return ""
	}
	return r.Trouble.Remedy
}

// nearestToLead returns the waiting member whose advice counts. That may be a failover to it, so it is the one that would lose least.
func (a *assessor) nearestToLead() Report {
	standing := func(r Report) int {
		switch {
		case r.Trouble.Code != NoPrimary:
			return 0
		case r.Key.Role == "uninitialized":
			return 1
		case r.Key.Tags.NoFailover && r.Unusable == "" || r.Key.Barred != "":
			return 2
		case r.Phase != fsm.Racing:
			return 3
		}
		return 4
	}
	return slices.MaxFunc(a.Reports, func(x, y Report) int {
		return cmp.Or(cmp.Compare(standing(x), standing(y)), cmp.Compare(x.Key.Timeline, y.Key.Timeline), cmp.Compare(x.Position, y.Position))
	})
}

func (a *assessor) checkUnreachableLeader() {
	a.Writable = Unknown
	cause := a.leader.Unreachable
	if streaming := a.members(func(r Report) bool { return r.Streaming }); len(streaming) > 0 {
		cause += "; replication is still connected on " + join(streaming)
	}
	remedy := fmt.Sprintf(
		"Wait: if it is dead, another member takes over when its lease ends, within %s. If it runs, check its agent and the network to it.",
		max(a.Rules.TTL-a.LeaderMissed, time.Second).Round(time.Second))
	switch {
	case a.Rules.Paused:
		remedy = "Maintenance mode is on, so nobody takes over: bring it back, or run `regent resume`."
	case a.StoreError != "" && a.storeElects():
		remedy = "Wait: the store elects a new leader of its own, and then another member takes over. " +
			"If that lasts, check the network between the members that are left."
	case a.StoreError != "":
		remedy = "Nobody can take over without the store. " + restoreStore
	case a.LeaderMissed > 2*a.Rules.TTL:
		remedy = "Its lease is still renewed, so its agent runs and nobody takes over. Check the network to its REST API."
	case a.successor().winner.Member == "":
		remedy = "Bring it back: no other member is known to be able to take over."
	}
	a.add(LeaderUnreachable, Critical, a.Leader, fmt.Sprintf("The leader %s doesn't answer.", a.Leader), cause, remedy+a.addressHint(a.Leader))
}

// checkUnsettledLeader is for a leader that answers, and has no running primary.
func (a *assessor) checkUnsettledLeader() {
	l := a.leader
	switch t := l.Trouble; {
	case t.Code == AgentLoginRefused || t.Code == OutOfConnections: // existing sessions may still work
		a.Writable = Unknown
		a.add(t.Code, Critical, l.Member, l.troubleTitle(), t.Cause, t.Remedy)
	case t.Code == AgentBlocked:
		a.Writable = Unknown
		a.add(t.Code, Warning, l.Member, l.troubleTitle(), t.Cause, t.Remedy)
	case t.Code == StoreUnreachable:
		a.add(t.Code, Critical, l.Member, fmt.Sprintf("%s can't reach the store, and has stopped being the primary.", l.Member),
			t.Cause, t.Remedy)
	case t.Code == NotStreaming && l.Phase == fsm.Following && l.Key.Stranded == "": // it has just been handed the leader lock
		a.add(NoPrimary, Critical, l.Member, fmt.Sprintf("%s is taking over.", l.Member), l.Reason, waitRemedy(l))
	case t.Code != "" && t.Code != SlotLostChanges:
		a.add(t.Code, Critical, l.Member, l.troubleTitle(), t.Cause, t.Remedy)
	case !l.Answers && l.Key.State == "running" && l.inRole():
		a.Writable = Unknown
		a.add(PostgresStalled, Critical, l.Member, fmt.Sprintf("PostgreSQL on the leader %s doesn't answer in time.", l.Member), "", checkLoad)
	case a.Rules.Paused && !slices.Contains([]fsm.Phase{fsm.Restarting, fsm.Demoting, fsm.Promoting}, l.Phase) && l.Planned.Kind == "":
		a.add(NoPrimary, Critical, l.Member, fmt.Sprintf("The leader %s has no running primary.", l.Member), "maintenance mode is on",
			"Start PostgreSQL there, or end maintenance mode: `regent resume`.")
	case l.Phase == fsm.Leading && !l.Answers: // the agent has yet to decide
		a.add(NoPrimary, Critical, l.Member, fmt.Sprintf("PostgreSQL on the leader %s is down.", l.Member), "", waitRemedy(l))
	default:
		a.add(NoPrimary, Critical, l.Member, l.activity(), l.Reason, waitRemedy(l))
	}
}

// checkCommits is for a leader whose primary answers.
func (a *assessor) checkCommits() {
	l := a.leader
	standby := func(name events.NodeName) Report {
		i := slices.IndexFunc(a.Reports, func(r Report) bool { return quorum.Same(events.NodeName(events.StandbyName(r.Member)), name) })
		if i < 0 || a.Reports[i].Unreachable != "" && !a.Reports[i].down() {
			return Report{Answers: true} // only the primary's report is available
		}
		return a.Reports[i]
	}
	replaying := slices.DeleteFunc(slices.Clone(l.Synchronous), func(n events.NodeName) bool {
		return l.RemoteApply && standby(n).ReplayPaused
	})
	answering := slices.DeleteFunc(slices.Clone(replaying), func(n events.NodeName) bool { return !standby(n).Answers })
	readOnly, isReadOnly := l.finding(ReadOnlyDefault)
	switch t := l.Trouble; {
	case t.Code == PostgresStalled || t.Code == OutOfConnections:
		a.Writable = Unknown
		a.add(t.Code, Critical, l.Member, l.troubleTitle(), t.Cause, t.Remedy)
	case len(l.Synchronous) < l.Needed:
		a.add(CommitsBlocked, Critical, l.Member, "Commits wait for a synchronous standby.",
			fmt.Sprintf("they need %d, and %d of those named in synchronous_standby_names are connected", l.Needed, len(l.Synchronous)),
			a.releaseCommits())
	case len(replaying) < l.Needed:
		a.add(CommitsBlocked, Critical, l.Member, "Commits wait for a standby whose replay is paused.", "synchronous_commit is remote_apply",
			resumeReplay)
	case l.Unconfirmed:
		a.add(CommitsBlocked, Critical, l.Member, "Commits wait for a synchronous standby that is connected, and confirms no WAL.",
			"they wait for "+join(l.Synchronous),
			"Check that standby's WAL receiver, disk and network. "+a.releaseCommits())
	case isReadOnly:
		a.add(ReadOnlyDefault, Critical, l.Member, readOnly.Cause+".", "", readOnly.Remedy+".")
	case len(answering) < l.Needed:
		a.Writable = Unknown
		a.add(CommitsBlocked, Critical, l.Member, "Commits may be waiting for a synchronous standby that doesn't answer.",
			"they wait for "+join(l.Synchronous),
			a.releaseCommits())
	case slices.ContainsFunc(a.Problems, func(p Problem) bool { return p.Member == l.Member && p.Severity == Critical }): // a disk
		a.Writable = Unknown
	default:
		a.Writable = Yes
	}
}

// releaseCommits is the remedy for commits that wait.
func (a *assessor) releaseCommits() string {
	switch {
	case !a.Rules.Synchronous:
		return "Bring a standby back, or change synchronous_standby_names."
	case a.leader.Trouble.Code == StoreUnreachable:
		return "The leader can't choose another standby without the store. " + restoreStore
	case a.Rules.Paused:
		return "Bring the standby back, or end maintenance mode: `regent resume`."
	case a.Rules.Strict && !a.Rules.CrossSite.Allows(a.siteOf(a.Leader), ""):
		return fmt.Sprintf("The leader takes another standby if synchronous_cross_site: %s allows one. If not, bring one back, "+
			"change that setting, or switch synchronous_mode_strict off.", a.Rules.CrossSite)
	case a.Rules.Strict:
		return "The leader takes another standby if there is one. If not, bring one back, or switch synchronous_mode_strict off."
	default:
		return "Wait: the leader takes another standby, or continues without one unless it is shutting down."
	}
}

const restoreStore = "Bring back a majority of the store's servers, or the network to them."

// checkStore reports the members that can't reach the store, in a single problem.
func (a *assessor) checkStore() {
	cut := a.members(func(r Report) bool { return r.Trouble.Code == StoreUnreachable })
	if len(cut) == 0 && a.StoreError == "" && a.StoreWaited > 0 {
		a.add(StoreSlow, Warning, "", fmt.Sprintf("The store has not answered within %s.", a.StoreWaited.Round(100*time.Millisecond)),
			"it is slow, or it is unreachable and no member has noticed that yet", "Try again, or run `regent doctor`, which waits longer.")
	}
	if len(cut) == 0 && a.StoreError == "" || a.has(StoreUnreachable, "") || a.has(StoreUnreachable, a.Leader) {
		return
	}
	r, _ := a.troubled(StoreUnreachable)
	severity, title := Warning, "The store can't be read from here."
	if len(cut) > 0 {
		title = fmt.Sprintf("The store can't be reached from %s.", join(cut))
	}
	if slices.Contains(cut, a.Leader) && !a.leader.Failsafe && !a.Rules.Paused {
		severity = Critical // the primary is about to stop
	}
	remedy := cmp.Or(r.Trouble.Remedy, restoreStore)
	if len(cut) > 0 && !a.allLackStore() && a.StoreError == "" && r.Trouble.Kind == "" {
		remedy = fmt.Sprintf("Check the network between %s and the store's servers. If the other members lose the store too, "+
			"bring back a majority of its servers.", list(cut))
	}
	a.add(StoreUnreachable, severity, "", title, cmp.Or(r.Trouble.Cause, a.StoreError), remedy)
}

// checkStoreServers reports the store's servers that are down or cut off from some members, while it still has a majority.
// Those of the embedded store are mostly members.
func (a *assessor) checkStoreServers() {
	seen := map[string]bool{}
	for _, r := range append([]Report{a.leader}, a.Reports...) {
		for _, s := range r.StoreDown {
			switch {
			case seen[s.Name] || a.report(events.NodeName(s.Name)).down():
			case a.foundDown(s.Name):
				a.addAbout(s.Name, StoreDegraded, Warning, "", fmt.Sprintf("The store's server %s at %s doesn't work.", s.Name, s.Addr), s.Why,
					"Repair or replace it: if the store loses its majority, the primary stops.")
			default:
				from := a.members(func(r Report) bool { return StoreVoter{Name: s.Name}.among(r.StoreDown) })
				a.addAbout(s.Name, StoreDegraded, Warning, "",
					fmt.Sprintf("The store's server %s at %s can't be reached from %s.", s.Name, s.Addr, join(from)),
					s.Why, "Check that it runs, and repair the network between them: another failure could cost the store its majority.")
			}
			seen[s.Name] = true
		}
	}
}
