package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// A mutant may signal the wrong process or delete the wrong directory. So its tests run in namespaces of their own. They see no
// other process and no network, and can write only to their own /tmp, /run and /dev/shm. What they leave behind ends with them.

// confinedEnv holds the module's directory. It tells this program that it is the first process of such namespaces.
const confinedEnv = "MUTANTS_CONFINED"

// notConfined is the exit code if the namespaces could not be prepared. No test has run then.
const notConfined = 125

// confine changes the command, so that this program starts it in new namespaces.
func confine(cmd *exec.Cmd) {
	self, err := os.Executable()
	module, unknown := os.Getwd()
	cmd.Err = errors.Join(cmd.Err, err, unknown)
	cmd.Path, cmd.Args = self, append([]string{self}, cmd.Args...)
	cmd.Env = append(cmd.Env, confinedEnv+"="+module, "TMPDIR=/tmp")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWIPC,
		Pdeathsig:  syscall.SIGKILL,
		Setsid:     true, // an interrupt from the terminal must not look like a failed test
	}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
}

// serveAsInit runs the command that confine has passed on, and exits with its code. It returns only if this process has no such task.
func serveAsInit() {
	module := os.Getenv(confinedEnv)
	if module == "" || os.Getpid() != 1 {
		return
	}
	var tests int
	err := hideHost(module)
	if err == nil {
		// A signal to pid 0 goes to the process group, which would otherwise reach beyond the namespace.
		tests, err = syscall.ForkExec(os.Args[1], os.Args[1:], &syscall.ProcAttr{
			Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true},
		})
	}
	for err == nil || errors.Is(err, syscall.EINTR) {
		var ended int
		var status syscall.WaitStatus
		if ended, err = syscall.Wait4(-1, &status, syscall.WUNTRACED, nil); ended == tests {
			os.Exit(status.ExitStatus()) // not 0 if a mutant has killed or stopped its own tests
		}
	}
	fmt.Fprintln(os.Stderr, "confine the tests:", procs.ExplainNamespaces(err))
	os.Exit(notConfined)
}

// hideHost makes all files read-only, and covers the directories that hold the sockets of the host's servers.
func hideHost(module string) error {
	work, err := os.Getwd()
	if err == nil {
		readOnly := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY, Propagation: unix.MS_PRIVATE}
		err = unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, &readOnly)
	}
	if err != nil {
		return err // any mount would change the host
	}
	// The module may be below one of them, so it is mounted again.
	tree, err := unix.OpenTree(unix.AT_FDCWD, module, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	return cmp.Or(err,
		unix.Mount("proc", "/proc", "proc", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""),
		unix.Mount("tmpfs", "/run", "tmpfs", 0, "size=1m"),
		unix.Mount("tmpfs", "/dev/shm", "tmpfs", 0, "size=1m"),
		unix.Mount("tmpfs", "/tmp", "tmpfs", 0, "size=1g"),
		os.MkdirAll(module, 0o755),
		unix.MoveMount(tree, "", unix.AT_FDCWD, module, unix.MOVE_MOUNT_F_EMPTY_PATH),
		os.Chdir(work))
}
