// Package proc reads the kernel's process table in /proc.
package proc

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Process holds the fields of /proc/PID/stat that the keeper needs.
type Process struct {
	PID, Parent int
	Session     int            // the pid of the session leader
	State       byte           // 'Z' is a zombie: it can't run any more
	Started     events.Instant // since boot, to a hundredth of a second
	// KilledProgram is set if the process is not PostgreSQL's, and has been killed or is exiting.
	KilledProgram bool
}

// List lists all processes. It reads only /proc/PID/stat, which the
// kernel answers without taking a process's memory lock: a process that hangs in
// its storage can't hang the keeper.
func List() ([]Process, error) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	defer func() { _ = dir.Close() }() // read only
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	procs := make([]Process, 0, len(names))
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			if p, ok := Read(pid); ok {
				procs = append(procs, p)
			}
		}
	}
	return procs, nil
}

// Read reads one process. It returns false if the process is gone.
func Read(pid int) (Process, bool) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Process{}, false
	}
	// The name in parentheses may contain anything, so parse from the last parenthesis. Field 3 is the state, 4 the
	// parent, 6 the session, 9 the flags, 22 the start time in 1/100 s, and 31 the pending signals.
	end := bytes.LastIndexByte(b, ')')
	fields := bytes.Fields(b[end+1:])
	if end < 0 || len(fields) < 29 {
		return Process{}, false
	}
	ppid, err1 := strconv.Atoi(string(fields[1]))
	session, err2 := strconv.Atoi(string(fields[3]))
	ticks, err3 := strconv.ParseInt(string(fields[19]), 10, 64)
	if err1 != nil || err2 != nil || err3 != nil {
		return Process{}, false
	}
	const tick = 10_000_000 // USER_HZ is 100 on every Linux that Go runs on
	return Process{
		PID: pid, Parent: ppid, Session: session, State: fields[0][0], Started: events.Instant(ticks * tick),
		KilledProgram: killed(fields[6], fields[28]) && isOtherProgram(pid, string(b[bytes.IndexByte(b, '(')+1:end])),
	}, true
}

// killed reports whether a process with these flags and pending signals will never run its own code again.
func killed(flags, pending []byte) bool {
	const exiting = 0x4 // PF_EXITING
	set, _ := strconv.ParseUint(string(flags), 10, 64)
	signals, _ := strconv.ParseUint(string(pending), 10, 64)
	return set&exiting != 0 || signals&(1<<(unix.SIGKILL-1)) != 0
}

// isOtherProgram goes by the name if the process has lost its exe link. The kernel cuts a long name, which then tells nothing.
func isOtherProgram(pid int, name string) bool {
	const longestName = 15
	if exe := Link(pid, "exe"); exe != "" {
		return !keeper.IsServer(exe)
	}
	return len(name) < longestName && !keeper.IsServer(name)
}

// Abandoned reports whether the process is a killed program that waits in the kernel, as archive_command does on a hung volume.
// It may stay for ever, and holds nothing that the next server needs.
func (p Process) Abandoned() bool { return p.KilledProgram && (p.State == 'D' || p.State == 'Z') }

// Children returns the direct children of a process, as the kernel lists them. It returns none if the process is gone,
// or if the kernel lacks CONFIG_PROC_CHILDREN.
func Children(pid int) []int {
	at := strconv.Itoa(pid)
	b, err := os.ReadFile("/proc/" + at + "/task/" + at + "/children")
	if err != nil {
		return nil
	}
	var found []int
	for field := range bytes.FieldsSeq(b) {
		if child, err := strconv.Atoi(string(field)); err == nil {
			found = append(found, child)
		}
	}
	return found
}

// Descendants returns all processes below the given ones, not including those.
func Descendants(procs []Process, of ...int) []Process {
	children := make(map[int][]Process, len(procs))
	for _, p := range procs {
		children[p.Parent] = append(children[p.Parent], p)
	}
	var found []Process
	queue := of
	for len(queue) > 0 {
		next := children[queue[0]]
		queue = queue[1:]
		for _, p := range next {
			found = append(found, p)
			queue = append(queue, p.PID)
		}
	}
	return found
}

// RunsIn reports whether pid is a PostgreSQL process whose working directory is dir. That is true of every process of a
// server (safety rule S1), but not of an administrator's shell in the data directory. An exiting process loses its exe
// Link before its sockets and its working directory, and counts until it has lost them all. Reading the two links does
// not touch the file system that they point into.
func RunsIn(pid int, dir string) bool {
	if Link(pid, "cwd") != dir {
		return false
	}
	exe := Link(pid, "exe")
	return exe == "" || keeper.IsServer(exe)
}

// OwnedByOtherUser reports whether a process belongs to another user.
func OwnedByOtherUser(pid int) bool { return unix.Kill(pid, 0) == unix.EPERM }

// Link reads a link in /proc/PID. It returns "" if the process is gone, is exiting, or belongs to another user. A
// target that has been removed or replaced is returned under its old name.
func Link(pid int, name string) string {
	target, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/" + name)
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(target, " (deleted)")
}

// Title returns a process's command line up to the first NUL, which is where PostgreSQL writes the process title.
// Consecutive blanks are collapsed, because PostgreSQL 12 leaves room for a user, a database and an address even if
// there are none. Unlike the other functions in this package, Title can block, if the process hangs with its memory
// locked.
func Title(pid int) string {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	if err != nil {
		return ""
	}
	b, _, _ = bytes.Cut(b, []byte{0})
	return strings.Join(strings.Fields(string(b)), " ")
}
