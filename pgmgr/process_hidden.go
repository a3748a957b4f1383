package pgmgr

import (
	"fmt"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A server keeps working in its directory when a volume is mounted over it, or when another directory is moved into its
// place. The agent's paths then lead to other data, which it must not change on that server's behalf. PostgreSQL
// itself uses that path for one file, the control file, and so damages the other data at its next checkpoint.

// Hidden returns an error if the server that was last observed runs in a directory to which data_dir no longer leads.
func (m *Manager) Hidden() error {
	cfg, pid := m.Config(), int(m.observedPID.Load())
	if !hiddenFrom(cfg, pid) {
		return nil
	}
	return fmt.Errorf("PostgreSQL runs on hidden data: %s was mounted over or replaced after the server's start", cfg.DataDir)
}

// hiddenFrom tells a hidden directory by the server's own lock file in it. A server that is just starting or has ended has none.
func hiddenFrom(c Config, pid int) bool {
	return pid != 0 && PIDFile(fmt.Sprintf("/proc/%d/cwd", pid)) == pid && !servedBy(c, pid) && !pgproc.Process{PID: pid}.Killed()
}

// mustOwnControl refuses stopped data whose control file is ahead of all its WAL, as a hidden server leaves it. A standby
// would stream from that checkpoint on, and silently lack all changes before it. Data without any WAL passes.
func mustOwnControl(c Config, control pgdata.Control) error {
	name := control.WALFile(control.CheckpointTL, control.CheckpointLSN)
	if begins, _ := control.SegmentStart(name); mayHoldWALAt(c.WALPath(name), begins) || disk.Exists(c.DataPath(BackupLabel)) {
		return nil
	}
	names, _ := WALFrom(c, control, 0) // PostgreSQL reports an unreadable directory itself
	if len(names) == 0 || names[len(names)-1][8:] >= name[8:] {
		return nil
	}
	return fmt.Errorf("the control file names a checkpoint at %s, but the WAL ends in segment %s: another server may have overwritten "+
		"that file, as happens when a volume is mounted over a running one; run `regent reinit`", control.CheckpointLSN, names[len(names)-1])
}
