package agent

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// surveyEvery applies while WAL waits, and for surveyEagerly after a change of the server. Otherwise surveys follow the common tick.
	surveyEvery, surveyEagerly = time.Second, time.Minute
	// A survey reads every waiting file's name. So each adds surveyPerFile to the interval, up to longestSurvey.
	surveyPerFile, longestSurvey = 3 * time.Millisecond, 20 * time.Second
	// longestRetry is the longest pause after archiving a file has failed.
	longestRetry = 10 * time.Second
	// peerTimeout is how long a new primary waits for another member that makes no progress in archiving the WAL of
	// earlier timelines.
	peerTimeout = 30 * time.Second
)

// watchArchive keeps track of the WAL archive, and archives what PostgreSQL doesn't. No decision of the state machine
// depends on it, so a hanging archive cannot delay a failover or switchover.
func (a *Agent) watchArchive(ctx context.Context) {
	due := make(chan struct{}, 1)
	var pushing sync.WaitGroup
	defer pushing.Wait()
	pushing.Go(func() { a.guarded(func() { a.archiveQueued(ctx, due) }) })
	var turn archiveTurn
	var pace surveyPace
	for said := ""; ctx.Err() == nil; a.awaitSurvey(ctx, &pace) {
		s := a.Snapshot()
		if !pace.due(s, a.opt.Postgres.ArchiveReport().Waiting, time.Now()) {
			continue
		}
		queued, err := a.opt.Postgres.SurveyArchive(ctx, archivePeers(s))
		switch {
		case err == nil:
			said = ""
		case err.Error() != said && ctx.Err() == nil:
			said = err.Error()
			a.log.Warn("cannot keep track of the WAL archive", "err", err)
		}
		if a.opt.Postgres.ArchiveReport().News(s.Postgres.State.Archive) {
			a.observe.kick()
		}
		if turn.mayArchive(s, time.Now()) && queued > 0 && dynamicConfigRead(s) {
			routines.Notify(due)
		}
	}
}

// awaitSurvey returns when the next survey may be due.
func (a *Agent) awaitSurvey(ctx context.Context, pace *surveyPace) {
	hurried := time.Since(pace.changed) < surveyEagerly || a.Snapshot().Settings.LoopWait < routines.Period
	if hurried || a.opt.Postgres.ArchiveReport().Waiting > 0 {
		routines.Pause(ctx, surveyEvery)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, routines.UntilTick(routines.Period))
	defer cancel()
	_ = a.Wait(ctx, pace.differs) // the tick ends the wait too
}

// surveyPace makes surveys rare while the backlog is large, except after a change of the server or its role.
type surveyPace struct {
	last, changed time.Time
	pid           int
	timeline      events.Timeline
	phase         fsm.Phase
}

func (p *surveyPace) differs(s *fsm.State) bool {
	return s.Postgres.State.PID != p.pid || s.Postgres.State.Timeline != p.timeline || s.Phase != p.phase
}

func (p *surveyPace) due(s *fsm.State, waiting int, now time.Time) bool {
	pg := s.Postgres.State
	if p.differs(s) {
		p.changed, p.pid, p.timeline, p.phase = now, pg.PID, pg.Timeline, s.Phase
	}
	if now.Sub(p.changed) > 3*surveyEvery && now.Sub(p.last) < min(time.Duration(waiting)*surveyPerFile, longestSurvey) {
		return false
	}
	p.last = now
	return true
}

func (a *Agent) archiveQueued(ctx context.Context, due <-chan struct{}) {
	for wait := time.Duration(0); ; routines.Pause(ctx, wait) {
		select {
		case <-ctx.Done():
			return
		case <-due:
		}
		archived, err := a.opt.Postgres.ArchiveQueued(ctx, a.Snapshot().Store.View.Initialize.SystemID)
		if archived > 0 {
			a.log.Info("archived WAL of an earlier primary", "files", archived)
		}
		wait = min(2*wait+time.Second, longestRetry)
		if err == nil || ctx.Err() != nil {
			wait = 0
			continue
		}
		a.log.Warn("cannot archive WAL of an earlier primary; the WAL is kept, and archiving is retried", "err", err)
	}
}

