package pgmgr

import (
	"regexp"
	"slices"
	"sync"
	"syscall"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// replayEnd remembers the position at which a standby ran out of WAL. With a restore_command the startup process then
// cycles through the archive, pg_wal and a sleep. Most of the time its wait event is the same as when it does get WAL
// from the archive.
type replayEnd struct {
	mu      sync.Mutex
	place   replayPlace
	reached bool
	// commands are the runs of restore_command that were seen at that place.
	commands []int
}

// replayPlace is how far a server has replayed since it was started.
type replayPlace struct {
	startedAt string
	replayed  lsnText
}

func (r monitorRow) place() replayPlace { return replayPlace{r.StartedAt, r.Replayed} }

// fruitless is how many runs of restore_command at one position show that the standby is cycling. A few are normal: one
// for each timeline that begins in a segment may precede reading that segment from pg_wal.
const fruitless = 8

// historyName matches a command that fetches a history file. The startup process asks for a newer timeline only after
// neither the archive nor pg_wal had the next record.
var historyName = regexp.MustCompile(`[0-9A-F]{8}\.history`)

// outOfWAL reports whether the startup process has run out of WAL at its current position.
func (e *replayEnd) outOfWAL(r monitorRow, dataDir string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if now := r.place(); now != e.place {
		e.place, e.reached, e.commands = now, false, nil
	}
	if e.reached = e.reached || r.waitsForWAL(); e.reached {
		return true
	}
	for _, pid := range pgproc.WorkingIn(dataDir) {
		if pgproc.StatOf(pid).Parent != r.StartupPID ||
			slices.Contains(e.commands, pid) && !historyName.MatchString(pgproc.TitleOf(pid)) {
			continue
		}
		e.commands = append(e.commands, pid)
		e.reached = len(e.commands) >= fruitless || historyName.MatchString(pgproc.TitleOf(pid))
	}
	return e.reached
}

// PollsSlowly reports whether a standby waits PostgreSQL's default wal_retrieve_retry_interval before it retries its
// upstream. That is so if it has a restore_command, which a shorter interval would run almost continuously.
func (m *Manager) PollsSlowly() bool { return m.config().standbyRestoreCommand() != "" }

// RetryUpstream has a standby that waits for wal_retrieve_retry_interval try its archive and its upstream now.
func (m *Manager) RetryUpstream() { m.config().signalProcess(pgproc.KindStartup, syscall.SIGHUP) }
