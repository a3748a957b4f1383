package instance

import (
	"fmt"

	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A server keeps working in its directory when a volume is mounted over it, or when another directory is moved into its
// place. The agent's paths then lead to other data, which it must not change on that server's behalf.

// Hidden returns an error if the server that was last observed runs in a directory to which data_dir no longer leads.
func (in *Instance) Hidden() error {
	cfg, pid := in.Config(), int(in.observedPID.Load())
	if !hiddenFrom(cfg, pid) {
		return nil
	}
	return fmt.Errorf("PostgreSQL runs on hidden data: %s was mounted over or replaced after the server's start", cfg.DataDir)
}

// hiddenFrom tells a hidden directory by the server's own lock file in it. A server that is just starting or has ended has none.
func hiddenFrom(c spec.Config, pid int) bool {
	return pid != 0 && spec.PIDFile(fmt.Sprintf("/proc/%d/cwd", pid)) == pid && !servedBy(c, pid) && !pgproc.Process{PID: pid}.Killed()
}