// dynamicConfigRead reports whether the dynamic configuration has been read. Until then bootstrap.dcs is used, and its
// archive_command may point to an archive that is long out of use.
func dynamicConfigRead(s *fsm.State) bool {
	return s.Phase != fsm.Init && s.Settings.ConfigVersion != 0
}

func archivePeers(s *fsm.State) pgmgr.ArchivePeers {
	p, v := s.Postgres.State, s.Store.View
	peers := pgmgr.ArchivePeers{Ready: p.Ready && dynamicConfigRead(s), Sound: s.RelaysSoundly() ||
		s.Phase == fsm.Following && s.Postgres.Lasts}
	peers.Untracked = s.Phase == fsm.Relaying
	if l, _ := v.Member(v.Leader.Name); l.Name != s.Self && l.Role != events.RoleStandbyLeader {
		peers.LeaderBehind = !l.IsPrimary() || l.Archive.On && (l.Archive.Failing != "" || !archivedToFork(l, v.History, p.Data.SegmentBytes))
	}
	for _, m := range v.Members {
		leads := m.Name == v.Leader.Name
		switch {
		case m.Name == s.Self:
		case leads && m.IsPrimary() && m.State == "running" && !m.Archive.On,
			leads && m.Role == events.RoleStandbyLeader && m.Archive.Known.Timeline == 0:
			peers.Untracked = true
		case m.Archive.Of != "" && !strings.HasPrefix(m.Archive.Of, string(p.Data.SystemID)): // from before a pg_upgrade
		case leads || m.Archive.Known.Timeline < p.Timeline || m.ReplicationState == "streaming":
			// For any other member, the same timeline number may stand for a different history.
			peers.Known = append(peers.Known, m.Archive.Known)
		}
	}
	return peers
}

// archivedToFork reports whether a leader has archived its history file, and all earlier timelines' WAL that it has.
func archivedToFork(leader events.Member, h events.History, segmentBytes int) bool {
	known := leader.Archive.Known
	if leader.Timeline == 0 || min(known.Timeline, max(h.Timeline(), 1)) < leader.Timeline {
		return false
	}
	return len(h.Lines) == 0 || known.To+events.LSN(segmentBytes) > h.Lines[len(h.Lines)-1].LSN
}

// archiveTurn keeps a new primary from archiving the files that the former primary is still archiving.
type archiveTurn struct {
	timeline events.Timeline
	waiting  int
	from     time.Time
	// relayed is set if this leadership began in a standby cluster. The former primary is then not a member.
	relayed bool
}

// mayArchive reports whether this member may archive its queue now. A new primary waits while another member's backlog shrinks.
func (t *archiveTurn) mayArchive(s *fsm.State, now time.Time) bool {
	p := s.Postgres.State
	leads := s.Store.View.Leader.Name == s.Self
	if t.relayed = leads && (t.relayed || s.Phase == fsm.Relaying); !leads || t.relayed {
		return true
	}
	waiting := 0
	for _, m := range s.Store.View.Members {
		if m.Name != s.Self && m.Archive.Failing == "" {
			waiting += m.Archive.Waiting
		}
	}
	heartbeat := now.Add(s.Settings.LoopWait + 2*surveyEvery) // by then the former primary has published its backlog
	switch {
	case waiting != t.waiting && waiting > 0:
		t.from = now.Add(peerTimeout)
	case waiting != t.waiting, p.Timeline != t.timeline && t.from.Before(heartbeat):
		t.from = heartbeat
	}
	t.timeline, t.waiting = p.Timeline, waiting
	return !now.Before(t.from)
}

