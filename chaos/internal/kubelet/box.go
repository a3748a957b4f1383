package kubelet

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// containerEnv passes a container to the process that becomes its process 1.
	containerEnv = "REGENT_KUBELET_CONTAINER"
	home         = "/var/lib/postgresql"
)

// box is a container with everything resolved.
type box struct {
	Root, Image, Programs, Hostname, Dir string
	User                                 user
	PostgresUID                          int
	ReadOnly                             bool
	Command, Env                         []string
	Mounts                               map[string]binding // by their paths in the container
}

// binding is a file or directory of this host.
type binding struct {
	From     string
	ReadOnly bool
}

// start runs this binary again in new namespaces, in which this user has the container's numbers. Init takes over there.
// It returns when that is done, so that nobody enters a container that still has this host's root.
func (c *Container) start(b *box) (*exec.Cmd, error) {
	self, err1 := os.Executable()
	text, err2 := json.Marshal(b)
	done, busy, err3 := os.Pipe()
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	cmd := exec.Command(self)
	cmd.Env, cmd.ExtraFiles = []string{containerEnv + "=" + string(text)}, []*os.File{busy}
	err := c.Process.Start(cmd, func(cmd *exec.Cmd) error {
		cmd.Stdout, cmd.Stderr = logFile(c.Process.Log), logFile(c.Process.Log) // a pipe, which ">/dev/stderr" can't truncate
		attr := cmd.SysProcAttr
		attr.Cloneflags = unix.CLONE_NEWUSER | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: b.User.UID, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: b.User.GID, HostID: os.Getgid(), Size: 1}}
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_DAC_OVERRIDE} // an overlay's work directory has the mode 0
		return c.pod.host.Start(cmd)
	})
	err = errors.Join(err, busy.Close())
	_, unread := io.ReadAll(done)
	return cmd, errors.Join(err, unread, done.Close())
}

// Init returns nil at once, unless a Kubelet has started this process. Then it executes the container's command, and
// returns only with an error.
func Init() error {
	text := os.Getenv(containerEnv)
	if text == "" {
		return nil
	}
	runtime.LockOSThread() // capabilities belong to a thread
	unix.CloseOnExec(3)    // start waits for it
	var b box
	if err := json.Unmarshal([]byte(text), &b); err != nil {
		return err
	}
	for _, step := range []func() error{b.makeRoot, b.mountImage, b.mountDevices, b.mountVolumes, b.enter} {
		if err := step(); err != nil {
			return fmt.Errorf("set up the container: %w", err)
		}
	}
	// env searches the container's PATH.
	return fmt.Errorf("execute %s: %w", b.Command[0], unix.Exec("/usr/bin/env", append([]string{"env"}, b.Command...), b.Env))
}

func (b *box) makeRoot() error {
	return errors.Join(mountAt(b.Root, "tmpfs", "tmpfs", 0, "mode=755"), os.Chdir(b.Root))
}

// mountImage fills the working directory, which becomes the root.
func (b *box) mountImage() error {
	if b.Image == "" {
		return errors.Join(b.imitateImage(), os.WriteFile("etc/passwd", []byte(b.User.Passwd), 0o644))
	}
	return errors.Join(os.Mkdir("upper", 0o755), os.Mkdir("work", 0o755),
		mountAt("merged", "overlay", "overlay", 0, "userxattr,upperdir=upper,workdir=work,lowerdir="+b.Image), os.Chdir("merged"),
		os.Remove("var/run"), os.Symlink("../run", "var/run"), // Debian's absolute link leads to this host until the root is changed
		os.WriteFile("etc/passwd", []byte(b.User.Passwd), 0o644))
}

func (b *box) imitateImage() error {
	err := errors.Join(
		mountAt("usr", "/usr", "", unix.MS_BIND|unix.MS_REC, ""),
		mountAt("usr/bin", "overlay", "overlay", 0, "lowerdir="+b.Programs+":/usr/bin"),
		os.MkdirAll("."+home, 0o755), os.Mkdir("etc", 0o755), os.Mkdir("run", 0o755), os.Mkdir("tmp", 0o777), os.Symlink("../run", "var/run"),
		os.WriteFile("etc/group", fmt.Appendf(nil, "postgres:x:%d:\n", b.PostgresUID), 0o644),
		os.WriteFile("etc/nsswitch.conf", []byte("hosts: files\n"), 0o644), os.WriteFile("etc/host.conf", []byte("multi on\n"), 0o644),
		mountAt("usr/lib/postgresql", "tmpfs", "tmpfs", 0, "mode=755"), mountAt("usr/share/postgresql", "tmpfs", "tmpfs", 0, "mode=755"))
	for _, dir := range []string{"bin", "sbin", "lib", "lib64"} {
		err = errors.Join(err, os.Symlink("usr/"+dir, dir))
	}
	return err
}

func (b *box) mountDevices() error {
	err := errors.Join(
		mountAt("proc", "proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""),
		mountAt("dev", "tmpfs", "tmpfs", 0, "mode=755"), mountAt("dev/shm", "tmpfs", "tmpfs", 0, "size=64m"))
	for name, fd := range map[string]string{"fd": "", "stdin": "0", "stdout": "1", "stderr": "2"} {
		err = errors.Join(err, os.Symlink("/proc/self/fd/"+fd, "dev/"+name))
	}
	for _, device := range []string{"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/tty"} {
		err = errors.Join(err, bind(device, "."+device))
	}
	return err
}

// mountVolumes mounts parents first, and makes them read-only when their children have mount points.
func (b *box) mountVolumes() (err error) {
	for _, path := range slices.Sorted(maps.Keys(b.Mounts)) {
		err = errors.Join(err, bind(b.Mounts[path].From, "."+path))
	}
	for path, m := range b.Mounts {
		err = errors.Join(err, readOnlyIf(m.ReadOnly, "."+path))
	}
	return err
}

// bind mounts a file or a directory. A missing one becomes a directory, as a subPath does.
func bind(from, to string) (err error) {
	if info, err := os.Stat(from); err != nil || info.IsDir() {
		return errors.Join(os.MkdirAll(from, 0o777), mountAt(to, from, "", unix.MS_BIND, ""))
	}
	if _, err = os.Stat(to); err != nil {
		err = errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, nil, 0o644))
	}
	return errors.Join(err, unix.Mount(from, to, "", unix.MS_BIND, ""))
}

// enter changes the root, and leaves the command no capabilities.
func (b *box) enter() error {
	return errors.Join(readOnlyIf(b.ReadOnly, "."), unix.PivotRoot(".", "."), unix.Unmount(".", unix.MNT_DETACH),
		os.Chdir(cmp.Or(b.Dir, "/")), unix.Sethostname([]byte(b.Hostname)),
		unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
}

func mountAt(dir, source, kind string, flags uintptr, options string) error {
	if err := errors.Join(os.MkdirAll(dir, 0o755), unix.Mount(source, dir, kind, flags, options)); err != nil {
		return fmt.Errorf("mount %s: %w", dir, err)
	}
	return nil
}

func readOnlyIf(wanted bool, dir string) error {
	if !wanted {
		return nil
	}
	return unix.MountSetattr(unix.AT_FDCWD, dir, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}
