package health

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// causeOf returns the index of the problem from which p follows, or -1. When in doubt, a problem stands alone: below another
// one it loses its remedy.
func (a *assessor) causeOf(p Problem) int {
	if a.isPlanned(p) {
		if i := slices.IndexFunc(a.Problems, a.isPlanned); a.Problems[i] != p {
			return i
		}
	}
	if p.Severity < Warning {
		return -1
	}
	switch p.Code {
	case StoreUnreachable:
		return a.whyNoStore(p)
	case StoreDegraded:
		return a.whyServerDown(p.Subject)
	case NoPrimary:
		return found(a.fullDisk(p.Member), a.whyNobodyLeads(p))
	case CommitsBlocked:
		return a.whyCommitsWait()
	case NoSuccessor, NotSynchronous, SiteNoStandby, SiteCommitsLocal, SiteNoSuccessor:
		return a.whyNoStandby(p)
	case NotStreaming, MemberNotReady:
		return a.whyNotFollowing(p)
	case OperationFailing:
		return found(a.fullDisk(p.Member), a.first(func(q Problem) bool {
			return a.isAbsence(q) && strings.Contains(p.Cause, "connect to "+string(q.Member)+" ")
		}))
	case PostgresStalled, ArchiveBacklog:
		return a.fullDisk(p.Member)
	case LockQueue, OldTransaction, ConnectionsNearLimit, OutOfConnections:
		return a.whySessions(p)
	case SlotWouldBeLost:
		return a.firstOf(p.Member, NotStreaming, ReplayPaused, Lagging)
	case ArchiveFailing:
		return a.firstOf(p.Member, ArchiveUnusable)
	case SlotRetainsWAL:
		return a.first(func(q Problem) bool { return q.Code == SlotUnread && q.Subject == p.Subject })
	case BackupOverdue:
		return a.firstOf("", BackupFailed)
	case BackupUnknown:
		return a.storeProblem()
	case NotChecked:
		if p.Subject == sessionsSubject {
			return a.firstOf(p.Member, PostgresStalled, OutOfConnections)
		}
		return a.first(func(q Problem) bool {
			return (q.Code == WALSendersExhausted || a.isAbsence(q)) && strings.Contains(p.Title, " login on "+string(q.Member)+",")
		})
	}
	return -1
}

// fullDisk finds a disk to which the member can't write at all.
func (a *assessor) fullDisk(member events.NodeName) int {
	if !slices.ContainsFunc(a.report(member).Disks, func(d Disk) bool { return d.ReadOnly || d.NoInodes || d.Free < noRoom }) {
		return -1
	}
	return a.firstOf(member, DiskReadOnly, DiskFull)
}

func (a *assessor) storeProblem() int {
	return a.first(func(p Problem) bool { return p.Code == StoreUnreachable })
}

// withoutStore finds the store's problem, if that member has it.
func (a *assessor) withoutStore(member events.NodeName) int {
	if a.report(member).Trouble.Code != StoreUnreachable {
		return -1
	}
	return a.storeProblem()
}

func (a *assessor) wrongAddress() int {
	return a.first(func(p Problem) bool { return a.report(p.Member).Misaddressed != "" })
}

// silentStore matches the errors that a lost majority explains, unlike a full disk or an expired certificate.
var silentStore = regexp.MustCompile(`(?i)answer$|no answer|in time|timed? ?out|deadline|majority|quorum|\bEOF|no route|unreachable|` +
	`no (\w+ )?leader|n[o']t (the )?leader|leader(ship)? (changed|lost|not found)|connection (refused|reset|ended|closed|lost)|` +
	`broken pipe|closed network|context canceled|already shutdown|elected a new leader|connection was replaced|no known consul servers`)

func (a *assessor) whyNoStore(p Problem) int {
	if _, needed := a.lostVoters(); (needed > 0 || a.storeElects()) && silentStore.MatchString(p.Cause) {
		return a.first(a.isAbsence)
	}
	return -1
}

func (a *assessor) whyServerDown(name string) int {
	for _, v := range a.voters() {
		if on := a.hostedBy(v); v.Name == name && on != "" {
			return found(a.firstOf(on, LeaderUnreachable, MemberUnreachable), a.withoutStore(on), a.starting(on))
		}
	}
	return a.withoutStore(a.Leader)
}

// starting finds the problem of a member whose agent has only just started. The others check its server less often.
func (a *assessor) starting(member events.NodeName) int {
	if !slices.Contains([]fsm.Phase{fsm.Init, fsm.Starting, fsm.Rejoining}, a.report(member).Phase) || a.report(member).Standstill != "" {
		return -1
	}
	return a.firstOf(member, MemberNotReady)
}

