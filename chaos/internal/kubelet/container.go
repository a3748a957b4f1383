package kubelet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// containerEnv passes a container to the process that becomes its process 1.
	containerEnv = "REGENT_KUBELET_CONTAINER"
	home         = "/var/lib/postgresql"
)

// container is a pod's container with everything resolved.
type container struct {
	Root, Programs, Hostname, Dir string
	PostgresUID                   int
	ReadOnly                      bool
	Command, Env                  []string
	Mounts                        []mount
	Volumes                       map[string]string // their directories, by name
}

// start runs this binary again in new namespaces, in which this user has the pod's numbers. Init takes over there.
func (p *Pod) start(box *container) error {
	self, err1 := os.Executable()
	text, err2 := json.Marshal(box)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	cmd := exec.Command(self)
	cmd.Env = []string{containerEnv + "=" + string(text)}
	return p.Process.Start(cmd, func(cmd *exec.Cmd) error {
		attr, user := cmd.SysProcAttr, p.object.Spec.SecurityContext
		attr.Cloneflags = unix.CLONE_NEWUSER | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: user.RunAsUser, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: user.RunAsGroup, HostID: os.Getgid(), Size: 1}}
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN}
		return p.host.Start(cmd)
	})
}

// Exec runs a command in the container, as `kubectl exec` would, and returns all its output.
func (p *Pod) Exec(ctx context.Context, command ...string) (string, error) {
	enter := []string{"-t", strconv.Itoa(p.Process.PID()), "--preserve-credentials", "--user", "--mount", "--pid", "--ipc", "--uts", "--"}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, command...)...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, seconds(1)
	p.locked(func() { cmd.Env = append([]string{}, p.env...) })
	err := p.host.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	return out.String(), err
}

// Init returns nil at once, unless a Kubelet has started this process. Then it executes the container's command, and
// returns only with an error.
func Init() error {
	text := os.Getenv(containerEnv)
	if text == "" {
		return nil
	}
	runtime.LockOSThread() // capabilities belong to a thread
	var c container
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return err
	}
	for _, step := range []func() error{c.makeRoot, c.mountImage, c.mountVolumes, c.enter} {
		if err := step(); err != nil {
			return fmt.Errorf("set up the container: %w", err)
		}
	}
	return fmt.Errorf("execute %s: %w", c.Command[0], unix.Exec(c.Command[0], c.Command, c.Env))
}

func (c *container) makeRoot() error {
	return errors.Join(mountAt(c.Root, "tmpfs", "tmpfs", 0, "mode=755"), os.Chdir(c.Root))
}

// mountImage fills the working directory, which becomes the root.
func (c *container) mountImage() error {
	err := errors.Join(
		mountAt("usr", "/usr", "", unix.MS_BIND|unix.MS_REC, ""),
		mountAt("usr/bin", "overlay", "overlay", 0, "lowerdir="+c.Programs+":/usr/bin"),
		mountAt("proc", "proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""),
		mountAt("dev/shm", "tmpfs", "tmpfs", 0, "size=64m"),
		os.MkdirAll("."+home, 0o755), os.Mkdir("etc", 0o755), os.Mkdir("run", 0o755), os.Mkdir("tmp", 0o777), os.Symlink("../run", "var/run"),
		os.WriteFile("etc/passwd", fmt.Appendf(nil, "postgres:x:%[1]d:%[1]d::%s:/bin/bash\n", c.PostgresUID, home), 0o644),
		os.WriteFile("etc/hosts", []byte("127.0.0.1 localhost\n::1 localhost\n"), 0o644))
	for _, dir := range []string{"bin", "sbin", "lib", "lib64"} {
		err = errors.Join(err, os.Symlink("usr/"+dir, dir))
	}
	for _, device := range []string{"dev/null", "dev/zero", "dev/urandom"} {
		err = errors.Join(err, os.WriteFile(device, nil, 0o666), unix.Mount("/"+device, device, "", unix.MS_BIND, ""))
	}
	return err
}

func (c *container) mountVolumes() (err error) {
	for _, m := range c.Mounts {
		err = errors.Join(err, mountAt("."+m.MountPath, c.Volumes[m.Name], "", unix.MS_BIND, ""), readOnlyIf(m.ReadOnly, "."+m.MountPath))
	}
	return err
}

// enter changes the root, and leaves the command no capabilities.
func (c *container) enter() error {
	return errors.Join(readOnlyIf(c.ReadOnly, "."), unix.PivotRoot(".", "."), unix.Unmount(".", unix.MNT_DETACH),
		os.Chdir(cmp.Or(c.Dir, "/")), unix.Sethostname([]byte(c.Hostname)),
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
