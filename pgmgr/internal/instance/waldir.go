package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// The WAL may be outside the data directory, because a pg_basebackup option names a directory for it, or because an
// operator moved it and left a link. A new copy keeps that layout, and pg_basebackup needs the directory empty.

// walLinkName is the file in the run directory that remembers such a link while the data directory is re-created: a copy may
// take several attempts.
const walLinkName = "pg_wal.link"

// WALLinkPath returns the file that remembers where pg_wal pointed.
func WALLinkPath(c spec.Config) string { return filepath.Join(c.RunDir, walLinkName) }

// WALOutside returns the directory for the WAL of a copy, or "" if the WAL goes into the data directory. It changes
// nothing except the note of a link. It returns ErrBroken if an option names a directory that may not be emptied.
func (in *Instance) WALOutside(empty bool) (string, error) {
	cfg := in.Config()
	for _, o := range cfg.Basebackup {
		if o.Name == "waldir" {
			if err := mayEmptyWAL(cfg, o.Value); err != nil {
				return "", fail.Broken("make room for the WAL", err)
			}
			return o.Value, nil
		}
	}
	dir := LinkedWAL(cfg)
	if k, marked := in.Marked(); dir == "" && (empty || marked && k.Disposable()) {
		b, err := disk.ReadIfThere(WALLinkPath(cfg))
		if err != nil {
			return "", fail.Unavailable("find the WAL directory", err)
		}
		dir = string(b)
	}
	if dir == "" {
		return "", nil
	}
	if err := mayEmptyWAL(cfg, dir); err != nil {
		in.Log.Warn("pg_wal was a link, and the copy will have its WAL in the data directory", "err", err)
		return "", nil
	}
	if err := disk.WritePrivate(WALLinkPath(cfg), []byte(dir)); err != nil {
		return "", fail.Unavailable("record the WAL directory", err)
	}
	return dir, nil
}

// LinkedWAL returns the outside directory that pg_wal points to. It returns "" if the data directory may have been
// copied by hand, because the WAL may then be the original's.
func LinkedWAL(c spec.Config) string {
	to, err := os.Readlink(c.DataPath("pg_wal"))
	if err != nil || !RanOrCopiedHere(c) {
		return ""
	}
	if !filepath.IsAbs(to) {
		to = c.DataPath(to)
	}
	if spec.Within(to, c.DataDir) {
		return ""
	}
	return filepath.Clean(to)
}

// mayEmptyWAL says why a directory can't be emptied for a copy's WAL: it holds something else, or another server
// that runs on this host uses it.
func mayEmptyWAL(c spec.Config, dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	names := regexp.MustCompile(walName)
	if i := slices.IndexFunc(entries, func(e os.DirEntry) bool { return !names.MatchString(e.Name()) }); i >= 0 {
		return fmt.Errorf("%s holds %s, which isn't WAL: empty it, or name another directory", dir, entries[i].Name())
	}
	for _, pid := range pgproc.All() {
		cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
		if err == nil && cwd != disk.RealPath(c.DataDir) && disk.RealPath(filepath.Join(cwd, "pg_wal")) == disk.RealPath(dir) {
			return fmt.Errorf("%s belongs to the server that runs in %s", dir, cwd)
		}
	}
	return nil
}

// EmptyWAL removes the WAL that a former copy, or cluster, left there. dir may be "".
func EmptyWAL(dir string) error {
	if err := disk.RemoveEach(context.Background(), dir, regexp.MustCompile(walName).MatchString); err != nil {
		return fmt.Errorf("empty the WAL directory: %w", err)
	}
	return nil
}
