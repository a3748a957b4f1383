package pgmgr

import (
	"fmt"
	"os"
	"path/filepath"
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
	path := filepath.Join(m.config().DataDir, "pg_wal", pgdata.HistoryFile(tl))
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, asUnavailable("read timeline history", err)
	}
	l, err := pgdata.ParseHistory(string(b))
	if err != nil {
		return nil, asBroken("read timeline history", err)
	}
	if st, err := os.Stat(path); err == nil && len(l) > 0 {
		l[len(l)-1].Timestamp = st.ModTime().UTC().Format("2006-01-02T15:04:05.000000-07:00")
	}
	return l, nil
}

// setAsideHistory renames a history file, so that recovery does not see it but an operator still can.
func (c Config) setAsideHistory(tl events.Timeline) error {
	dir := filepath.Join(c.DataDir, "pg_wal")
	name := pgdata.HistoryFile(tl)
	aside := fmt.Sprintf("%s.set-aside-%d", name, time.Now().UnixNano())
	if err := os.Rename(filepath.Join(dir, name), filepath.Join(dir, aside)); err != nil {
		return fmt.Errorf("set %s aside: %w", name, err)
	}
	return atomicfile.SyncDir(dir)
}
