package pgmgr

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// The WAL may be outside the data directory, because a pg_basebackup option names a directory for it, or because an
// operator moved it and left a link. A new copy keeps that layout, and pg_basebackup needs the directory empty.

// walName matches what PostgreSQL puts into its WAL directory, also when it is killed; the state and the prefetched files of
// backup tools; and the agent's own: renamed history files, temporary files, and the directory of WAL that it has to archive.
const walName = `^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history(\.tmp|\.set-aside-\d+)?|` +
	`archive_status|summaries|unarchived|xlogtemp\.[\w.]+|RECOVERY(XLOG|HISTORY)[\w.]*|walg_data|\.wal-[ge]|pbk_prefetch)$`

// walLinkName is the file in the run directory that remembers such a link while the data directory is re-created: a copy may
// take several attempts.
const walLinkName = "pg_wal.link"

// WALLinkPath returns the file that remembers where pg_wal pointed.
func WALLinkPath(c Config) string { return filepath.Join(c.RunDir, walLinkName) }

// walOutside returns the directory for the WAL of a copy, or "" if the WAL goes into the data directory. It changes
// nothing. It returns ErrBroken if an option names a directory that may not be emptied.
func (m *Manager) walOutside(empty bool) (string, error) {
	cfg := m.Config()
	for _, o := range cfg.Basebackup {
		if o.Name == "waldir" {
			if err := mayEmptyWAL(cfg, o.Value); err != nil {
				return "", Broken("make room for the WAL", err)
			}
			return o.Value, nil
		}
	}
	dir := LinkedWAL(cfg)
	var err error
	if k, marked := m.Marked(); dir == "" && (empty || marked && k.disposable()) {
		var noted []byte
		noted, err = disk.ReadIfThere(WALLinkPath(cfg))
		dir = string(noted)
	}
	if dir != "" {
		err = mayEmptyWAL(cfg, dir)
	}
	if err != nil {
		m.Log.Warn("pg_wal was a link, and the copy will have its WAL in the data directory", "err", err)
		return "", nil
	}
	return dir, nil
}

// noteWALLink remembers the result of walOutside for further attempts, unless an option names it.
func (m *Manager) noteWALLink(dir string) {
	if cfg := m.Config(); dir != "" && !namesWALDir(cfg.Basebackup, dir) {
		if err := disk.WritePrivate(WALLinkPath(cfg), []byte(dir)); err != nil {
			m.Log.Warn("cannot record where pg_wal points; a repeated copy will have its WAL in the data directory", "err", err)
		}
	}
}

func namesWALDir(options []Option, dir string) bool {
	return slices.ContainsFunc(options, func(o Option) bool { return o.Name == "waldir" && disk.SameFile(o.Value, dir) })
}

// ownWALDir returns the outside directory that is a part of this data directory with all that it holds, or "". An option must
// name it, because initdb and pg_basebackup accept only an empty one. Whatever it holds was then put into this pg_wal.
func ownWALDir(c Config) string {
	dir := LinkedWAL(c)
	if dir == "" || !namesWALDir(slices.Concat(c.InitDB, c.Basebackup), dir) {
		return ""
	}
	for _, kept := range []string{c.DataDir, c.RunDir} {
		if PathWithin(disk.RealPath(kept), disk.RealPath(dir)) {
			return ""
		}
	}
	return dir
}

// lostAndFound belongs to root, in the top directory of a volume.
const lostAndFound = "lost+found"

// wipeWAL empties the directory that pg_wal links to, if the options of initdb or pg_basebackup name it. Any other
// target is left alone: in a data directory that was copied by hand, the link points to the original's WAL. own is the result
// of ownWALDir from before the removal began.
func wipeWAL(c Config, own string) error {
	target, err := os.Readlink(c.DataPath("pg_wal"))
	switch {
	case err != nil || noOtherUserOfWAL(c, c.DataPath("pg_wal")) != nil:
		return nil
	case own != "":
		return disk.RemoveEach(context.Background(), own, func(name string) bool { return name != lostAndFound })
	case namesWALDir(slices.Concat(c.InitDB, c.Basebackup), target):
		return emptyWAL(target)
	}
	return nil
}

// LinkedWAL returns the outside directory that pg_wal points to. It returns "" if the data directory may have been
// copied by hand, because the WAL may then be the original's.
func LinkedWAL(c Config) string {
	to, err := os.Readlink(c.DataPath("pg_wal"))
	if err != nil || !RanOrCopiedHere(c) {
		return ""
	}
	if !filepath.IsAbs(to) {
		to = c.DataPath(to)
	}
	if PathWithin(to, c.DataDir) {
		return ""
	}
	return filepath.Clean(to)
}

// mayEmptyWAL says why a directory can't be emptied for a copy's WAL: it holds something else, or another server
// that runs on this host uses it.
func mayEmptyWAL(c Config, dir string) error {
	if err := mayFill(dir); err != nil {
		return err
	}
	entries, _ := os.ReadDir(dir) // it may be missing
	names, own := regexp.MustCompile(walName), disk.SameFile(ownWALDir(c), dir)
	stays := func(e os.DirEntry) bool { return e.Name() == lostAndFound || !own && !names.MatchString(e.Name()) }
	if i := slices.IndexFunc(entries, stays); i >= 0 {
		return fmt.Errorf("%s holds %s, which isn't WAL: empty it, or name another directory", dir, entries[i].Name())
	}
	return noOtherUserOfWAL(c, dir)
}

// noOtherUserOfWAL returns nil only if it is certain that no other running server has its WAL in dir.
func noOtherUserOfWAL(c Config, dir string) error {
	dirs, err := pgproc.WorkingDirs()
	for _, cwd := range dirs {
		if cwd != disk.RealPath(c.DataDir) && disk.RealPath(filepath.Join(cwd, "pg_wal")) == disk.RealPath(dir) && LooksLikeCluster(cwd) {
			return fmt.Errorf("%s belongs to the server that runs in %s", dir, cwd)
		}
	}
	return err
}

// emptyWAL removes the WAL that a former copy, or cluster, left there. dir may be "".
func emptyWAL(dir string) error {
	if err := disk.RemoveEach(context.Background(), dir, regexp.MustCompile(walName).MatchString); err != nil {
		return fmt.Errorf("empty the WAL directory: %w", err)
	}
	return nil
}
