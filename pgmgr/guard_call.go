package pgmgr

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// slowFrom is how long a call must deliver nothing to count as slow.
const slowFrom = 500 * time.Millisecond

// restoreCall is a run of restore_command. Its pid is 0 if there is none.
type restoreCall struct {
	events.ArchiveCall
	pid int
}

var walFileIn = regexp.MustCompile(`\b[0-9A-F]{8}(\.history|[0-9A-F]{16})\b`)

// restoreCallOf finds the call by the startup process's child, which works on every version and without a session.
func restoreCallOf(c Config, startup int) restoreCall {
	const clockTick = 10 * time.Millisecond
	for _, pid := range pgproc.Children(startup) {
		title, stat := pgproc.TitleOf(pid), pgproc.StatOf(pid)
		endCommand := !strings.Contains(title, "/RECOVERY") && !disk.Exists(c.DataPath(StandbySignal)) // recovery_end_command
		if stat.PPID != startup || endCommand {
			continue
		}
		found := restoreCall{pid: pid}
		found.Guarded, found.For = strings.Contains(title, endable), time.Duration(mono.Now())-time.Duration(stat.Starttime)*clockTick
		if !strings.Contains(c.StandbyRestoreCommand(), "%r") && title != pgproc.TitleOf(startup) || found.Guarded { // else it may be another
			found.File = walFileIn.FindString(title)
		}
		for _, target := range []string{"RECOVERYXLOG", "RECOVERYXLOG.pgbackrest.tmp"} {
			if file, err := os.Stat(c.WALPath(target)); err == nil && file.Size() > 0 {
				found.For = min(found.For, time.Since(file.ModTime()).Abs())
			}
		}
		return found
	}
	return restoreCall{}
}

// slowCall returns the call that recovery waits for, if it is slow. startup is the pid of that process, or 0 if it isn't known.
func slowCall(c Config, startup int) events.ArchiveCall {
	if startup == 0 {
		startup = auxiliaryPID(c, pgproc.KindStartup)
	}
	if found := restoreCallOf(c, startup); found.For >= slowFrom {
		return found.ArchiveCall
	}
	return events.ArchiveCall{}
}

// end makes a guarded call report a missing file. Its shell acts on the signal once the command is dead.
func (c restoreCall) end() {
	caught, _ := strconv.ParseUint(pgproc.Field(pgproc.Process{PID: c.pid}.Read("status"), "SigCgt"), 16, 64)
	if c.Guarded && caught&(1<<(syscall.SIGUSR1-1)) != 0 && syscall.Kill(c.pid, syscall.SIGUSR1) == nil {
		killBelow(c.pid)
	}
}

// killBelow kills all descendants, so that none writes to the file that the next call uses. They share the startup process's group.
func killBelow(pid int) {
	for _, child := range pgproc.Children(pid) {
		_ = syscall.Kill(child, syscall.SIGSTOP) // so that it starts no other; fine if it is gone
		killBelow(child)
		_ = syscall.Kill(child, syscall.SIGKILL)
	}
}
