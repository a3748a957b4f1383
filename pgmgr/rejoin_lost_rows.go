package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/lost"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	// The counting of lost commits gets countAtLeast, and a second more for each countRate bytes of WAL, up to countAtMost.
	// In strict mode, commits may be waiting for this member meanwhile.
	countAtLeast, countAtMost = 5 * time.Second, 30 * time.Second
	countRate                 = 4 << 20
	// readerSegments is the free space in pg_wal without which no rows are read.
	readerSegments = 4
	// rowsDir is the directory with the saved rows, in a copy of diverged WAL.
	rowsDir = "rows"
	// readingFile, beside it, has a byte for each reading of the rows that has begun and not returned.
	readingFile = "reading"
)

// loss is what a member is about to discard.
type loss struct {
	events.GivenUp
	wal     lost.WAL
	commits lost.Commits
}

// OwnWAL returns a reader of the stopped server's WAL.
func (m *Manager) OwnWAL(history pgdata.WALHistory, sizes pgdata.Control) lost.WAL {
	cfg := m.Config()
	return lost.WAL{
		WALDir: cfg.WALPath(""), RunDir: cfg.RunDir, Version: cfg.DataVersion(), History: history, Sizes: sizes,
		Dump: func(ctx context.Context, args, env []string, stdout, stderr io.Writer) error {
			_, err := m.RunTool(ctx, Tool{Name: "pg_waldump", Args: args, Env: env, Stdout: stdout, Stderr: stderr})
			return err
		},
	}
}

// measureLoss finds the end of the diverged WAL, and its commits. names are the segments from the fork on.
func (m *Manager) measureLoss(ctx context.Context, c pgdata.Control, d events.Divergence, names []string) loss {
	l := loss{Timeline: d.LocalTimeline, Fork: d.ForkLSN, End: d.ForkLSN, LocalCommit: commitsLocally(m.Config())}
	lineage, _, err := pgdata.ReadLineage(m.Config().DataDir, d.LocalTimeline)
	own := pgdata.WALHistory{Timeline: d.LocalTimeline, Lineage: Straightened(lineage), Size: events.LSN(c.WALSegmentSize)}
	l.wal = m.OwnWAL(own, c)
	l.wal.Fork = d.ForkLSN
	l.wal.Foreign = m.Config().DataVersion() > lost.NewestDecoded || walread.Foreign(ctx, m.Config().WALPath(""), c)
	for _, name := range slices.Backward(names) {
		at, _ := own.Start(name)
		switch tl := pgdata.ParseTimelineHex(name[:8]); {
		case tl > d.LocalTimeline && tl != d.UpstreamTimeline:
			err = errors.New("pg_wal has a later timeline, which this member has not replayed")
		case name == own.Segment(at) && l.wal.Last == 0: // the newest may hold only the tail of a record
			r, unread := m.lastRecord(ctx, c, name)
			err = cmp.Or(err, unread)
			l.wal.Last, l.End = r.Start, max(l.End, r.End)
		}
	}
	switch {
	case err != nil:
	case d.ForkUnsure:
		err = errors.New("the position of the fork is not certain")
	case l.wal.Last == 0:
		err = errors.New("the end of the WAL was not found")
	case !reachesControl(c, l.wal.Last, l.End):
		err = fmt.Errorf("the WAL can't be read beyond %s, and the control file shows that there was more", l.End)
	default:
		ctx, cancel := context.WithTimeout(ctx, min(countAtLeast+time.Duration(l.Bytes()/countRate)*time.Second, countAtMost))
		defer cancel()
		l.commits, err = l.wal.Commits(ctx)
	}
	if err != nil {
		m.Log.Warn("cannot count the commits in the diverged WAL", "err", err)
	} else {
		l.Commits = l.commits.Counted()
	}
	return l
}