// protectBacklog saves unarchived WAL before an operation that makes this member a standby. A start that follows nobody
// leaves it alone: that server may have diverged, or be the next primary. It removes no WAL until it replays another's.
func (a *Agent) protectBacklog(ctx context.Context, action fsm.Action) error {
	pg := a.opt.Postgres
	switch act := action.(type) {
	case fsm.StartStandby:
		if err := pg.HoldLastSegment(ctx); err != nil {
			a.log.Error("the shutdown checkpoint will not be archived, so a standby cluster that reads the archive will miss it", "err", err)
		}
		if act.Upstream != nil || a.Snapshot().FollowsByArchive() {
			return pg.SaveBacklog(ctx)
		}
	case fsm.Follow:
		if act.Upstream != nil {
			return pg.SaveBacklog(ctx)
		}
	}
	return nil
}

// noteShutdown records whether this member was the leader when its agent was told to shut down.
func (a *Agent) noteShutdown(before *fsm.State) {
	if before.Shutdown == "" && a.state.Shutdown != "" {
		a.ledLast = before.Leads(mono.Now())
	}
}

// finishArchiving runs after the state machine has ended, so the leader key has already been handed over.
func (a *Agent) finishArchiving(ctx context.Context) {
	if !dynamicConfigRead(&a.state) || a.exit.Code != 0 {
		return
	}
	if err := a.opt.Postgres.FinishArchiving(ctx, a.ledLast); err != nil {
		a.log.Error("WAL on this member is not archived; the agent resumes archiving at its next start", "err", err)
	}
}

// firstRetry is how soon a standby first retries after its upstream has changed. Each later pause is 50% longer.
const firstRetry = 100 * time.Millisecond

// slowAfter is how long a standby retries its upstream at the agent's short interval. Each retry is a login, and adds lines to
// both servers' logs.
const slowAfter = 30 * time.Second

// slowRetries has the interval changed between two operations, because those write the same file.
func (a *Agent) slowRetries(slow bool) {
	a.lane.enqueue(operation{yields: true, run: func(context.Context) {
		if err := a.opt.Postgres.SlowRetries(slow); err != nil {
			a.log.Warn("cannot change how often the standby retries its upstream", "err", err)
		}
	}})
}

// hurryStandby paces a standby that gets no stream. It has PostgreSQL's long wal_retrieve_retry_interval after slowAfter,
// or always if it has a restore_command. To make up for that, it is woken for a short time after streaming ends or the
// leader changes.
func (a *Agent) hurryStandby(ctx context.Context) {
	type situation struct {
		seeks                 bool
		pid                   int
		upstream, state, role string
		timeline              events.Timeline
	}
	var last situation
	var wait time.Duration
	var slowed bool
	lasting := time.NewTicker(slowAfter)
	defer lasting.Stop()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		changed := a.Changed()
		s := a.Snapshot()
		p := s.Postgres.State
		leader, _ := s.Store.View.Member(s.Store.View.Leader.Name)
		now := situation{pid: p.PID, upstream: p.Data.Upstream, state: leader.State, role: leader.Role, timeline: leader.Timeline}
		now.seeks = p.Data.Standby && now.upstream != "" && (p.Running || s.Op != nil) &&
			(!s.Postgres.Lasts || p.Upstream != now.upstream || p.Timeline < leader.Timeline)
		if now != last {
			last, wait = now, firstRetry
			lasting.Reset(slowAfter)
			if slowed && !now.seeks {
				slowed = false
				a.slowRetries(false)
			}
			timer.Stop()
			if now.seeks && (slowed || a.opt.Postgres.PollsSlowly()) {
				timer.Reset(wait)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-lasting.C:
			if now.seeks && s.Op == nil { // repeated, because a reload undoes it
				slowed = true
				a.slowRetries(true)
			}
		case <-timer.C:
			a.opt.Postgres.RetryUpstream()
			if wait += wait / 2; wait < 3*time.Second {
				timer.Reset(wait)
			}
		}
	}
}