func (a *assessor) whyNobodyLeads(p Problem) int {
	if p.Member != "" || a.Rules.Paused {
		return -1
	}
	awaited := a.first(func(q Problem) bool {
		wasLeader := slices.ContainsFunc(a.Reports, func(r Report) bool { return r.LastLeader == q.Member })
		return a.isAbsence(q) && (wasLeader || names(p.Cause, q.Member))
	})
	if a.allLackStore() {
		return a.storeProblem()
	}
	return found(a.wrongAddress(), awaited)
}

func (a *assessor) whyCommitsWait() int {
	if len(a.leader.Synchronous) >= a.leader.Needed && a.leader.RemoteApply {
		if paused := a.first(func(p Problem) bool { return p.Code == ReplayPaused && a.inSync(p.Member) }); paused >= 0 {
			return paused
		}
	}
	return found(a.obstacleInSync(a.streamObstacle), a.obstacleOfAll(a.streamObstacle, func(r Report) bool { return !r.Key.Tags.NoSync }))
}

func (a *assessor) whyNoStandby(p Problem) int {
	switch {
	case p.Code == NotSynchronous && a.leader.LocalCommit:
		return -1
	case lacksMajority(p):
		return a.first(func(q Problem) bool {
			return q.Code == StoreDegraded || slices.ContainsFunc(a.voters(), func(v StoreVoter) bool {
				return a.isAbsence(q) && a.hostedBy(v) == q.Member
			})
		})
	case p.Code == NoSuccessor:
		mayLead := func(r Report) bool { return !r.Key.Tags.NoFailover || r.Key.Misconfigured }
		return found(a.obstacleOfAll(a.standbyObstacle, mayLead), a.obstacleInSync(a.standbyObstacle))
	}
	return a.obstacleOfAll(a.streamObstacle, func(r Report) bool { return !r.Key.Tags.NoFailover && !r.Key.Tags.NoSync })
}

// obstacleOfAll finds the problem of the first of those standbys, if each of them has one.
func (a *assessor) obstacleOfAll(obstacle func(events.NodeName) int, counts func(Report) bool) int {
	first := -1
	for _, name := range a.members(func(r Report) bool { return r.Member != a.Leader && counts(r) }) {
		i := obstacle(name)
		if i < 0 {
			return -1
		}
		first = found(first, i)
	}
	return first
}

// obstacleInSync finds the problem of any synchronous standby.
func (a *assessor) obstacleInSync(obstacle func(events.NodeName) int) int {
	first := -1
	for _, name := range a.members(func(r Report) bool { return r.Member != a.Leader && a.inSync(r.Member) }) {
		first = found(first, obstacle(name))
	}
	return first
}

// streamObstacle finds what keeps a standby from receiving WAL, and so from confirming commits.
func (a *assessor) streamObstacle(name events.NodeName) int {
	if a.report(name).Streaming || a.report(name).Misaddressed != "" {
		return -1
	}
	return a.firstOf(name, MemberUnreachable, DataUnusable, DataHidden, PostgresStalled, OperationFailing, NotStreaming, MemberNotReady)
}

// standbyObstacle finds what keeps a standby from taking over.
func (a *assessor) standbyObstacle(name events.NodeName) int {
	return found(a.firstOf(name, MemberUnreachable, DataUnusable, DataHidden, PostgresStalled, OperationFailing, NotStreaming, MemberNotReady,
		AgentLoginRefused, ConfigInvalid, WatchdogBroken, PromotionBlocked, Lagging), a.withoutStore(name))
}

func (a *assessor) whyNotFollowing(p Problem) int {
	r := a.report(p.Member)
	if r.Key.Stranded != "" {
		return -1
	}
	if disk := a.fullDisk(p.Member); disk >= 0 {
		return disk
	}
	if !a.leader.settled() {
		leaders := a.first(func(q Problem) bool {
			return q.Member == a.Leader && slices.Contains([]Code{
				NoPrimary, OrphanedPrimary, LeaderUnreachable, StoreUnreachable, PostgresStalled, OperationFailing, PromotionSlow,
			}, q.Code)
		})
		if r.Standstill == "" || a.Leader == "" {
			return found(leaders, a.withoutStore(p.Member))
		}
	}
	refused := a.first(func(q Problem) bool {
		return p.Code == NotStreaming && q.Code == LoginRefused && q.Member == p.Member && strings.Contains(q.Title, " for replication:")
	})
	if a.leader.Capacity.freeSenders() <= 0 {
		refused = found(refused, a.firstOf(a.Leader, WALSendersExhausted))
	}
	return found(refused, a.withoutStore(p.Member), a.firstOf(p.Member, ConfigInvalid), a.wrongUpstream())
}

// wrongUpstream finds the leader's wrong address, if that of its PostgreSQL is wrong too.
func (a *assessor) wrongUpstream() int {
	if key, _ := a.View.Member(a.Leader); postgresOnLoopback(key) {
		return a.wrongAddress()
	}
	return -1
}
