// Package proc reads the kernel's process table in /proc.
package proc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Process holds what the keeper needs to know of a process.
type Process struct {
	PID, Parent int
	Session     int            // the pid of the session leader
	State       byte           // 'Z' is a zombie: it can't run any more
	Started     events.Instant // since boot, to a hundredth of a second
	Dir         string         // the working directory; empty for a zombie, and for another user's process
	// KilledProgram is set if the process is not PostgreSQL's, and has been killed or is exiting.
	KilledProgram bool
}

// The directory stays open, so that the keeper finds what it must kill even if it can open no file.
var (
	table, _ = os.Open("/proc") // after an error, each use fails
	tableMu  sync.Mutex
)

// List lists all processes, except those that the mount option hidepid hides. After an error the list proves no absence, but it
// still has what could be read.
//
// The kernel answers without taking a process's memory lock: a process that hangs in its storage can't hang the keeper.
func List() (procs []Process, err error) {
	tableMu.Lock()
	_, err = table.Seek(0, io.SeekStart)
	names, unlisted := table.Readdirnames(-1)
	tableMu.Unlock()
	err = cmp.Or(err, unlisted)
	for _, name := range names {
		if pid, _ := strconv.Atoi(name); pid > 0 {
			// Signal 0 fails only for a process that is gone or is another user's, and takes neither memory nor a descriptor.
			if p, unread := Read(pid); unread == nil || !errors.Is(unread, unix.EPERM) && unix.Kill(pid, 0) == nil {
				procs, err = append(procs, p), cmp.Or(err, unread)
			}
		}
	}
	return procs, err
}

// Read reads one process. An error does not mean that the process is gone. The result then has only the pid and the directory,
// which take no file descriptor.
func Read(pid int) (Process, error) {
	dir, err := os.Readlink(path(pid, "cwd"))
	p := Process{PID: pid, Dir: strings.TrimSuffix(dir, deleted)}
	if errors.Is(err, unix.ENOMEM) { // any other error is about the process, and is usual
		return p, err
	}
	b, err := os.ReadFile(path(pid, "stat"))
	// The name in parentheses may contain anything, so parse from the last parenthesis. Field 3 is the state, 4 the
	// parent, 6 the session, 9 the flags, 22 the start time in 1/100 s, and 31 the pending signals.
	end := bytes.LastIndexByte(b, ')')
	fields := strings.Fields(string(b[end+1:]))
	if err != nil || end < 0 || len(fields) < 30 {
		return p, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	number := func(field int) int64 { n, _ := strconv.ParseInt(fields[field-3], 10, 64); return n } // the kernel writes numbers there
	const (
		tick    = 10_000_000 // USER_HZ is 100 on every Linux that Go runs on
		exiting = 0x4        // PF_EXITING
	)
	p.State, p.Parent, p.Session, p.Started = fields[0][0], int(number(4)), int(number(6)), events.Instant(number(22)*tick)
	killed := number(9)&exiting != 0 || number(31)&(1<<(unix.SIGKILL-1)) != 0 // it will never run its own code again
	p.KilledProgram = killed && isOtherProgram(pid, string(b[bytes.IndexByte(b, '(')+1:end]))
	return p, nil
}

func path(pid int, name string) string { return fmt.Sprintf("/proc/%d/%s", pid, name) }

// isOtherProgram goes by the name if the process has lost its exe link. The kernel cuts a long name, which then tells nothing.
func isOtherProgram(pid int, name string) bool {
	const longestName = 15
	if exe := Exe(pid); exe != "" {
		return !keeper.IsServer(exe)
	}
	return len(name) < longestName && !keeper.IsServer(name)
}

// Abandoned reports whether the process is a killed program that waits in the kernel, as archive_command does on a hung volume.
// It may stay for ever, and holds nothing that the next server needs.
func (p Process) Abandoned() bool { return p.KilledProgram && (p.State == 'D' || p.State == 'Z') }

// Children returns the direct children of a process, as the kernel lists them. It is only a shortcut: it returns none after any
// error, and if the kernel lacks CONFIG_PROC_CHILDREN.
func Children(pid int) []int {
	b, _ := os.ReadFile(path(pid, fmt.Sprintf("task/%d/children", pid)))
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

// RunsIn reports whether p is a live PostgreSQL process whose working directory is dir. That is true of every process of a
// server (safety rule S1), but not of an administrator's shell in the data directory. An exiting process loses its exe
// link before its sockets and its working directory, and counts until it has lost them all. Reading the two links does
// not touch the file system that they point into.
func (p Process) RunsIn(dir string) bool {
	if p.Dir != dir || p.Abandoned() {
		return false
	}
	exe := Exe(p.PID)
	return exe == "" || keeper.IsServer(exe)
}

// OwnedByOtherUser reports whether a process belongs to another user.
func OwnedByOtherUser(pid int) bool { return unix.Kill(pid, 0) == unix.EPERM }

// deleted ends the target of a link in /proc that has been removed or replaced.
const deleted = " (deleted)"

// Exe returns the path of a process's binary, under its old name if it has been replaced. It is empty if it is unknown: the
// process may be gone, exiting, or another user's.
func Exe(pid int) string {
	target, _ := os.Readlink(path(pid, "exe"))
	return strings.TrimSuffix(target, deleted)
}

// Title returns a process's command line up to the first NUL, which is where PostgreSQL writes the process title.
// Consecutive blanks are collapsed, because PostgreSQL 12 leaves room for a user, a database and an address even if
// there are none. Unlike the other functions in this package, Title can block, if the process hangs with its memory
// locked.
//
// A live process whose title can't be read gets one that names no kind of process, so it counts as serving a client.
func Title(pid int) string {
	b, err := os.ReadFile(path(pid, "cmdline"))
	if err != nil && unix.Kill(pid, 0) == nil {
		return "postgres: ?"
	}
	b, _, _ = bytes.Cut(b, []byte{0})
	return strings.Join(strings.Fields(string(b)), " ")
}
