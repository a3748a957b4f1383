package agent

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// archivePoll is how often restore_command is looked at while the primary changes.
	archivePoll = 50 * time.Millisecond
	// archiveReport is how often the state machine hears of a slow call. It asks for no observations during a promotion.
	archiveReport = 500 * time.Millisecond
)

func (a *Agent) archiveRule() events.ArchiveRule { return a.Snapshot().ArchiveRule() }

// guardArchive keeps the state machine's rule for the archive in effect (S68). It begins by ending one that a former run has left.
func (a *Agent) guardArchive(ctx context.Context) {
	var reported time.Time
	for dirty, failing := true, false; ; {
		changed, on := a.Changed(), a.archiveRule().On
		var again <-chan time.Time
		if on || dirty || a.Snapshot().Postgres.State.BypassesArchive {
			waits, err := a.opt.Postgres.GuardArchive(a.archiveRule)
			if err != nil && !failing && ctx.Err() == nil {
				a.log.Warn("cannot limit the calls of restore_command; a slow WAL archive can delay a change of the primary", "err", err)
			}
			dirty, failing = on || err != nil, err != nil
			if on {
				again, changed = time.After(archivePoll), nil
			}
			if waits && time.Since(reported) >= archiveReport {
				reported = time.Now()
				a.observe.kick()
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			_ = a.opt.Postgres.EndBypass(ctx) // else the rule expires
			return
		}
	}
}

// applyArchiveRule is for an operation that must not overtake guardArchive, which reports any failure.
func (a *Agent) applyArchiveRule() {
	_, _ = a.opt.Postgres.GuardArchive(a.archiveRule)
}

func (a *Agent) bypassArchive(ctx context.Context, o fsm.Ordered, act fsm.BypassArchive) {
	a.applyArchiveRule()
	err := a.opt.Postgres.AskArchiveAhead(ctx, act.Timeline, act.For)
	if err != nil {
		a.log.Warn("the WAL archive has not confirmed that the next timeline is unused; the planned stop goes on", "err", err)
	}
	a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
}
