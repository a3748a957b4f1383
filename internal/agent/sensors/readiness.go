package sensors

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

// Readiness regularly checks that this member could become the primary and be followed, so that problems are
// found before a failover. It decides when to check, and what is certain enough to report. Package pgmgr makes the
// checks. They change nothing, and no decision of the agent depends on them.

const (
	// settle is how long nothing must have changed before a check, and how long a flaw must last to be reported.
	settle = 2 * time.Second
	// idlePoll is how often the checker looks for changes while no check is due soon.
	idlePoll = 2 * routines.Period
	// every is the time between checks. again applies instead while something is wrong.
	every = 5 * time.Minute
	again = 15 * time.Second
	// doubtFor, plus the ttl, is how long a check must have been impossible before that is reported. The ttl is added
	// because a dead member is listed as running until its lease expires.
	doubtFor = time.Minute
	// checkTimeout limits one check. The pause after a check is at least rest times its duration, which matters for
	// servers with many databases.
	checkTimeout = 2 * time.Minute
	rest         = 10
	// grace is how long Run waits for a check that was cancelled.
	grace = 2 * time.Second
)

// Postgres is the part of restore.Restorer and its pgmgr.Manager that makes the checks.
type Postgres interface {
	CheckReady(ctx context.Context, peers []pgmgr.Peer) []pgmgr.Flaw
	Ages(ctx context.Context) (events.Ages, error)
	ForeignTimeline(ctx context.Context) events.Timeline
	FilesStamp() string
	Passwords() []string
}

// Readiness runs the checks of one member.
type Readiness struct {
	pg       Postgres
	snapshot func() *fsm.State
	log      *slog.Logger
	latest   atomic.Pointer[health.Readiness]
	// since is when each flaw of the last check was first seen. It belongs to the loop.
	since map[flawKey]time.Time
	// wraparound is the severity with which each such problem was last logged. It belongs to the loop too.
	wraparound map[health.Code]health.Severity
}

type flawKey struct {
	kind  pgmgr.FlawKind
	about string
}

// NewReadiness returns a Checker that has checked nothing yet. snapshot gives the agent's latest state.
func NewReadiness(pg Postgres, snapshot func() *fsm.State, log *slog.Logger) *Readiness {
	c := &Readiness{pg: pg, snapshot: snapshot, log: log}
	c.latest.Store(&health.Readiness{})
	return c
}

// Latest is the result of the last check. It never blocks; the findings must not be changed.
func (c *Readiness) Latest() health.Readiness { return *c.latest.Load() }

// Run checks until ctx ends. A file operation on a hanging volume can't be cancelled, so Run abandons it to let the
// agent end.
func (c *Readiness) Run(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.loop(ctx)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(grace):
		c.log.Warn("the readiness check does not end; a disk may hang")
	}
}

func (c *Readiness) loop(ctx context.Context) {
	var known string
	var due time.Time
	for ctx.Err() == nil {
		s := c.snapshot()
		wait := routines.UntilTick(idlePoll)
		switch now := c.situation(s); {
		case now == "":
			known = ""
			c.suspend()
			if c.Latest().Checked.IsZero() {
				wait = settle
			}
		case now != known:
			known, due, wait = now, time.Now().Add(settle), settle
		case time.Now().Before(due):
			wait = min(wait, time.Until(due))
		default:
			due, wait = time.Now().Add(c.check(ctx, s, known)), settle
		}
		routines.Pause(ctx, wait)
	}
}

// situation returns a fingerprint that changes whenever a check is expected to have a different result. It returns ""
// if no check is possible now.
func (c *Readiness) situation(s *fsm.State) string {
	if s == nil || !s.Postgres.State.Running || !s.Postgres.State.Ready || s.Shutdown != "" ||
		!slices.Contains([]fsm.Phase{fsm.Leading, fsm.Following, fsm.Relaying, fsm.Rejoining, fsm.Racing}, s.Phase) {
		return ""
	}
	pg := s.Postgres.State
	return fmt.Sprintln(pg.PID, pg.InRecovery, pg.Streaming, s.Configuration.Ready, s.Configuration.Done, peersOf(s), c.pg.FilesStamp())
}

// peersOf are the running members that this one may have to stream from or copy.
func peersOf(s *fsm.State) (peers []pgmgr.Peer) {
	view := s.Store.View
	self, _ := view.Member(s.Self)
	if self.Tags.NoStream {
		return nil
	}
	for _, m := range view.Members {
		leader := m.Name == view.Leader.Name
		needed := leader || !m.Tags.NoFailover || m.Tags.CloneFrom || string(self.Tags.ReplicateFrom) == string(m.Name)
		if at, ok := m.Upstream(); ok && needed && m.Name != s.Self && m.State == "running" {
			peers = append(peers, pgmgr.Peer{Upstream: at, Leader: leader})
		}
	}
	return peers
}

// suspend keeps the findings while no check is possible, because they may explain why PostgreSQL is down. It drops
// those that only say that something could not be checked.
func (c *Readiness) suspend() {
	r := c.Latest()
	r.Findings = slices.DeleteFunc(slices.Clone(r.Findings), func(f health.Finding) bool { return f.Code == health.NotChecked })
	c.latest.Store(&r)
	maps.DeleteFunc(c.since, func(key flawKey, _ time.Time) bool { return key.kind == pgmgr.FlawUnchecked })
}

