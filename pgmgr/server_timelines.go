package pgmgr

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// TimelineHistory reads the history of a timeline from this host's pg_wal, for the history key in the DCS. It returns
// one line per switch, and the last line has the file's modification time. The history of timeline 1 is empty. It
// returns ErrUnavailable if the file is missing.
func (m *Manager) TimelineHistory(tl events.Timeline) ([]events.HistoryLine, error) {
	if tl <= 1 {
		return nil, nil
	}
	path := m.Config().WALPath(pgdata.HistoryFile(tl))
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, Unavailable("read timeline history", err)
	}
	l, err := pgdata.ParseHistory(string(b))
	if err != nil {
		return nil, Broken("read timeline history", err)
	}
	if st, err := os.Stat(path); err == nil && len(l) > 0 {
		l[len(l)-1].Timestamp = st.ModTime().UTC().Format("2006-01-02T15:04:05.000000-07:00")
	}
	return l, nil
}

// SetAsideHistory renames a history file, so that recovery does not see it but an operator still can.
func SetAsideHistory(c Config, tl events.Timeline) error {
	name := pgdata.HistoryFile(tl)
	aside := fmt.Sprintf("%s.set-aside-%d", name, time.Now().UnixNano())
	if err := os.Rename(c.WALPath(name), c.WALPath(aside)); err != nil {
		return fmt.Errorf("set %s aside: %w", name, err)
	}
	return atomicfile.SyncDir(c.WALPath(""))
}

// PostgreSQL numbers a new timeline after the highest one for which it finds a history file. Two members that branch
// off one timeline without knowing of each other's promotion take the same number. pg_rewind then finds nothing to do
// between them, and the earlier one can never follow the later one. So before a promotion, history files for the
// timelines that other members have begun are put into pg_wal, as if they had been fetched from an archive.

// reservedLine is the first line of such a file, and PostgreSQL ignores it. A start as a standby removes the file,
// because it would send recovery after a timeline that no member has.
const reservedLine = reservedMark

// ReserveTimelines keeps the next promotion from reusing the number of a timeline that was begun elsewhere. lines is
// the cluster's history, starting with the server's own timeline.
func (m *Manager) ReserveTimelines(lines []events.HistoryLine) error {
	const op = "reserve timelines"
	if len(lines) == 0 {
		return nil
	}
	cfg := m.Config()
	own, ok, err := pgdata.ReadLineage(cfg.DataDir, lines[0].Timeline)
	if err == nil && !ok {
		err = errors.New("its history file is missing")
	}
	if err != nil {
		return Refused(op, fmt.Errorf("history of timeline %d: %w", lines[0].Timeline, err))
	}
	var b strings.Builder
	b.WriteString(reservedLine)
	for _, l := range own {
		fmt.Fprintf(&b, "%d\t%s\t%s\n", l.Timeline, l.LSN, l.Reason)
	}
	for _, l := range lines {
		fmt.Fprintf(&b, "%d\t%s\t%s\n", l.Timeline, l.LSN, strings.Join(strings.Fields(l.Reason), " "))
		path := cfg.WALPath(pgdata.HistoryFile(l.Timeline + 1))
		if _, err := os.Lstat(path); err == nil {
			continue
		}
		// When a WAL directory is emptied, this temporary name is recognized (see walName).
		if err := atomicfile.WriteVia(path, ".tmp", []byte(b.String()), modeFor(cfg, path)); err != nil {
			return Unavailable(op, err)
		}
	}
	return Unavailable(op, atomicfile.SyncDir(cfg.WALPath(""))) // for the files of an interrupted call
}

// ReserveUpTo reserves all numbers after the server's own timeline, up to last. Where those timelines begin is not known. Their files
// name a position that recovery has passed, so that it doesn't follow them.
func (m *Manager) ReserveUpTo(own, last events.Timeline) error {
	if own == 0 || last <= own {
		return nil
	}
	passed := events.LSN(1)
	if lineage, _, _ := pgdata.ReadLineage(m.Config().DataDir, own); len(lineage) > 0 { // ReserveTimelines reports an error
		passed = lineage[len(lineage)-1].LSN
	}
	var lines []events.HistoryLine
	for tl := own; tl < last; tl++ {
		lines = append(lines, events.HistoryLine{Timeline: tl, LSN: passed, Reason: "reserved"})
	}
	return m.ReserveTimelines(lines)
}

func isReserved(c Config, tl events.Timeline) bool {
	b, _ := os.ReadFile(c.WALPath(pgdata.HistoryFile(tl))) // PostgreSQL reports an unreadable one
	return strings.HasPrefix(string(b), reservedLine)
}

// dropReserved removes the reservations of a promotion that did not happen. Those below a real timeline stay: standbys request them,
// and recovery searches from the control file's timeline only up to the first missing number.
func (m *Manager) dropReserved(c pgdata.Control) {
	cfg := m.Config()
	newer, err := pgdata.NewerHistories(cfg.DataDir, c.Timeline())
	if err != nil {
		return // dropHalfReceived logs it
	}
	for _, tl := range slices.Backward(slices.Sorted(maps.Keys(newer))) {
		if !isReserved(cfg, tl) {
			return
		}
		if err := os.Remove(cfg.WALPath(pgdata.HistoryFile(tl))); err != nil && !errors.Is(err, os.ErrNotExist) {
			m.Log.Warn("cannot remove the history file of a reserved timeline", "timeline", uint32(tl), "err", err)
		}
	}
}
