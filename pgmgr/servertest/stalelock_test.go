package servertest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// withPID rewrites the first line of lock files.
func (n *node) withPID(pid int, locks ...string) {
	n.t.Helper()
	for _, lock := range locks {
		b, err := os.ReadFile(lock)
		n.must("read the lock file", err)
		_, rest, _ := strings.Cut(string(b), "\n")
		n.must("write the lock file", os.WriteFile(lock, []byte(strconv.Itoa(pid)+"\n"+rest), 0o600))
	}
}

func (n *node) keepsLocks(why string, locks ...string) {
	n.t.Helper()
	n.must("clear stale locks", n.ClearStaleLocks(n.ctx()))
	for _, lock := range locks {
		if !disk.Exists(lock) {
			n.t.Fatalf("%s was removed, although %s", lock, why)
		}
	}
}

func TestOnlyADeadServersLockFilesAreRemoved(t *testing.T) {
	n, second := newNode(t, "a"), pgtest.SocketDir(t)
	cfg := n.Config()
	// The agent's configuration doesn't know the second directory.
	n.must("set the directories",
		os.WriteFile(cfg.DataPath(pgmgr.AutoConf), fmt.Appendf(nil, "unix_socket_directories = '%s, %s'\n", cfg.RunDir, second), 0o600))
	socket := fmt.Sprintf(".s.PGSQL.%d", cfg.Port)
	locks := []string{filepath.Join(cfg.RunDir, socket+".lock"), filepath.Join(second, socket+".lock"), cfg.DataPath("postmaster.pid")}
	n.startPrimary()
	n.keepsLocks("the server runs", locks...)
	n.withPID(os.Getpid(), locks[0])
	n.keepsLocks("the server runs, under another pid", locks...)

	n.kill()
	n.withPID(os.Getpid(), locks[0])
	n.must("remove the socket", os.Remove(filepath.Join(cfg.RunDir, socket)))
	foreign, err := net.Listen("unix", filepath.Join(cfg.RunDir, socket))
	n.must("listen", err)
	n.keepsLocks("a server in another pid namespace answers at the socket", locks[0])
	n.must("stop listening", foreign.Close())

	shell := exec.CommandContext(t.Context(), "sleep", "600")
	shell.Dir = cfg.DataDir
	n.must("start a process", shell.Start())
	defer func() { _, _ = shell.Process.Kill(), shell.Wait() }()
	n.withPID(shell.Process.Pid, locks[:2]...)
	n.withPID(-shell.Process.Pid, locks[2]) // as a server in single-user mode writes it
	n.startPrimary()
	n.stop()
}
