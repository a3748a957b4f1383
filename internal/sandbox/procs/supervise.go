package procs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// MakeDir creates a new directory that everybody may read and the account owns. It lies in the temporary directory if
// that has a short path, and else in /tmp, because the paths of Unix sockets end at 107 bytes.
func (a Account) MakeDir() (string, error) {
	base := os.TempDir()
	if len(base) > 30 {
		base = "/tmp"
	}
	dir, err := os.MkdirTemp(base, "regent-")
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.Chmod(dir, 0o755), a.Own(dir)); err != nil {
		return "", errors.Join(err, os.Remove(dir))
	}
	return dir, nil
}

// Supervise prepares this process for a child that runs servers as the account, and returns that child's attributes. The
// child gets the signal when this thread ends, so the caller must be locked to its thread and start the child from it.
func (a Account) Supervise(orphaned syscall.Signal) (*syscall.SysProcAttr, error) {
	// Keepers and postmasters whose parents were killed become this process's children, so it can find and reap them.
	// PostgreSQL takes a zombie postmaster for a live one.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become a subreaper: %w", err)
	}
	// A killed server leaks its System V segment. A separate IPC namespace, which this thread's children inherit, frees
	// all segments when it ends. Only root may create one. For other users, FreeSharedMemory finds the segments whose
	// data directory still exists.
	_ = unix.Unshare(unix.CLONE_NEWIPC)
	attr := &syscall.SysProcAttr{Pdeathsig: orphaned}
	if a.Switched {
		attr.Credential = &syscall.Credential{Uid: a.UID, Gid: a.GID}
	}
	return attr, nil
}

// ReapEnded reaps the children that have ended already.
func ReapEnded() {
	for {
		var ws unix.WaitStatus
		if pid, err := unix.Wait4(-1, &ws, unix.WNOHANG, nil); pid <= 0 && !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// CopyFile copies a regular file. The copy has that mode whatever the umask, so that another user can use it.
func CopyFile(from, to string, mode os.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // read only: nothing to lose
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chmod(mode), out.Close())
}
