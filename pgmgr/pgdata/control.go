package pgdata

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// The values of Control.State that decisions depend on.
const (
	StateShutDown           = "shut down"
	StateShutDownInRecovery = "shut down in recovery"
	StateInProduction       = "in production"
	StateCrashRecovery      = "in crash recovery"
	stateArchiveRecovery    = "in archive recovery"
)

// Control is what pg_controldata says about a data directory.
type Control struct {
	SystemID       events.SystemID
	State          string
	CheckpointLSN  events.LSN // the START of the last checkpoint's record
	RedoLSN        events.LSN // where the last checkpoint began
	CheckpointTL   events.Timeline
	MinRecoveryLSN events.LSN
	MinRecoveryTL  events.Timeline
	BackupStartLSN events.LSN
	ShutdownAt     int64 // the time of the last checkpoint in Unix seconds, if that was a shutdown checkpoint

	MaxConnections, MaxWorkerProcesses, MaxWALSenders int
	MaxPreparedXacts, MaxLocksPerXact                 int

	WALLogHints     bool
	ChecksumVersion int
	WALBlockSize    int
	WALSegmentSize  int
}

// Clean reports whether the server was stopped so that its tools accept the
// directory without crash recovery.
func (c Control) Clean() bool {
	return c.State == StateShutDown || c.State == StateShutDownInRecovery
}

// WasStandby reports whether the server was last run in recovery, so that starting
// it as a primary would fork history without a new timeline.
func (c Control) WasStandby() bool {
	return c.State == StateShutDownInRecovery || c.State == stateArchiveRecovery
}

// Timeline returns the newest timeline of which the directory holds changes. A promoted server records its new timeline
// in the minimum recovery point at once, but in the checkpoint only with its first checkpoint. pg_rewind before
// PostgreSQL 16 reads only the latter (S23).
func (c Control) Timeline() events.Timeline { return max(c.CheckpointTL, c.MinRecoveryTL) }

// CanRewind reports whether pg_rewind can find all changed pages here.
func (c Control) CanRewind() bool { return c.WALLogHints || c.ChecksumVersion > 0 }

// Limit is a parameter that a hot standby must have at least as high as its primary.
type Limit struct {
	Name  string
	Value int
}

// StandbyLimits are the primary's values of all such parameters, as far as the WAL has been replayed.
func (c Control) StandbyLimits() []Limit {
	return []Limit{
		{"max_connections", c.MaxConnections},
		{"max_worker_processes", c.MaxWorkerProcesses},
		{"max_wal_senders", c.MaxWALSenders},
		{"max_prepared_transactions", c.MaxPreparedXacts},
		{"max_locks_per_transaction", c.MaxLocksPerXact},
	}
}

// StandbyLimitNames names the parameters that a hot standby must have at least as high as its primary.
func StandbyLimitNames() (names []string) {
	for _, limit := range (Control{}).StandbyLimits() {
		names = append(names, limit.Name)
	}
	return names
}

// ErrTornControl means that the control file is damaged, or was read while the server wrote it.
var ErrTornControl = errors.New("checksum of pg_control is wrong")

// ParseControl reads the output of pg_controldata in the C locale. Fields that
// a version lacks stay zero; those that every version has must be there.
func ParseControl(out string) (Control, error) {
	// From PostgreSQL 17 on the warning's first word is in lower case.
	if strings.Contains(strings.ToUpper(out), "WARNING:") && strings.Contains(out, "CRC") {
		return Control{}, ErrTornControl
	}
	values := map[string]string{}
	for line := range strings.Lines(out) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			values[name] = strings.TrimSpace(value)
		}
	}
	p := controlParser{values: values}
	c := Control{
		SystemID:           events.SystemID(p.text("Database system identifier")),
		State:              p.text("Database cluster state"),
		CheckpointLSN:      p.lsn("Latest checkpoint location"),
		RedoLSN:            p.lsn("Latest checkpoint's REDO location"),
		CheckpointTL:       events.Timeline(p.number("Latest checkpoint's TimeLineID")),
		MinRecoveryLSN:     p.lsn("Minimum recovery ending location"),
		MinRecoveryTL:      events.Timeline(p.number("Min recovery ending loc's timeline")),
		BackupStartLSN:     p.lsn("Backup start location"),
		MaxConnections:     p.number("max_connections setting"),
		MaxWorkerProcesses: p.number("max_worker_processes setting"),
		MaxWALSenders:      p.number("max_wal_senders setting"),
		MaxPreparedXacts:   p.number("max_prepared_xacts setting"),
		MaxLocksPerXact:    p.number("max_locks_per_xact setting"),
		WALLogHints:        p.text("wal_log_hints setting") == "on",
		ChecksumVersion:    p.number("Data page checksum version"),
		WALBlockSize:       p.size("WAL block size"),
		WALSegmentSize:     p.size("Bytes per WAL segment"),
	}
	if p.err != nil {
		return Control{}, fmt.Errorf("parse pg_controldata: %w", p.err)
	}
	at, err := time.ParseInLocation(time.ANSIC, values["Time of latest checkpoint"], time.Local)
	if err == nil && c.RedoLSN == c.CheckpointLSN {
		c.ShutdownAt = at.Unix()
	}
	// A recent pgBackRest restores the checkpoint as 0/DEAD, so that the backup can't start without its label.
	c.CheckpointLSN = max(c.CheckpointLSN, c.RedoLSN)
	return c, nil
}

// controlParser takes values out of the output and keeps the first error.
type controlParser struct {
	values map[string]string
	err    error
}

func (p *controlParser) text(name string) string {
	v, ok := p.values[name]
	if !ok && p.err == nil {
		p.err = fmt.Errorf("no line %q", name)
	}
	return v
}

func (p *controlParser) number(name string) int {
	n, err := strconv.ParseInt(p.text(name), 10, 64)
	if err != nil && p.err == nil {
		p.err = fmt.Errorf("%s: %w", name, err)
	}
	return int(n)
}

// size parses a size that is used as a divisor, and checks its range.
func (p *controlParser) size(name string) int {
	n := p.number(name)
	if (n < 1<<10 || n > 1<<30 || n&(n-1) != 0) && p.err == nil {
		p.err = fmt.Errorf("%s: %d is not a power of two between 1 kB and 1 GB", name, n)
	}
	return n
}

func (p *controlParser) lsn(name string) events.LSN {
	l, err := events.ParseLSN(p.text(name))
	if err != nil && p.err == nil {
		p.err = fmt.Errorf("%s: %w", name, err)
	}
	return l
}

// StoppedInCrashRecovery reports whether a primary was shut down before it had finished crash recovery. The state then
// looks like a standby's, but no minimum recovery point says how far its pages were changed.
func (c Control) StoppedInCrashRecovery() bool {
	return c.State == StateShutDownInRecovery && c.MinRecoveryLSN == 0
}
