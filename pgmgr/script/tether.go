package script

import (
	"fmt"
	"os/exec"
	"syscall"
)

// tether has a process group killed when this process dies, until release is called. The kernel's parent-death signal reaches
// only the script itself. So a shell waits for the end of a pipe. If it can't start, nothing is tethered. SIGTERM comes first,
// and from outside the group, because sudo then passes it on.
func tether(group int) (release func()) {
	watcher := exec.Command("/bin/sh", "-c", fmt.Sprintf("read -r line; kill -TERM -%d && sleep 0.1; kill -KILL -%[1]d", group))
	watcher.Dir, watcher.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true}
	if _, err := watcher.StdinPipe(); err != nil || watcher.Start() != nil {
		return func() {}
	}
	return func() {
		_ = watcher.Process.Kill() // fine if it is gone
		_ = watcher.Wait()         // only this closes the pipe
	}
}
