package pgmgr

import (
	"os"
	"path/filepath"
	"strings"
)

// Listening is where a server listens: its port, its first socket directory and its first address, both
// empty if there is none.
type Listening struct {
	Port               int
	SocketDir, Address string
}

// ListensAt reads from postmaster.pid where the server listens, or listened when the host failed. That differs from the
// configuration while a restart is pending.
func ListensAt(dir string) Listening {
	lines, _ := pidLines(dir)
	if len(lines) < 4 {
		return Listening{}
	}
	port := Atoi(strings.TrimSpace(lines[3]))
	if port < 1 || port > 65535 {
		return Listening{}
	}
	at := Listening{Port: port}
	if len(lines) > 6 { // a line that is being written has no end yet
		at.SocketDir, at.Address = strings.TrimSpace(lines[4]), strings.TrimSpace(lines[5])
	}
	return at
}

// PIDFile is the pid in postmaster.pid, 0 if there is none or the file can't be read.
func PIDFile(dir string) int {
	pid, _ := readPID(dir)
	return pid
}

// readPID is PIDFile for a caller that acts on the absence of a pid. A missing file is no error.
func readPID(dir string) (int, error) {
	lines, err := pidLines(dir)
	if os.IsNotExist(err) {
		err = nil
	}
	return Atoi(strings.TrimSpace(lines[0])), err
}

// pidLines returns the lines of postmaster.pid: pid, directory, start time, port, socket directory, address (pidfile.h). After an
// error there is one empty line.
func pidLines(dir string) ([]string, error) {
	b, err := os.ReadFile(filepath.Join(dir, "postmaster.pid"))
	return strings.Split(string(b), "\n"), err
}

// PostmasterStarting reports whether postmaster.pid says that the postmaster with that pid accepts no connections yet. Trying to
// connect instead would put a FATAL line into its log each time.
func PostmasterStarting(dataDir string, pid int) bool { return hasStatus(dataDir, pid, "starting") }

// PostmasterStopping reports whether postmaster.pid says that the postmaster with that pid is shutting down.
func PostmasterStopping(dataDir string, pid int) bool { return hasStatus(dataDir, pid, "stopping") }

func hasStatus(dataDir string, pid int, status string) bool {
	owner, has := postmasterStatus(dataDir)
	return owner == pid && has == status
}

// postmasterStatus returns the pid and the status in postmaster.pid. Each is zero if the file lacks it.
func postmasterStatus(dataDir string) (pid int, status string) {
	const statusLine = 7 // pidfile.h
	lines, _ := pidLines(dataDir)
	if len(lines) > statusLine {
		status = strings.TrimSpace(lines[statusLine])
	}
	return Atoi(lines[0]), status
}
