package backup

import (
	"errors"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/pgmgr/restore"
)

// OwnerOf is the user who owns a directory, or postgres if that can't be told.
func OwnerOf(dir string) string {
	if info, err := os.Stat(dir); err == nil {
		if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid != 0 {
			if u, err := user.LookupId(strconv.Itoa(int(st.Uid))); err == nil {
				return u.Username
			}
		}
	}
	return "postgres"
}

// BecomeOwner makes a process of root one of the data directory's owner, or of postgres before there is data. PostgreSQL doesn't
// run as root, and files of root in the repository would make the next backup fail. That user gets workDir, unless it is "".
func BecomeOwner(dataDir, workDir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	ids, u, err := idsOf(OwnerOf(dataDir))
	if err == nil && workDir != "" {
		handOver(workDir, ids[0], ids[1])
	}
	if err == nil {
		err = errors.Join(syscall.Setgroups(ids[1:]), syscall.Setgid(ids[1]))
	}
	if err == nil {
		err = errors.Join(syscall.Setuid(ids[0]), os.Setenv("HOME", u.HomeDir), os.Setenv("USER", u.Username), os.Setenv("LOGNAME", u.Username))
	}
	if err == nil && unix.Access(os.TempDir(), unix.W_OK) != nil { // root may have a private one
		err = os.Unsetenv("TMPDIR")
	}
	if err != nil {
		return session.Fail("Run this as the owner of %s, because root can't change to that user: %v", dataDir, err)
	}
	return nil
}

// idsOf returns a user's ID, followed by those of its groups.
func idsOf(name string) (ids []int, u *user.User, err error) {
	if u, err = user.Lookup(name); err != nil {
		return nil, nil, err
	}
	groups, err := u.GroupIds()
	for _, text := range append([]string{u.Uid, u.Gid}, groups...) {
		id, unread := strconv.Atoi(text)
		ids, err = append(ids, id), errors.Join(err, unread)
	}
	return ids, u, err
}

// handOver gives the user an empty directory, and creates it where only root can.
func handOver(dir string, uid, gid int) {
	var st unix.Stat_t
	there := restore.NearestExisting(dir)
	for above := filepath.Dir(dir); above != "/"; above = filepath.Dir(above) {
		if unix.Stat(above, &st) == nil && st.Uid == 0 && st.Mode&0o011 == 0 { // only root gets there
			return
		}
	}
	if unix.Stat(there, &st) == nil && st.Uid == 0 && st.Mode&0o002 == 0 {
		defer unix.Umask(unix.Umask(0o022))
		_, _ = os.MkdirAll(filepath.Dir(dir), 0o755), os.Mkdir(dir, 0o700)
	}
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	if _, err := f.Readdirnames(1); errors.Is(err, io.EOF) && unix.Fstat(int(f.Fd()), &st) == nil && st.Uid == 0 && st.Mode&0o002 == 0 {
		_ = f.Chown(uid, gid)
	}
}
