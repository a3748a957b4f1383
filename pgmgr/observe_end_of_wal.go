package pgmgr

import (
	"regexp"
	"slices"
	"sync"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// replayEnd remembers the position at which a standby ran out of WAL. With a restore_command the startup process then
// cycles through the archive, pg_wal and a sleep. Most of the time its wait event is the same as when it does get WAL
// from the archive.
type replayEnd struct {
	mu      sync.Mutex
	place   ReplayPlace
	reached bool
	// commands are the runs of restore_command that were seen at that place.
	commands []int
}

// FruitlessRuns is how many runs of restore_command at one position show that the standby is cycling. A few are normal: one
// for each timeline that begins in a segment may precede reading that segment from pg_wal.
const FruitlessRuns = 8

// historyName matches a command that fetches a history file. The startup process asks for a newer timeline only after
// neither the archive nor pg_wal had the next record.
var historyName = regexp.MustCompile(`[0-9A-F]{8}\.history`)

// outOfWAL reports whether the startup process has run out of WAL at its current position.
func (e *replayEnd) outOfWAL(r MonitorRow) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if now := r.Place(); now != e.place {
		e.place, e.reached, e.commands = now, false, nil
	}
	if e.reached = e.reached || r.waitsForWAL(); e.reached {
		return true
	}
	for _, pid := range pgproc.Children(r.StartupPID) {
		if slices.Contains(e.commands, pid) && !historyName.MatchString(pgproc.TitleOf(pid)) {
			continue
		}
		e.commands = append(e.commands, pid)
		e.reached = len(e.commands) >= FruitlessRuns || historyName.MatchString(pgproc.TitleOf(pid))
	}
	return e.reached
}