// commitsLocally reports whether the files set synchronous_commit so that commits wait for no standby, despite synchronous mode.
// They also show a change that the agent had no time to publish.
func commitsLocally(c Config) bool {
	value := c.allConf().setting("synchronous_commit")
	return c.Sync && slices.Contains([]string{"local", "off", "false", "no", "0"}, strings.ToLower(value))
}

// endsBefore reports whether the local WAL is known to end before the fork. A former primary has then been rolled back, so
// that it can follow doesn't show that nothing was lost.
func (m *Manager) endsBefore(ctx context.Context, local localPosition, fork events.LSN) bool {
	if local.answered || local.lsn >= fork {
		return local.lsn < fork
	}
	names, err := WALFrom(m.Config(), local.control, fork-1)
	last := local.control.WALFile(local.timeline, fork-1)
	if err != nil || !slices.Contains(names, last) {
		return err == nil
	}
	r, _ := m.lastRecord(ctx, local.control, last) // zero if it is unreadable, or has only the tail of a record
	return r.End > 0 && r.End < fork
}

// reachesControl reports whether WAL that ends with this record has all that the control file refers to.
func reachesControl(c pgdata.Control, start, end events.LSN) bool {
	return start >= c.CheckpointLSN && end >= c.MinRecoveryLSN
}

// saveRows saves the rows of the lost commits beside the copy of the WAL. The directory must be fit for pg_rewind, and may need
// crash recovery afterwards. Acknowledged commits are worth the delay even if strict mode waits for this member.
func (m *Manager) saveRows(ctx context.Context, l loss, acknowledged bool) events.SavedRows {
	cfg, reading := m.Config(), filepath.Join(l.Folder, readingFile)
	died, _ := os.ReadFile(reading) // as a rule there is none
	switch {
	case cfg.SaveLostRows <= 0:
		return events.SavedRows{Why: "regent.save_lost_rows is 0"}
	case cfg.Sync && !acknowledged && !l.LocalCommit:
		return events.SavedRows{Why: "the cluster is in synchronous mode"}
	case delaysReplay(cfg) && m.IsStandbyDir(): // it would first have to replay all that it has held back
		return events.SavedRows{Why: "this is a delayed replica"}
	case len(died) >= 2: // the reading may be the cause, as by its memory, and then the member would never rejoin
		return events.SavedRows{Why: "the agent died twice while it read them"}
	}
	if err := disk.Room(cfg.WALPath(""), readerSegments/2*int64(l.wal.History.Size)); err != nil {
		return m.rowsNotSaved(err, "pg_wal has too little free space")
	}
	// A primary that was cut off has run as a standby since. Killing its recovery would only make it start again.
	err := m.RecoverAlone(ctx)
	if err != nil {
		return m.rowsNotSaved(err, "PostgreSQL could not be run to read them")
	}
	m.Log.Info("saving the rows of the lost commits", "commits", l.commits.Found(), "limit", cfg.SaveLostRows)
	s := lost.Saver{
		WAL: l.wal, Commits: l.commits, Dir: filepath.Join(l.Folder, rowsDir), Limit: cfg.SaveLostRows,
		Bytes: divergedBytes, Member: cfg.Name,
		SingleUser: func(ctx context.Context, database string, settings []string, stdin io.Reader, stdout, stderr io.Writer) error {
			_, err := m.singleUser(ctx, database, settings, Tool{Stdin: stdin, Stdout: stdout, Stderr: stderr})
			return err
		},
	}
	var rows events.SavedRows
	if err = disk.WritePrivate(reading, append(died, '\n')); err == nil {
		rows, err = s.Save(ctx)
		_ = os.Remove(reading) // else it counts as a death
	}
	if err != nil {
		return m.rowsNotSaved(err, "their files could not be written")
	}
	return rows
}

func (m *Manager) rowsNotSaved(err error, why string) events.SavedRows {
	m.Log.Warn("cannot save the rows of the lost commits", "err", err)
	return events.SavedRows{Why: why}
}
