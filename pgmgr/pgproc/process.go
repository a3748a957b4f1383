package pgproc

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"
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

// Get reads one fact of a process, such as procfs.Proc.Stat. An error does not mean that the process is gone.
func Get[T any](pid int, read func(procfs.Proc) (T, error)) (fact T, err error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return fact, err
	}
	return read(p)
}

// WorkingDirs returns the working directories of the live processes that this user may inspect, by pid. After an error it may
// lack any of them.
func WorkingDirs() (map[int]string, error) {
	all, err := procfs.AllProcs()
	dirs := map[int]string{}
	for _, p := range all {
		if dir, unread := p.Cwd(); dir != "" {
			dirs[p.PID] = dir
		} else if errors.Is(unread, syscall.ENOMEM) { // any other error is about the process, and is usual
			err = unread
		}
	}
	return dirs, err
}

// WorkingIn lists the processes whose working directory is dir. Every process of a PostgreSQL server has the data
// directory as its working directory. An empty list does not prove that there is none; WorkingDirs does.
func WorkingIn(dir string) []int {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	dirs, _ := WorkingDirs()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(dirs)), func(pid int) bool { return dirs[pid] != dir })
}

// Cwd is empty for a process that is gone, or can't be inspected.
func Cwd(pid int) string {
	dir, _ := Get(pid, procfs.Proc.Cwd)
	return dir
}

// OpenFiles returns what the descriptors of a process lead to, as far as they can be read.
func OpenFiles(pid int) []string {
	files, _ := Get(pid, procfs.Proc.FileDescriptorTargets)
	return files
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

// Read returns a file of the process's main thread, or nothing after an error. It is for what procfs does not parse.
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
	io, _ := Get(p.PID, procfs.Proc.IO)
	return int64(io.RChar), int64(io.WChar)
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
		all, _ := procfs.AllProcs()
		for _, p := range all {
			if StatOf(p.PID).PPID == pid {
				children = append(children, p.PID)
			}
		}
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
	open := OpenFiles(p.PID)
	for line := range strings.Lines(p.Read("net/tcp") + p.Read("net/tcp6")) {
		const queues, inode = 4, 9 // columns
		if f := strings.Fields(line); len(f) > inode && !strings.HasPrefix(f[queues], "00000000:") &&
			slices.Contains(open, "socket:["+f[inode]+"]") {
			return true
		}
	}
	return false
}

// TitleOf is empty for a process that has ended.
func TitleOf(pid int) string {
	return strings.TrimSpace(strings.ReplaceAll(Process{PID: pid}.Read("cmdline"), "\x00", " "))
}

// StatOf returns the zero value if the process is gone, or can't be read.
func StatOf(pid int) procfs.ProcStat {
	stat, _ := Get(pid, procfs.Proc.Stat)
	return stat
}
