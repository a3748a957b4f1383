package chronicle

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health"
)

// look is what one observation of PostgreSQL says about commits. The journal has every observation in which the standbys have
// changed, or have begun or ceased to confirm WAL, and the one before it.
type look struct {
	at time.Time
	// waits is set for a primary whose commits wait for standbys, and short if too few of those are connected.
	waits, short bool
	// mute is set if the server runs, and has not answered.
	mute bool
	// closed is set if the leader's server shuts down or recovers from a crash, although the agent has not stopped it.
	closed bool
	// seldom is set if synchronous mode is off, so that the server is observed only once per loop_wait.
	seldom bool
	// born is set while the cluster is created.
	born bool
	// Enough standbys have flushed the WAL up to flushed, of that up to position. Commits have been released up to released,
	// which is less with remote_apply.
	position, flushed, released events.LSN
	// broken is set in place of all that on the last record before a gap, or before the agent ended.
	broken bool
	// carried is set if the observation is from a snapshot, and so repeats the last of the segment before.
	carried bool
}

func lookAt(at time.Time, phase fsm.Phase, pg events.PostgresState) look {
	l := look{at: at, mute: pg.Running && !pg.Ready && !pg.Refused, born: phase == fsm.Bootstrapping}
	l.closed = l.mute && phase == fsm.Leading && (pg.Stopping || pg.Advancing || pg.Why == "in recovery mode")
	// A standby that is promoted by hand serves nobody.
	follows := slices.Contains([]fsm.Phase{fsm.Following, fsm.Rejoining, fsm.Racing, fsm.Starting, fsm.Relaying}, phase)
	if !pg.Ready || pg.InRecovery || follows || pg.SyncNames == "" || pg.LocalCommit {
		return l
	}
	l.waits, l.short, l.seldom, l.position = true, !health.Awaits(pg, math.MaxUint64), !pg.SyncHeld, pg.Position
	l.released = confirmed(pg)
	pg.RemoteApply = false
	l.flushed = confirmed(pg)
	return l
}

// confirmed returns the position up to which no commit waits.
func confirmed(pg events.PostgresState) (upTo events.LSN) {
	for _, s := range pg.Standbys {
		for _, at := range []events.LSN{s.Flushed, s.Replayed} {
			if !health.Awaits(pg, at) {
				upTo = max(upTo, at)
			}
		}
	}
	return upTo
}

// unflushed reports whether WAL has waited for the standbys' disks from l until next, without any progress.
func (l look) unflushed(next look) bool {
	return l.waits && next.waits && !l.short && !next.short && l.flushed == next.flushed && l.flushed < l.position
}

// unreplayed reports the same of their replay, with remote_apply.
func (l look) unreplayed(next look) bool {
	return l.waits && next.waits && !l.short && !next.short && l.released == next.released && l.released < l.flushed
}

// observe adds the looks of a chapter.
func (d *digest) observe(c story.Chapter) {
	var seen *events.PostgresState
	switch ev := c.Event.(type) {
	case events.PostgresObserved:
		seen = &ev.State
	case events.ActionFinished:
		seen = ev.Result.Postgres
	}
	if seen != nil {
		if d.stream != nil && seen.Streaming {
			d.stream.Resumed, d.stream = c.Wall, nil
		}
		d.postgres = *seen
		d.looks = append(d.looks, lookAt(c.Wall, c.Phase(), d.postgres))
		return
	}
	if c.Quiet == nil || c.Quiet.Changes["postgres.at"] == nil || d.postgres.SyncNames == "" {
		return
	}
	var now, at events.Instant
	read := func(path string, into any) { _ = json.Unmarshal(c.Quiet.Changes[path], into) } // what is missing has not changed
	read("postgres.at", &at)
	read("now", &now)
	read("postgres.state.position", &d.postgres.Position)
	for i := range d.postgres.Standbys {
		read(fmt.Sprintf("postgres.state.standbys.%d.flushed", i), &d.postgres.Standbys[i].Flushed)
		read(fmt.Sprintf("postgres.state.standbys.%d.replayed", i), &d.postgres.Standbys[i].Replayed)
	}
	d.looks = append(d.looks, lookAt(c.Wall.Add(-max(now.Sub(at), 0)), c.Phase(), d.postgres))
}
