package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// PostgreSQL follows the archive's latest timeline. That is not the cluster's if a test restore has archived it. And it
// is not the one that the cluster was on at the target, if the cluster has been restored since. In both cases the recovery
// succeeds with the wrong data. So the timeline is chosen here, by the cluster's history.

// course is the timeline that a recovery follows.
type course struct {
	// timeline is 0 if the recovery stays on the backup's, whichever that is.
	timeline events.Timeline
	lineage  pgdata.Lineage
	// system is the cluster whose timeline it is, if a repository has backups to choose from.
	system events.SystemID
	// head is the timeline that the cluster is on now, or 0 if that is unknown.
	head events.Timeline
	// ended is set if the cluster has left the timeline since the target.
	ended *departure
	// doubt says why head may not be the cluster's timeline, and elsewhere on which other timelines the target may be.
	doubt, elsewhere string
	// stray is a later timeline in the archive that is not the cluster's, or 0.
	stray events.Timeline
	// unarchived is set if the doubt is that the archive lacks the member's own timeline.
	unarchived bool
}

// includes reports whether a position of a timeline is part of the course's history.
func (c course) includes(tl events.Timeline, at events.LSN) bool {
	fork, ancestor := pgmgr.Straightened(c.lineage).ForkOf(tl)
	return c.timeline == 0 || tl == c.timeline || ancestor && at <= fork
}

// setting is recovery_target_timeline for a backup of that timeline. PostgreSQL accepts a number only if it finds the
// history file, and the archive lacks that if archiving was turned on later.
func (c course) setting(backup events.Timeline) string {
	if c.timeline == 0 || c.timeline == backup {
		return "current"
	}
	return fmt.Sprint(uint32(c.timeline))
}

func (c course) String() string {
	switch {
	case c.timeline == 0:
		return "the backup's own timeline"
	case c.ended != nil:
		return fmt.Sprintf("timeline %d, which the cluster was on at the target and has left since", c.timeline)
	}
	return fmt.Sprintf("timeline %d", c.timeline)
}

// notes are what the operator should know before the recovery.
func (c course) notes() (notes []string) {
	if c.stray != 0 {
		notes = append(notes, fmt.Sprintf("the archive's timeline %d is not the cluster's, and is ignored; a test restore may have archived it",
			c.stray))
	}
	return slices.DeleteFunc(append(notes, c.doubt, c.elsewhere), func(text string) bool { return text == "" })
}

// sighting is a time by which a timeline had begun.
type sighting struct {
	timeline events.Timeline
	at       time.Time
}

// chronology is what is known of the cluster's timelines.
type chronology struct {
	// own is zero if the member has no data, or that of another cluster than the backups.
	own     ownData
	backups []sighting
	// oldest is the earliest time to which a backup can be restored, or zero if that is unknown.
	oldest time.Time
	// archived reads a history file from the archive.
	archived func(events.Timeline) (pgdata.Lineage, bool)
	// begun has the times at which the history files were archived, if the archive can be listed.
	begun map[events.Timeline]time.Time
	// rival looks for a second history in the archive. It may be nil.
	rival func(course) rival
}

func (h chronology) inArchive(tl events.Timeline) (pgdata.Lineage, bool) {
	if tl <= 1 {
		return nil, true
	}
	return h.archived(tl)
}

// latest returns the archive's latest timeline, looking from a timeline on that is known to be there.
func (h chronology) latest(from events.Timeline) course {
	c := course{timeline: max(from, 1)}
	for _, b := range h.backups {
		c.timeline = max(c.timeline, b.timeline)
	}
	c.lineage, _ = h.inArchive(c.timeline)
	for tl := c.timeline + 1; tl <= c.timeline+1+pgmgr.WidestGap; tl++ {
		if l, there := h.inArchive(tl); there {
			c.timeline, c.lineage = tl, l
		}
	}
	return c
}

// current finds the timeline that the cluster is on. If only the archive tells, that must have one history.
func (h chronology) current() (course, error) {
	c, err := h.presumed()
	if err == nil && (h.own.Timeline == 0 || c.doubt != "") && c.timeline > 1 && h.rival != nil {
		if r := h.rival(c); r.timeline != 0 {
			return course{}, r.beside(c)
		}
	}
	return c, err
}

func (h chronology) presumed() (course, error) {
	own := h.own.Timeline
	if own == 0 {
		return h.latest(0), nil
	}
	mine, have := h.own.lineage(own)
	theirs, there := h.inArchive(own)
	if there && have && !pgdata.SameSwitches(mine, theirs) ||
		!there && !slices.ContainsFunc(h.backups, func(b sighting) bool { return b.timeline == own }) {
		c := h.latest(0)
		c.unarchived = true
		c.doubt = fmt.Sprintf("the archive doesn't have this member's timeline %d, so the recovery follows the archive's latest, %d; "+
			"what the cluster wrote on its own timeline is not restored", own, c.timeline)
		return c, nil
	}
	if there {
		mine = theirs
	}
	switch c := h.latest(own); {
	case c.timeline == own:
		return course{timeline: own, lineage: mine}, nil
	case h.own.Current:
		return course{timeline: own, lineage: mine, stray: c.timeline}, nil
	case c.includes(own, max(h.own.control.CheckpointLSN, h.own.control.MinRecoveryLSN)):
		c.doubt = fmt.Sprintf("this member may be behind the cluster, so the archive's timeline %d counts as the cluster's; "+
			"if a test restore has archived it, give --timeline %d", c.timeline, own)
		return c, nil
	default:
		return course{}, fmt.Errorf("this member has data of timeline %[1]d that the archive's timeline %[2]d lacks, and no running server "+
			"shows which is the cluster's: give --timeline %[1]d or --timeline %[2]d", own, c.timeline)
	}
}

