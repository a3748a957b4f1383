package pgmgr

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// guardLasts is how long a rule should hold without being applied again.
const guardLasts = 15 * time.Second

// ArchiveGuard applies an events.ArchiveRule to a standby (S68). It puts a few words of shell around restore_command, which answer
// some calls without the archive, and let the agent end the others. If its files can't be written, PostgreSQL asks the archive itself.
// Its methods may run beside any operation.
type ArchiveGuard struct {
	mu    sync.Mutex
	rule  events.ArchiveRule
	limit time.Duration
	guardFindings
	// abandoned are the segments at the rule's forks.
	abandoned []string
	// pin is the timeline that the server was pinned to. It can't start without that history.
	pin     events.Timeline
	startup int
	// written is the script in the file, and expires when it loses its effect. outdated is set if it could not be replaced.
	written  string
	expires  time.Time
	outdated bool
}

// guardFindings is what the guard has found out about the archive during one change of the primary.
type guardFindings struct {
	// slow is set once a call was slow, and gaveUp once one has outlasted the rule's patience.
	slow, gaveUp bool
	// shunsTimelines is set if the server was started although the archive may have a foreign timeline (S38).
	shunsTimelines bool
	// ahead is a history file that the agent has asked for in vain. That counts until aheadUntil.
	ahead      string
	aheadUntil time.Time
	// probed is the last history file that recovery has asked for, and probedAt when it was seen to have gone on from there.
	probed   string
	probedAt time.Time
	// asked are the files that count as missed in this promotion, although the script has not noted them.
	asked []string
}

// Apply puts the current rule in effect for limit, and ends a call that it does not allow. It reports whether recovery waits
// for a slow call. The rule is read under the lock, so that of two callers none installs an older one.
func (g *ArchiveGuard) Apply(m *Manager, current func() events.ArchiveRule, limit time.Duration) (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c, postmaster := m.Config(), m.ForeignPostmaster()
	running, skipped := postmaster > 0, g.rule.SkipWAL
	g.adopt(c, current(), m.KnownControl())
	var now restoreCall
	g.limit = limit
	if g.rule.On && running {
		now = restoreCallOf(c, g.startupPID(c))
	}
	overdue := g.rule.Patience > 0 && now.For >= g.rule.Patience
	if overdue && !g.gaveUp {
		m.Log.Warn("restore_command does not answer; the WAL archive is skipped for now", "file", now.File,
			"after", now.For.Round(time.Second))
	}
	g.slow, g.gaveUp = g.slow || now.For >= slowFrom, g.gaveUp || overdue
	g.noteCall(c, now)
	err := g.write(c)
	if needless := g.rule.SkipWAL && g.rule.SkipHistory && now.File != pgdata.HistoryFile(g.pin); overdue || needless {
		now.end()
	}
	if skipped && !g.rule.SkipWAL && g.rule.On && running && g.startup != 0 {
		_ = syscall.Kill(g.startup, syscall.SIGHUP) // it would ask only after wal_retrieve_retry_interval; fine if it is gone
	}
	if reloadsRestoreCommand(c) || !running && !g.rule.On {
		changed, failed := g.configure(c, g.rule.On && err == nil)
		err = errors.Join(err, failed)
		if changed && running {
			_ = syscall.Kill(postmaster, syscall.SIGHUP) // fine if it is gone
		}
	}
	return now.For >= slowFrom, err
}

// noteCall keeps a promotion from repeating slow calls that the script has not noted. A segment that such a call delivers stays in
// pg_wal. Of several history files only the last does, so those count only if none has come. They count from before the promotion
// too, because a primary that is being replaced can archive more WAL, but no new timeline.
func (g *ArchiveGuard) noteCall(c Config, now restoreCall) {
	switch {
	case pgdata.IsHistory(now.File) && now.Guarded && (g.gaveUp || g.rule.SkipHistory || g.shunsTimelines): // it gets no answer
		g.probed = ""
	case pgdata.IsHistory(now.File):
		g.probed, g.probedAt = now.File, time.Time{}
	case now.File != "" && g.probedAt.IsZero():
		g.probedAt = time.Now()
	}
	if !g.rule.Once || !g.slow {
		return
	}
	if pgdata.SegmentName.MatchString(now.File) && !now.Guarded && !slices.Contains(g.asked, now.File) {
		g.asked = append(g.asked, now.File)
	}
	if g.probed != "" && time.Since(g.probedAt) < guardLasts && !slices.Contains(g.asked, g.probed) {
		if newer, err := pgdata.NewerHistories(c.DataDir, pgdata.ParseTimelineHex(g.probed[:8])-1); err == nil && len(newer) == 0 {
			g.asked = append(g.asked, g.probed)
		}
	}
}

