package restore

import (
	"cmp"
	"context"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// ownData is what a member's data says about the cluster's history. It is read from files and processes, because a
// restore must work without a server, and one beside production has no login.
type ownData struct {
	dir     string
	control pgdata.Control
	nextXID uint32
	// checkpointed is when its last checkpoint began.
	checkpointed time.Time
	Timeline     events.Timeline
	// Current is set if the cluster is known to be on that timeline. Otherwise the member may be behind.
	Current bool
	// sightings are the times at which the member's history files were written or copied.
	sightings []sighting
}

var (
	nextXIDLine        = regexp.MustCompile(`NextXID: +\d+:(\d+)`)
	checkpointTimeLine = regexp.MustCompile(`Time of latest checkpoint: +(.*)`)
)

// checkpointOf reads the control file of a data directory, with the next transaction ID and the time of its checkpoint.
func (m *Restorer) checkpointOf(ctx context.Context, dir string) (c pgdata.Control, nextXID uint32, at time.Time, err error) {
	out, err := m.RunTool(ctx, pgmgr.Tool{Name: "pg_controldata", Args: []string{"-D", dir}, Env: []string{"TZ=UTC"}})
	if err != nil {
		return c, 0, at, err
	}
	if found := nextXIDLine.FindStringSubmatch(out); found != nil {
		xid, _ := strconv.ParseUint(found[1], 10, 32) // the pattern lets only digits through
		nextXID = uint32(xid)
	}
	if found := checkpointTimeLine.FindStringSubmatch(out); found != nil {
		at, _ = time.Parse(time.ANSIC, found[1]) // callers check for zero
	}
	c, err = pgdata.ParseControl(out)
	return c, nextXID, at, err
}

// ReadOwn reads the data that a restore replaces, or runs beside. The result is zero if there is none, or it is unreadable.
func (m *Restorer) ReadOwn(ctx context.Context, o events.RestoreOptions) ownData {
	data := pgmgr.Config{DataDir: cmp.Or(o.OldData, m.Config().DataDir)}
	control, nextXID, at, err := m.checkpointOf(ctx, data.DataDir)
	if err != nil && data.DataVersion() != 0 { // a running server may have been writing the file
		control, nextXID, at, err = m.checkpointOf(ctx, data.DataDir)
	}
	if err != nil {
		return ownData{}
	}
	own := ownData{dir: data.DataDir, control: control, nextXID: nextXID, checkpointed: at, Timeline: max(control.Timeline(), o.OldTimeline)}
	names, _ := pgmgr.ArchivableIn(data.DataPath("pg_wal")) // then the control file has to do
	for _, name := range names {
		tl := pgdata.ParseTimelineHex(name[:min(8, len(name))])
		if pgdata.SegmentName.MatchString(name) { // the control file follows a promotion only at the next checkpoint
			own.Timeline = max(own.Timeline, tl)
		} else if info, err := os.Stat(data.WALPath(name)); err == nil && pgdata.IsHistory(name) {
			own.sightings = append(own.sightings, sighting{tl, info.ModTime()})
		}
	}
	own.Current = o.OldTimeline != 0 || slices.ContainsFunc(pgproc.WorkingIn(data.DataDir), func(pid int) bool {
		title := pgproc.TitleOf(pid)
		return strings.Contains(title, "walwriter") && control.State == pgdata.StateInProduction ||
			strings.Contains(title, "walreceiver") && strings.Contains(title, "streaming")
	})
	return own
}

// of returns the data if it belongs to that cluster, and otherwise zero.
func (d ownData) of(system events.SystemID) ownData {
	if d.control.SystemID != system {
		return ownData{}
	}
	return d
}

func (d ownData) lineage(tl events.Timeline) (pgdata.Lineage, bool) {
	if d.dir == "" {
		return nil, false
	}
	l, ok, _ := pgdata.ReadLineage(d.dir, tl) // unreadable is as good as missing
	return l, ok
}