// check runs one check, and returns the time until the next.
func (c *Readiness) check(ctx context.Context, s *fsm.State, situation string) time.Duration {
	began := time.Now()
	within, cancel := context.WithTimeout(ctx, checkTimeout)
	ages, err := c.pg.Ages(within)
	flaws := c.pg.CheckReady(within, peersOf(s))
	if tl := c.pg.ForeignTimeline(within); tl != 0 {
		flaws = append(flaws, pgmgr.Flaw{Kind: flawShared,
			Cause:  fmt.Sprintf("Another server has written timeline %d to this cluster's archive, and a standby could follow it", tl),
			Remedy: "Stop that server, such as a test restore. Then run `regent switchover`, and make a full backup"})
	}
	cancel()
	if ctx.Err() != nil || c.situation(c.snapshot()) != situation {
		return settle // something changed during the check
	}
	now, next := time.Now(), every
	if err != nil && !slices.ContainsFunc(flaws, func(f pgmgr.Flaw) bool { return f.Kind == pgmgr.FlawUnchecked }) {
		flaws = append(flaws, pgmgr.Flaw{Kind: pgmgr.FlawUnchecked, About: "wraparound",
			Cause:  fmt.Sprintf("%s could not check for wraparound: %v", s.Self, err),
			Remedy: fmt.Sprintf("Fix the cause of that error; %s repeats the check by itself", s.Self)})
	} else if err == nil && c.publishAges(s, ages) {
		next = again
	}
	since := map[flawKey]time.Time{}
	var secrets scrub.Scrubber
	secrets.Learn(c.pg.Passwords()...)
	var findings []health.Finding
	open := false // a flaw is not confirmed yet

	for _, f := range flaws {
		key := flawKey{f.Kind, f.About}
		first, seen := c.since[key]
		if !seen {
			first = now
		}
		since[key], next = first, min(next, again)
		switch lasted := now.Sub(first); {
		case f.Kind == pgmgr.FlawUnchecked && lasted < doubtFor+s.Settings.TTL:
			open = true
		case !seen:
			open, next = true, settle
		default:
			findings = append(findings, health.Finding{Code: codeOf(f.Kind), Cause: secrets.Text(f.Cause), Remedy: secrets.Text(f.Remedy)})
		}
	}
	c.since = since
	c.log.Debug("readiness was checked", "took", now.Sub(began), "flaws", len(flaws))
	if !open || len(findings) > 0 {
		c.publish(health.Readiness{Checked: now, Findings: findings, Ages: c.Latest().Ages})
	}
	return min(max(next, rest*now.Sub(began)), every)
}

// publishAges reports whether the ages are a problem. It logs one when it begins, or changes its severity.
func (c *Readiness) publishAges(s *fsm.State, ages events.Ages) bool {
	problems, logged := health.WraparoundOf(s.Self, ages), c.wraparound
	if len(problems) == 0 { // reports need no password
		ages.XIDs.Database, ages.Multixacts.Database = "", ""
	}
	r := c.Latest()
	r.Ages = &ages
	c.latest.Store(&r)
	c.wraparound = map[health.Code]health.Severity{}
	for _, p := range problems {
		if s.Postgres.State.InRecovery { // the primary logs it; a standby only keeps its holders fresh
			continue
		}
		level := slog.LevelWarn
		if p.Severity == health.Critical {
			level = slog.LevelError
		}
		c.wraparound[p.Code] = p.Severity
		if logged[p.Code] != p.Severity {
			c.log.Log(context.Background(), level, "the primary is running out of IDs", "code", string(p.Code), "problem", p.Finding(),
				"remedy", p.Remedy)
		}
	}
	return len(problems) > 0
}

func (c *Readiness) publish(r health.Readiness) {
	before := c.latest.Swap(&r).Findings
	for _, f := range r.Findings {
		if !slices.ContainsFunc(before, func(b health.Finding) bool { return b.Code == f.Code && b.Remedy == f.Remedy }) {
			c.log.Warn("the readiness check found a problem", "code", string(f.Code), "cause", f.Cause, "remedy", f.Remedy)
		}
	}
	if len(before) > 0 && len(r.Findings) == 0 {
		c.log.Info("the readiness check finds no problem any more")
	}
}

// flawShared is the kind of a foreign timeline. CheckReady does not look for one, because it runs none of the operator's commands.
const flawShared pgmgr.FlawKind = -1

func codeOf(kind pgmgr.FlawKind) health.Code {
	return map[pgmgr.FlawKind]health.Code{
		pgmgr.FlawUnchecked: health.NotChecked, pgmgr.FlawLogin: health.LoginRefused, pgmgr.FlawStart: health.WouldNotStart,
		pgmgr.FlawLibrary: health.LibraryMissing, pgmgr.FlawScript: health.ScriptUnusable, pgmgr.FlawPrePromote: health.PromotionBlocked,
		pgmgr.FlawArchive: health.ArchiveUnusable, pgmgr.FlawOverride: health.SettingOverridden, pgmgr.FlawReadOnly: health.ReadOnlyDefault,
		flawShared: health.ArchiveShared,
	}[kind]
}