// adopt takes a rule, and forgets what doesn't count under it.
func (g *ArchiveGuard) adopt(c Config, r events.ArchiveRule, control pgdata.Control) {
	if !r.On || !guardApplies(c) {
		r, g.guardFindings = events.ArchiveRule{}, guardFindings{}
	}
	if !r.Once || !g.rule.Once { // the old primary may have archived more since those misses
		_, err := putGuardFile(guardMissesFile(c), "")
		g.asked, r.Once = nil, r.Once && err == nil
	}
	g.gaveUp = g.gaveUp && r.Patience == g.rule.Patience
	g.rule, g.abandoned = r, nil
	for _, fork := range r.Forks {
		if control.WALSegmentSize > 0 {
			g.abandoned = append(g.abandoned, control.WALFile(fork.Timeline, fork.LSN))
		}
	}
}

// write brings the script up to date. If it can't, it leaves none.
func (g *ArchiveGuard) write(c Config) (err error) {
	if g.rule.On {
		script := g.script(c)
		if script == g.written && time.Until(g.expires) > g.limit*2/3 && guardInstalled(c) {
			return nil
		}
		first, unread := guardPreamble(c, g.limit)
		if err = errors.Join(unread, guardMustFit(c)); err == nil {
			_, err = putGuardFile(guardScriptFile(c), first+script)
		}
		if err == nil {
			g.written, g.expires, g.outdated = script, time.Now().Add(g.limit), false
			return nil
		}
	}
	_, stays := putGuardFile(guardScriptFile(c), "")
	g.written, g.outdated = "", stays != nil
	return errors.Join(err, stays)
}

func (g *ArchiveGuard) configure(c Config, on bool) (changed bool, err error) {
	if on {
		return putGuardFile(guardConfFile(c), guardSetting(c))
	}
	return putGuardFile(guardConfFile(c), "")
}

// startupPID returns the startup process, or 0. Finding it takes a look at all processes, so it is remembered.
func (g *ArchiveGuard) startupPID(c Config) int {
	known := []pgproc.Process{{PID: g.startup, Title: pgproc.TitleOf(g.startup)}}
	if len(pgproc.OfKind(known, pgproc.KindStartup)) == 0 || pgproc.StatOf(g.startup).PPID != PIDFile(c.DataDir) {
		g.startup = auxiliaryPID(c, pgproc.KindStartup)
	}
	return g.startup
}

// beforeStart writes the files for a server that is about to start. Before version 14 this is the only moment at which it can get
// the guard, or lose it.
func (g *ArchiveGuard) beforeStart(c Config, standby bool, pin events.Timeline) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pin, g.asked, g.probed = pin, nil, ""
	err := g.write(c)
	_, failed := g.configure(c, standby && g.rule.On && err == nil)
	return errors.Join(err, failed)
}

// GaveUp reports whether the archive is no longer asked in this change.
func (g *ArchiveGuard) GaveUp() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.gaveUp
}

// shunTimelines is for a start before which the archive has not answered. It reports whether the guard keeps the server from the
// archive's timelines, so that it needs no pin and no second start.
func (g *ArchiveGuard) shunTimelines(c Config) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.rule.Optional {
		return false
	}
	g.gaveUp, g.shunsTimelines = true, true
	err := g.write(c)
	_, failed := g.configure(c, err == nil)
	return err == nil && failed == nil
}

// askedAhead records until when the agent's own request for a history file counts as a miss, and whether it got no answer at all.
func (g *ArchiveGuard) askedAhead(c Config, name string, until time.Time, hung bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.rule.SkipWAL { // the planned change is over
		return nil
	}
	g.ahead, g.aheadUntil, g.gaveUp = name, until, hung && g.rule.Optional
	return g.write(c)
}

// await returns when a promotion would run under the rule. A startup process that is told to promote during an unguarded call
// never reloads its settings again, and makes all its further calls without the guard. It also waits until a script expires that
// could not be replaced.
func (g *ArchiveGuard) await(ctx context.Context, c Config) error {
	const poll, betweenCalls = 5 * time.Millisecond, 200 * time.Millisecond
	g.mu.Lock()
	startup, outdated, expires := g.startup, g.outdated, g.expires
	loads := g.written != "" && reloadsRestoreCommand(c) && !c.WrittenForStandbyCluster()
	g.mu.Unlock()
	if outdated {
		return routines.Wait(ctx, time.Until(expires))
	}
	if !loads || startup == 0 {
		return nil
	}
	// It reloads after one call for a history file and one for a segment. Many more show that it has a command from elsewhere.
	const most = 4
	calls := map[int]bool{}
	for last := time.Now(); len(calls) <= most; {
		rests := pgproc.StatOf(startup).State == "S"
		now := restoreCallOf(c, startup)
		if now.Guarded || now.pid == 0 && (rests && pgproc.StatOf(startup).State == "S" || time.Since(last) >= betweenCalls) {
			break
		}
		if now.pid != 0 {
			last, calls[now.pid] = time.Now(), true
		}
		if err := routines.Wait(ctx, poll); err != nil {
			return err
		}
	}
	return nil
}
