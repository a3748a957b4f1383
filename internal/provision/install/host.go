package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// systemPath is the PATH of systemd's services. Checks must find what the agent will find, not what root's shell does.
const systemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// account is the user postgres.
type account struct {
	syscall.Credential
	home string
}

func lookUpPostgres() (*account, error) {
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, errors.New("this host has no user postgres: install Regent's package")
	}
	number := func(id string) uint32 {
		n, _ := strconv.ParseUint(id, 10, 32) // a number on Linux
		return uint32(n)
	}
	a := &account{Uid: number(u.Uid), Gid: number(u.Gid), home: u.HomeDir}
	groups, _ := u.GroupIds() // on an error the primary group has to do
	for _, id := range groups {
		a.Groups = append(a.Groups, number(id))
	}
	return a, nil
}

// run runs a program as a service would, as root if the account is nil. It returns the standard output. An error has
// what the program said.
func run(ctx context.Context, as *account, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "/usr/bin/env", append([]string{program}, args...)...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = "/", []string{"PATH=" + systemPath}, time.Second
	if as != nil {
		cmd.Env = append(cmd.Env, "HOME="+as.home, "USER=postgres")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &as.Credential}
	}
	out, err := cmd.Output()
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && ctx.Err() == nil {
		if said := strings.TrimSpace(string(exit.Stderr) + string(out)); said != "" {
			return string(out), errors.New(said)
		}
	}
	if err != nil {
		return string(out), fmt.Errorf("run %s: %w", program, err)
	}
	return string(out), nil
}

func systemctl(ctx context.Context, args ...string) error {
	_, err := run(ctx, nil, "systemctl", args...)
	return err
}

// unitProperty is empty if systemd can't be asked.
func unitProperty(ctx context.Context, unit, name string) string {
	out, _ := run(ctx, nil, "systemctl", "show", "--value", "--property", name, unit) // callers wait for a value, or refuse
	return strings.TrimSpace(out)
}

// isActive reports whether a unit runs. With an error, that is unknown.
func isActive(ctx context.Context, unit string) (bool, error) {
	state := unitProperty(ctx, unit, "ActiveState")
	if state == "" {
		return false, fmt.Errorf("systemd does not tell whether %s runs", unit)
	}
	return state == "active", nil
}

// tryListen returns why a service could not listen at an address.
func tryListen(ctx context.Context, at string) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", at)
	if err != nil {
		return err
	}
	return l.Close()
}

// tree is a host's file system, or the copy of some files for a trial.
type tree struct {
	root     string
	postgres *account
}

func (t tree) path(name string) string { return filepath.Join(t.root, name) }

// owner returns the user and group of a file. -1 keeps those of the process.
func (t tree) owner(access plan.Access) (uid, gid int) {
	switch access {
	case plan.PostgresGroup:
		return -1, int(t.postgres.Gid)
	case plan.PostgresOnly:
		return int(t.postgres.Uid), int(t.postgres.Gid)
	default:
		return -1, -1
	}
}

// write replaces a file at once. An existing file keeps its owner and mode, which are the administrator's to change.
func (t tree) write(f plan.File) error {
	path, mode := t.path(f.Path), f.Access.Mode()
	uid, gid := t.owner(f.Access)
	if info, err := nolink.Stat(path); err == nil {
		old := info.Sys().(*syscall.Stat_t)
		uid, gid, mode = int(old.Uid), int(old.Gid), info.Mode().Perm()
	}
	err := t.makeDir(filepath.Dir(f.Path))
	if err == nil {
		err = nolink.Write(path, f.Text, nolink.Owner{UID: uid, GID: gid, Mode: mode})
	}
	if err != nil {
		return fmt.Errorf("write a file: %w", err)
	}
	return nil
}

// makeDir creates a directory and its parents, whatever the umask. Existing ones stay as they are.
func (t tree) makeDir(dir string) error {
	if _, err := nolink.Stat(t.path(dir)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	uid, gid, mode := -1, -1, fs.FileMode(0o755)
	switch {
	case t.postgres == nil:
	case dir == plan.ConfigDir || dir == plan.TLSDir:
		gid, mode = int(t.postgres.Gid), 0o750
	case dir == filepath.Dir(plan.RaftDir):
		uid, gid, mode = int(t.postgres.Uid), int(t.postgres.Gid), 0o750
	}
	return nolink.Mkdir(t.path(dir), nolink.Owner{UID: uid, GID: gid, Mode: mode})
}

// hasEntries reports whether a directory exists and is not empty. One that can't be read counts as not empty.
func hasEntries(dir string) bool {
	entries, err := os.ReadDir(dir)
	return len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
