// Package dirsocket is a Unix socket in a private directory that may be read-only, or out of inodes. It then has an address
// in the abstract namespace, which needs no file. That has no permissions, so a listener must check its peers' user.
package dirsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Listen opens the socket, and replaces a stale one. The caller must make sure that no other process listens there.
func Listen(path string) (*net.UnixListener, error) {
	_ = os.Remove(path) // else the next step fails
	old := unix.Umask(0o177)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	unix.Umask(old)
	if name, _, ok := abstract(path); err != nil && ok {
		if l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"}); err == nil {
			return l, nil
		}
	}
	return l, err
}

// Dial connects to the socket. At the abstract address it accepts only a process of the directory's owner.
func Dial(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err == nil {
		return conn, nil
	}
	if name, owner, ok := abstract(path); ok {
		if conn, err := d.DialContext(ctx, "unix", name); err == nil {
			if peer, err := Peer(conn.(*net.UnixConn)); err == nil && peer.Uid == owner {
				return conn, nil
			}
			_ = conn.Close() // nothing was written
		}
	}
	return nil, err
}

// Lost reports whether Dial no longer finds a listener, because its file or directory was deleted.
func Lost(l net.Listener, path string) bool {
	_, err := os.Lstat(path)
	name, _, _ := abstract(path)
	return errors.Is(err, fs.ErrNotExist) && l.Addr().String() != name
}

// abstract names the directory by its inode, because containers that share a network may have the same paths.
func abstract(path string) (name string, owner uint32, ok bool) {
	var dir unix.Stat_t
	if unix.Stat(filepath.Dir(path), &dir) != nil {
		return "", 0, false
	}
	return fmt.Sprintf("@regent-%x-%x-%s", dir.Dev, dir.Ino, filepath.Base(path)), dir.Uid, true
}

// Peer returns the process at the other end of a connection.
func Peer(conn *net.UnixConn) (unix.Ucred, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return unix.Ucred{}, fmt.Errorf("peer of a connection: %w", err)
	}
	var cred *unix.Ucred
	var credErr error
	err = raw.Control(func(fd uintptr) {
		cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err := errors.Join(err, credErr); err != nil {
		return unix.Ucred{}, fmt.Errorf("peer of a connection: %w", err)
	}
	return *cred, nil
}
