package backup

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// workspace is the directory of a verification. Its lock file names it while it may exist, so that any later `regent backup`
// removes what a crash has left.
type workspace struct{ lock *os.File }

const workspacePrefix = "regent-verify-"

var errBusy = errors.New("another verification is running on this host")

func openWorkspace(runDir string) (*workspace, error) {
	f, err := os.OpenFile(filepath.Join(runDir, "verify.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w: run this as the owner of the data directory, on a host whose agent has been started", err)
	}
	w := &workspace{f}
	if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		err = errBusy
	} else if err == nil {
		err = w.clear()
	}
	if err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

func (w *workspace) close() { _ = w.lock.Close() } // what was written has been synced

// make creates the directory. Its name is short, for the socket in it, and differs between members that share the parent.
func (w *workspace) make(parent, member string) (string, error) {
	parent, err := filepath.EvalSymlinks(parent)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(parent, fmt.Sprintf("%s%.4x", workspacePrefix, sha256.Sum256([]byte(member))))
	if _, err = w.lock.WriteAt([]byte(dir), 0); err == nil {
		err = errors.Join(w.lock.Sync(), remove(dir))
	}
	if err == nil {
		err = os.Mkdir(dir, 0o700) // it fails if another user has been faster
	}
	return dir, err
}

// clear removes the directory that the lock file names, if any.
func (w *workspace) clear() error {
	named, err := io.ReadAll(io.NewSectionReader(w.lock, 0, syscall.PathMax))
	if err != nil || len(named) == 0 {
		return err
	}
	if dir := string(named); filepath.IsAbs(dir) && strings.HasPrefix(filepath.Base(dir), workspacePrefix) {
		if err := remove(dir); err != nil {
			return err
		}
	}
	return w.lock.Truncate(0)
}

// remove also ends a server that has outlived its verification.
func remove(dir string) error {
	if info, err := os.Lstat(dir); err == nil && info.IsDir() {
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || int(st.Uid) != os.Geteuid() {
			return fmt.Errorf("%s belongs to another user", dir)
		}
		for _, pid := range pgproc.WorkingIn(filepath.Join(dir, "data")) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove the copy of a verification: %w", err)
	}
	return nil
}

// sweep removes what a killed verification has left.
func (j *job) sweep() {
	if info, err := os.Stat(filepath.Join(j.config.Regent.RunDir, "verify.lock")); err != nil || info.Size() == 0 {
		return
	}
	if w, err := openWorkspace(j.config.Regent.RunDir); err == nil {
		w.close()
	} else if !errors.Is(err, errBusy) {
		j.app.Errorf("Warning: %v\n", err)
	}
}

// leastReserve is what stays free on a small disk. On a larger one that is a twentieth, below which `regent doctor` is alarmed.
const leastReserve = 256 << 20

// checkRoom fails unless a directory's disk keeps its reserve with this many more bytes.
func checkRoom(dir string, need int64) error {
	var st syscall.Statfs_t
	if !filepath.IsAbs(dir) {
		return fmt.Errorf("regent.backup.verify_in must be an absolute path, and is %s", dir)
	}
	if err := syscall.Statfs(dir, &st); err != nil {
		return fmt.Errorf("regent.backup.verify_in: %s: %w", dir, err)
	}
	free, reserve := int64(st.Bavail)*st.Bsize, max(int64(st.Blocks)*st.Bsize/20, leastReserve)
	switch {
	case free >= need+reserve:
		return nil
	case need == 0:
		return fmt.Errorf("%s has too little room: %s must stay free there", dir, events.Size(reserve))
	}
	return fmt.Errorf("%s has too little room: the copy needs %s, another %s must stay free, and %s are free",
		dir, events.Size(need), events.Size(reserve), events.Size(free))
}
