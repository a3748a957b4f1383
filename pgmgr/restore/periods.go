package restore

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A restore to a time needs three things: a backup that ended in an earlier second, every segment from that backup's
// beginning on, and a commit after the target in those segments. So a period begins with a backup, and ends just before the
// last commit that precedes a missing segment. The times of the archive's files would promise too much.

// Period is a range of whole seconds, including both ends. Each of them works as the target of a restore.
type Period struct{ From, To time.Time }

// Reach is how far the backups can be restored.
type Reach struct {
	// Periods are in order, and don't touch each other.
	Periods []Period
	// Gap is the first missing segment after the latest backup of the cluster's history, if later ones are there. Passed is
	// when the first of those was archived.
	Gap    string
	Passed time.Time
	// Foreign is an earlier timeline than the cluster's that another server still writes to the archive, or 0. For a later one, see
	// ForeignTimeline.
	Foreign events.Timeline
	// Mark tells a later call where to go on. It is empty unless the last period reaches the archive's end.
	Mark string
}

// Reach lists the archive, and reads a few of its segments. It covers the backups of the member's present data. unusable
// names sets of backups that don't restore. With an earlier result that has a Mark, it usually lists only what is new, and
// then misses a segment that has vanished.
func (c *Catalog) Reach(ctx context.Context, unusable []string, before Reach) (Reach, error) {
	all := slices.DeleteFunc(slices.Clone(c.all), func(k backup) bool { return k.system != c.System || k.timeline() == 0 })
	if len(all) == 0 {
		return Reach{}, nil
	}
	s := surveyor{all: all, unusable: unusable, size: events.LSN(c.own.control.WALSegmentSize),
		lastCommit: func(name string) (time.Time, error) { return c.lastCommit(ctx, name) },
	}
	if r, ok := c.grown(ctx, s, before); ok {
		return r, nil
	}
	var err error
	if s.wal, err = c.line.listWAL(ctx, all); err != nil {
		return Reach{}, err
	}
	h, failed := c.line.chronology(ctx, all, c.own)
	h.rival = func(c course) rival { return s.wal.rival(c, s.size, h.begun) }
	r, err := s.reach(h)
	if *failed != nil {
		return Reach{}, *failed
	}
	return r, err
}

// surveyor finds the periods. It makes the choices of timeline and backup that a restore makes.
type surveyor struct {
	// all is in the order of the backups' ends.
	all      []backup
	unusable []string
	wal      archivedWAL
	size     events.LSN
	// lastCommit returns the latest time at which a transaction has ended in a segment, or zero.
	lastCommit func(segment string) (time.Time, error)
}

// reach goes back through the cluster's restores, because a target before one is on the timeline that it has left.
func (s surveyor) reach(h chronology) (r Reach, err error) {
	c, err := h.current()
	if err != nil {
		return r, err
	}
	r.Gap, r.Passed = s.gap(c)
	if c.stray == 0 && h.rival != nil {
		if other := h.rival(c); time.Since(other.last) < trustFor {
			r.Foreign = other.timeline
		}
	}
	for until, known := farFuture, true; known; {
		d, restored := lastDeparture(c.timeline, c.lineage)
		window := Period{From: d.at.Truncate(time.Second).Add(time.Second), To: until}
		if restored && d.at.IsZero() { // only a backup shows by when the timeline had begun
			window.From = farFuture
			if i := slices.IndexFunc(s.all, func(k backup) bool { return k.timeline() >= d.entered }); i >= 0 {
				window.From = time.Unix(s.all[i].Timestamp.Stop, 0)
			}
		}
		periods, err := s.along(c, window)
		if err != nil {
			return Reach{}, err
		}
		if until.Equal(farFuture) && r.Gap == "" && r.Foreign == 0 {
			r.Mark = s.mark(c, periods)
		}
		r.Periods = append(periods, r.Periods...)
		if d.at.Before(h.oldest) {
			break
		}
		until = d.at.Add(-time.Microsecond).Truncate(time.Second)
		c, known = h.before(c, d)
	}
	return r, nil
}

var farFuture = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

func (s surveyor) history(c course) pgdata.WALHistory {
	return pgdata.WALHistory{Timeline: c.timeline, Lineage: pgmgr.Straightened(c.lineage), Size: s.size}
}

// backupsOn returns those that a recovery along the course can begin with.
func (s surveyor) backupsOn(c course) []backup {
	return slices.DeleteFunc(slices.Clone(s.all), func(k backup) bool { return !c.includes(k.timeline(), k.stop()) })
}

func (s surveyor) gap(c course) (segment string, passed time.Time) {
	h, backups := s.history(c), s.backupsOn(c)
	if len(backups) == 0 {
		return "", passed
	}
	missing, _ := h.Start(backups[len(backups)-1].Archive.Start) // a backup of a running server has it
	for _, run := range s.wal.runs(h) {
		if run.first > missing {
			return h.Segment(missing), s.wal.archived(h, run.first)
		}
		missing = max(missing, run.last+s.size)
	}
	return "", passed
}

// along returns the periods on one course, within a window. Each backup serves the targets until the next one has ended.
func (s surveyor) along(c course, window Period) (periods []Period, err error) {
	h, backups, ends := s.history(c), s.backupsOn(c), map[run]time.Time{}
	runs := s.wal.runs(h)
	for i, k := range backups {
		p := Period{From: time.Unix(k.Timestamp.Stop+1, 0), To: window.To}
		if i+1 < len(backups) {
			p.To = earlier(p.To, time.Unix(backups[i+1].Timestamp.Stop, 0))
		}
		if p.From.Before(window.From) {
			p.From = window.From
		}
		first, _ := h.Start(k.Archive.Start)
		last, _ := h.Start(k.Archive.Stop)
		at := slices.IndexFunc(runs, func(r run) bool { return r.first <= first && last <= r.last })
		if at < 0 || p.To.Before(p.From) || slices.Contains(s.unusable, k.set()) {
			continue
		}
		if _, read := ends[runs[at]]; !read {
			if ends[runs[at]], err = s.end(h, run{first, runs[at].last}); err != nil {
				return nil, err
			}
		}
		switch p.To = earlier(p.To, ends[runs[at]]); {
		case p.To.Before(p.From):
		case len(periods) > 0 && periods[len(periods)-1].To.Add(time.Second).Equal(p.From):
			periods[len(periods)-1].To = p.To.UTC()
		default:
			periods = append(periods, Period{p.From.UTC(), p.To.UTC()})
		}
	}
	return periods, nil
}

// readNear is how many segments at the end of a run are all read. Before those, the steps double.
const readNear = 32

// end returns the last second of a run that a commit follows, or zero. It may be too early if only few segments have one.
func (s surveyor) end(h pgdata.WALHistory, r run) (time.Time, error) {
	for back, count := events.LSN(0), (r.last-r.first)/s.size; ; back = min(count, back+max(1, min(back/readNear, 1)*back)) {
		commit, err := s.lastCommit(h.Segment(r.last - back*s.size))
		if !commit.IsZero() {
			return commit.Add(-time.Microsecond).Truncate(time.Second), nil
		}
		if err != nil || back == count {
			return time.Time{}, err
		}
	}
}

func earlier(x, y time.Time) time.Time {
	if x.Before(y) {
		return x
	}
	return y
}
