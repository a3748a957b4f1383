package pgproc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// OfKind returns the processes of one kind.
func OfKind(all []Process, kind string) (picked []Process) {
	for _, p := range all {
		if p.kind() == kind {
			picked = append(picked, p)
		}
	}
	return picked
}

// WorkingIn lists the processes whose working directory is dir. Every process of a PostgreSQL server has the data
// directory as its working directory.
func WorkingIn(dir string) []int {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	var found []int
	for _, pid := range All() {
		if cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); err == nil && cwd == dir {
			found = append(found, pid)
		}
	}
	return found
}

// All lists the pids of this host, as far as this user sees them.
func All() []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Process is one of the server's processes, as /proc shows it. A server that is starting or shutting down accepts no
// connections, so this is the only way to see what it does.
type Process struct {
	PID   int
	Title string
}

// The kinds of processes that the agent tells apart, in the words of their titles.
const (
	KindCheckpointer = "checkpointer"
	KindStartup      = "startup"
	KindWALSender    = "walsender"
	KindArchiver     = "archiver"
	KindClient       = "client"
)

var (
	auxiliaryTitle = regexp.MustCompile(`^\S+: (?:.*?: )?(checkpointer|startup|walsender|archiver)(?: |$)`)
	clientTitle    = regexp.MustCompile(`\(\d+\)|\[local\]`)
)

// OfServer returns the processes that run in a data directory.
func OfServer(dataDir string) []Process {
	var all []Process
	for _, pid := range WorkingIn(dataDir) {
		all = append(all, Process{PID: pid, Title: TitleOf(pid)})
	}
	return all
}

// kind is one of the constants above, or empty.
func (p Process) kind() string {
	m := auxiliaryTitle.FindStringSubmatch(p.Title)
	switch client := clientTitle.MatchString(p.Title); {
	case m != nil && (m[1] == KindWALSender || !client): // a role may be called "startup"
		return m[1]
	case client:
		return KindClient
	default:
		return ""
	}
}

// Read returns a file of the process's main thread, or nothing if the process is gone.
func (p Process) Read(name string) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/%s", p.PID, p.PID, name))
	return string(b)
}

// Field is the first word after "name:" in a file like status or io.
func Field(text, name string) string {
	_, rest, _ := strings.Cut("\n"+text, "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	word, _, _ := strings.Cut(strings.TrimSpace(line), " ")
	return word
}

// Transferred is how many bytes the process has read from files and written to them. Its children and its sockets
// don't count.
func (p Process) Transferred() (read, written int64) {
	io := p.Read("io")
	read, _ = strconv.ParseInt(Field(io, "rchar"), 10, 64)
	written, _ = strconv.ParseInt(Field(io, "wchar"), 10, 64)
	return read, written
}

// Terminate asks the process to end, also one that a signal has stopped.
func (p Process) Terminate() {
	_ = syscall.Kill(p.PID, syscall.SIGTERM) // fine if it is gone
	_ = syscall.Kill(p.PID, syscall.SIGCONT)
}

// Killed reports whether the process will never run its own code again: SIGKILL is pending, or it has ended.
func (p Process) Killed() bool {
	status := p.Read("status")
	if state := Field(status, "State"); state == "Z" || state == "X" {
		return true
	}
	if status == "" {
		return syscall.Kill(p.PID, 0) == syscall.ESRCH
	}
	shared, _ := strconv.ParseUint(Field(status, "ShdPnd"), 16, 64)
	own, _ := strconv.ParseUint(Field(status, "SigPnd"), 16, 64)
	return (shared|own)&(1<<(syscall.SIGKILL-1)) != 0
}

// HasChildren reports whether the process has children. For an archiver that means that archive_command is running.
func (p Process) HasChildren() bool { return strings.TrimSpace(p.Read("children")) != "" }

// Children lists the children of a process.
func Children(pid int) (children []int) {
	if pid <= 0 {
		return nil
	}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if len(lists) == 0 { // not every kernel has those files
		return slices.DeleteFunc(All(), func(other int) bool { return StatOf(other).Parent != pid })
	}
	for _, list := range lists {
		b, _ := os.ReadFile(list) // the thread may have ended
		for word := range strings.FieldsSeq(string(b)) {
			if child, err := strconv.Atoi(word); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}

// HasUnsent reports whether one of the process's TCP connections holds data that the other end hasn't taken.
func (p Process) HasUnsent() bool {
	dir := fmt.Sprintf("/proc/%d/fd/", p.PID)
	files, _ := os.ReadDir(dir)
	open := map[string]bool{}
	for _, f := range files {
		target, _ := os.Readlink(dir + f.Name())
		open[target] = true
	}
	for line := range strings.Lines(p.Read("net/tcp") + p.Read("net/tcp6")) {
		const queues, inode = 4, 9 // columns
		if f := strings.Fields(line); len(f) > inode && open["socket:["+f[inode]+"]"] && !strings.HasPrefix(f[queues], "00000000:") {
			return true
		}
	}
	return false
}

// TitleOf is empty for a process that has ended.
func TitleOf(pid int) string {
	return strings.TrimSpace(strings.ReplaceAll(Process{PID: pid}.Read("cmdline"), "\x00", " "))
}

// Stat is from /proc/PID/stat. The parent of a process that has ended is -1.
type Stat struct {
	State         string
	Parent, Ticks int
	// Began is when it was started, in clock ticks since the boot.
	Began int64
}

// StatOf reads the state of a process.
func StatOf(pid int) Stat {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 20 {
		return Stat{Parent: -1}
	}
	parent, _ := strconv.Atoi(fields[1]) // the kernel writes numbers here
	user, _ := strconv.Atoi(fields[11])
	system, _ := strconv.Atoi(fields[12])
	began, _ := strconv.ParseInt(fields[19], 10, 64)
	return Stat{State: fields[0], Parent: parent, Ticks: user + system, Began: began}
}