// choose finds the course to a target. named is the operator's recovery_target_timeline, which always wins.
func (h chronology) choose(o events.RestoreOptions, named string) (course, error) {
	c, err := h.current()
	c.head = c.timeline
	switch {
	case named == "latest":
		latest := h.latest(c.head)
		latest.head = cmp.Or(c.head, latest.timeline)
		return latest, nil
	case named != "":
		tl := events.Timeline(pgmgr.Atoi(named))
		c = course{timeline: tl, head: cmp.Or(c.head, tl)} // where it was in doubt, the operator has said which is the cluster's
		c.lineage, _ = h.inArchive(c.timeline)
		return c, nil
	case c.unarchived && o.By == "":
		return c, fmt.Errorf("the archive lacks this member's timeline %d, so what the cluster wrote on it cannot be restored: "+
			"repair the archiving, or give --timeline %d to restore what the archive has", h.own.Timeline, c.timeline)
	case err != nil || o.By == "":
		return c, err
	case o.By == "time":
		return h.atTime(c, parseLogTime(o.Target))
	}
	return h.atPosition(c, o)
}

// before returns the course that the cluster was on until a departure from c. It reports whether its history is known.
func (h chronology) before(c course, d departure) (course, bool) {
	_, known := c.lineage.ForkOf(d.left)
	c.timeline, c.ended = d.left, &d
	if known {
		c.lineage = c.lineage.Before(d.left)
	} else if c.lineage, known = h.inArchive(d.left); !known {
		c.lineage, known = h.own.lineage(d.left)
	}
	return c, known
}

// atTime goes back through the restores that came after the target.
func (h chronology) atTime(c course, target time.Time) (course, error) {
	for {
		d, restored := lastDeparture(c.timeline, c.lineage)
		begun := func(s sighting) bool { return s.timeline >= d.entered && !s.at.After(target) }
		switch {
		case !restored, !d.at.IsZero() && !target.Before(d.at):
			return c, nil
		case !d.at.IsZero(), target.Before(d.notBefore):
		case slices.ContainsFunc(slices.Concat(h.backups, h.own.sightings), begun):
			return c, nil
		default:
			return c, fmt.Errorf("timeline %d began with a point-in-time recovery at an unknown time: give --timeline %d if the target is "+
				"before that recovery, or --timeline %d if it is after", d.entered, d.left, c.timeline)
		}
		var known bool
		if c, known = h.before(c, d); !known {
			return c, fmt.Errorf("the cluster was on timeline %[1]d until %[2]s, and the history file of that timeline can't be read: "+
				"give --timeline %[1]d if the target is on it, or else the timeline that the cluster was on before", d.left, LogTime(d.at))
		}
	}
}

// atPosition checks a target other than a time. It stays on the cluster's timeline, because the target doesn't say when
// it was written. After a restore, an LSN or a transaction ID may have been used twice, and then only the operator knows.
func (h chronology) atPosition(head course, o events.RestoreOptions) (course, error) {
	var others []string
	twice := false
	for c, known := head, true; known; {
		d, restored := lastDeparture(c.timeline, c.lineage)
		if !restored || !d.at.IsZero() && d.at.Before(h.oldest) {
			break
		}
		until := fmt.Sprintf("until timeline %d began", d.entered)
		if !d.at.IsZero() {
			until = "until " + LogTime(d.at.Truncate(time.Second))
		}
		abandoned, sure := d.abandoned(o)
		if twice = twice || abandoned && sure; twice || !sure {
			others = append(others, fmt.Sprintf("--timeline %d (in use %s)", d.left, until))
		}
		c, known = h.before(c, d)
	}
	if twice {
		return head, fmt.Errorf("an earlier restore has abandoned the WAL at this target, and the cluster uses the same numbers again: "+
			"give --timeline %d (in use now) or %s", head.timeline, strings.Join(others, " or "))
	}
	if len(others) > 0 {
		head.elsewhere = "if the target is in WAL that an earlier restore has abandoned, give " + strings.Join(others, " or ")
	}
	return head, nil
}

// namedTimeline returns the timeline that the operator has named, in the command or in the method's settings, or "". The
// method's "latest" is only PostgreSQL's default.
func namedTimeline(o events.RestoreOptions, settings ...string) string {
	if named := cmp.Or(settings...); o.Timeline == "" && named != "latest" {
		return named
	}
	return o.Timeline
}
