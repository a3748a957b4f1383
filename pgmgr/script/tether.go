package script

import (
	"os/exec"
	"syscall"
)

// tether has a process group killed when this process dies, until release is called. The kernel's parent-death signal reaches
// only the script itself. So a shell joins the group, and waits for the end of a pipe. If it can't start, nothing is tethered.
func tether(group int) (release func()) {
	watcher := exec.Command("/bin/sh", "-c", "read -r line; kill -s KILL 0")
	watcher.Dir, watcher.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true, Pgid: group}
	if _, err := watcher.StdinPipe(); err != nil || watcher.Start() != nil {
		return func() {}
	}
	return func() {
		_ = watcher.Process.Kill() // it may have died with its group
		_ = watcher.Wait()         // only this closes the pipe
	}
}
