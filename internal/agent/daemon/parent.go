package daemon

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A Parent runs the binary again as its child, and forwards signals to it. An upgrade replaces only the child's binary.
// There are two reasons for such a process:
//
//   - Every orphan becomes a child of process 1, and must be reaped. That includes the keeper, and whatever scripts leave
//     running. The agent can't reap them itself, because it would also consume the exit statuses of its tools.
//   - A pod's container ends with its main process, and PostgreSQL is killed. So a failed agent is restarted inside it.
type Parent struct {
	// restarts reports whether a failed child is started again.
	restarts func() bool
}

const (
	// parentVariable gives a child its Parent's pid. endSuffix follows that if the child is started only to shut down.
	parentVariable = "_REGENT_PARENT"
	endSuffix      = " end"
	// restartEvery is the least time between two starts of a child.
	restartEvery = 500 * time.Millisecond
)

// ParentFor returns the Parent that this process has to be, or nil. args are the command and its arguments.
func ParentFor(args []string) *Parent {
	if has, _ := fromParent(); has {
		return nil
	}
	if dir := dataDirInPod(args); dir != "" {
		// Without PostgreSQL nothing is lost with the container, and Kubernetes shows the failure.
		return &Parent{restarts: func() bool {
			_, unknown := pgproc.WorkingDirs()
			return unknown != nil || len(pgproc.WorkingIn(dir)) > 0
		}}
	}
	if os.Getpid() == 1 {
		return &Parent{restarts: func() bool { return false }}
	}
	return nil
}

// fromParent reports whether a Parent has started this process, and whether it had been asked to shut down by then.
func fromParent() (has, end bool) {
	pid, end := strings.CutSuffix(os.Getenv(parentVariable), endSuffix)
	has = pid == strconv.Itoa(os.Getppid())
	return has, has && end
}

// dataDirInPod returns the data directory if the arguments start an agent in a pod, with Kubernetes as its store.
func dataDirInPod(args []string) string {
	path := strings.Join(args[1:], "")
	if os.Getenv("KUBERNETES_SERVICE_HOST") == "" || args[0] != "agent" || len(args) > 2 || strings.HasPrefix(path, "-") {
		return ""
	}
	if info, err := os.Stat(path); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		return "" // a pipe can be read only once
	}
	c, err := config.Load(path, os.Environ())
	if err != nil || c.Store != "kubernetes" { // the agent reports the error
		return ""
	}
	return c.Postgres.DataDir
}

// Run returns the exit code of the last child.
func (p *Parent) Run(stdout *os.File) int {
	self, err := os.Executable()
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "Error: find the running binary:", err)
		return 1
	}
	defer time.AfterFunc(startupDuration, debug.FreeOSMemory).Stop()
	return p.run(func() *exec.Cmd {
		return &exec.Cmd{Path: self, Args: os.Args, Stdin: os.Stdin, Stdout: stdout, Stderr: os.Stderr}
	})
}

func (p *Parent) run(command func() *exec.Cmd) int {
	runtime.LockOSThread() // Pdeathsig is sent when the thread that started the child ends
	defer runtime.UnlockOSThread()
	others := []os.Signal{syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2}
	asked, unread := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGTERM, syscall.SIGINT)
	signal.Notify(unread, append(others, syscall.SIGHUP)...) // so that none ends this process between two children
	defer signal.Stop(asked)
	defer signal.Stop(unread)
	for {
		forwarding := child.Forward(others...) // before asked is read, so that the child learns of it in one of the two ways
		cmd, last, next := command(), len(asked) > 0, time.After(restartEvery)
		// The child sends the keepalives to the service manager instead of this process.
		cmd.Env = slices.DeleteFunc(os.Environ(), func(kv string) bool { return kv == fmt.Sprint("WATCHDOG_PID=", os.Getpid()) })
		cmd.Env = append(cmd.Env, fmt.Sprint(parentVariable, "=", os.Getpid(), map[bool]string{true: endSuffix}[last]))
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // whoever kills this process means the agent
		code, err := forwarding.Run(cmd, "the agent")
		if err != nil {
			_, _ = fmt.Fprintln(os.Stderr, "Error:", err)
		}
		if code == 0 || last || !p.restarts() {
			return code
		}
		_, _ = fmt.Fprintf(os.Stderr, "The agent failed with exit code %d. PostgreSQL still runs, so the agent is started again.\n", code)
		<-next
	}
}
