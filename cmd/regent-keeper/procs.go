package main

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

// process holds the fields of /proc/PID/stat that the keeper needs.
type process struct {
	pid, ppid int
	session   int            // the pid of the session leader
	state     byte           // 'Z' is a zombie: it can't run any more
	started   events.Instant // since boot, to a hundredth of a second
}

// readProcesses lists all processes. It reads only /proc/PID/stat, which the
// kernel answers without taking a process's memory lock: a process that hangs in
// its storage can't hang the keeper.
func readProcesses() ([]process, error) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	defer func() { _ = dir.Close() }() // read only
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	procs := make([]process, 0, len(names))
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			if p, ok := readProcess(pid); ok {
				procs = append(procs, p)
			}
		}
	}
	return procs, nil
}

// readProcess reads one process. It returns false if the process is gone.
func readProcess(pid int) (process, bool) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return process{}, false
	}
	// The name in parentheses may contain anything, so parse from the last parenthesis. Field 3 is the state, 4 the
	// parent, 6 the session, and 22 the start time in 1/100 s.
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(fields) < 20 {
		return process{}, false
	}
	ppid, err1 := strconv.Atoi(string(fields[1]))
	session, err2 := strconv.Atoi(string(fields[3]))
	ticks, err3 := strconv.ParseInt(string(fields[19]), 10, 64)
	if err1 != nil || err2 != nil || err3 != nil {
		return process{}, false
	}
	const tick = 10_000_000 // USER_HZ is 100 on every Linux that Go runs on
	return process{
		pid: pid, ppid: ppid, session: session, state: fields[0][0], started: events.Instant(ticks * tick),
	}, true
}

// children returns the direct children of a process, as the kernel lists them. It returns none if the process is gone,
// or if the kernel lacks CONFIG_PROC_CHILDREN.
func children(pid int) []int {
	at := strconv.Itoa(pid)
	b, err := os.ReadFile("/proc/" + at + "/task/" + at + "/children")
	if err != nil {
		return nil
	}
	var found []int
	for _, field := range bytes.Fields(b) {
		if child, err := strconv.Atoi(string(field)); err == nil {
			found = append(found, child)
		}
	}
	return found
}

// descendants returns all processes below the given ones, not including those.
func descendants(procs []process, of ...int) []process {
	children := make(map[int][]process, len(procs))
	for _, p := range procs {
		children[p.ppid] = append(children[p.ppid], p)
	}
	var found []process
	queue := of
	for len(queue) > 0 {
		next := children[queue[0]]
		queue = queue[1:]
		for _, p := range next {
			found = append(found, p)
			queue = append(queue, p.pid)
		}
	}
	return found
}

// runsIn reports whether pid is a PostgreSQL process whose working directory is dir. That is true of every process of a
// server (safety rule S1), but not of an administrator's shell in the data directory. An exiting process loses its exe
// link before its sockets and its working directory, and counts until it has lost them all. Reading the two links does
// not touch the file system that they point into.
func runsIn(pid int, dir string) bool {
	if link(pid, "cwd") != dir {
		return false
	}
	exe := link(pid, "exe")
	return exe == "" || keeper.IsServer(exe)
}

// ownedByOtherUser reports whether a process belongs to another user.
func ownedByOtherUser(pid int) bool { return unix.Kill(pid, 0) == unix.EPERM }

// link reads a link in /proc/PID. It returns "" if the process is gone, is exiting, or belongs to another user. A
// target that has been removed or replaced is returned under its old name.
func link(pid int, name string) string {
	target, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/" + name)
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(target, " (deleted)")
}

// title returns a process's command line up to the first NUL, which is where PostgreSQL writes the process title.
// Consecutive blanks are collapsed, because PostgreSQL 12 leaves room for a user, a database and an address even if
// there are none. Unlike the other functions in this file, title can block, if the process hangs with its memory
// locked.
func title(pid int) string {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	if err != nil {
		return ""
	}
	b, _, _ = bytes.Cut(b, []byte{0})
	return strings.Join(strings.Fields(string(b)), " ")
}
