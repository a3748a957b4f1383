package pgmgr

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// pg_rewind and pg_basebackup replace all files in the data directory with the source's. That includes the certificate,
// which names a host, and the log, which tells why this member failed. Such files wait in the run directory meanwhile.
// If that takes none, the logs are lost, and the others wait in memory.

func ownFilesDir(c Config) string { return filepath.Join(c.RunDir, "own-files") }

// saveOwnFiles saves the certificates, keys and logs of a stopped server, and with conf its configuration files too. It saves
// all that it can, even after an error. It does nothing after an interrupted operation, which may have replaced them.
func (m *Manager) saveOwnFiles(conf bool) (err error) {
	c := m.Config()
	if k, marked := m.Marked(); marked && k.Verb != VerbRecover {
		return nil
	}
	tree := c.allConf()
	paths := []string{"server.crt", "server.key"}
	for _, name := range []string{"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_crl_dir", "krb_server_keyfile"} {
		paths = append(paths, strings.TrimPrefix(tree.setting(name), "FILE:"))
	}
	for _, who := range []Credentials{c.Superuser, c.Replication, c.Rewind} {
		paths = append(paths, who.SSLCert, who.SSLKey, who.SSLRootCert, who.SSLCRL, who.SSLCRLDir)
	}
	paths = append(paths, hostsFiles(c, cmp.Or(tree.setting("hosts_file"), c.ConfPath(hostsConf)))...)
	if conf {
		access := readAccessFiles(c, c.ConfPath(HBAConf), c.ConfPath(IdentConf), tree.setting("hba_file"), tree.setting("ident_file"))
		paths = append(append(paths, c.BaseConf()), access.paths...)
		paths = append(paths, slices.DeleteFunc(tree.Files, func(path string) bool { return path == c.ConfFile() })...)
	}
	for _, path := range paths {
		if unsaved := saveOwn(c, path, copyOwn); unsaved != nil { // a copy, because the tool may need them
			m.Log.Warn("cannot save one of this member's own files in the run directory; holding it in memory", "err", unsaved)
			err = errors.Join(err, saveOwn(c, path, m.openFiles.hold))
		}
	}
	if err := saveLogs(c, cmp.Or(tree.setting("log_directory"), "log"), roomForLogs(c)); err != nil {
		m.Log.Warn("cannot keep all of PostgreSQL's log files", "err", err)
	}
	return err
}

// roomForLogs returns how many bytes of logs may be kept. They must fill neither the run directory's volume, which has the
// journal and is often the system's, nor that of the data, which also gets the source's logs.
func roomForLogs(c Config) int64 {
	run, _ := disk.Free(c.RunDir) // 0 if unknown
	data, _ := disk.Free(c.DataDir)
	return min(run, data) / 4
}

// saveLogs moves the newest files of the log directory that fit into room.
func saveLogs(c Config, dir string, room int64) error {
	logs := map[string]fs.FileInfo{}
	unlisted := saveOwn(c, dir, func(path, _ string) error {
		info, err := os.Lstat(path)
		if err == nil {
			logs[path] = info
		}
		return err
	})
	for _, path := range slices.SortedFunc(maps.Keys(logs), func(a, b string) int { return logs[b].ModTime().Compare(logs[a].ModTime()) }) {
		if size := logs[path].Size(); size <= room {
			room -= size
		} else {
			delete(logs, path)
		}
	}
	return cmp.Or(unlisted, saveOwn(c, dir, func(from, to string) error {
		if logs[from] == nil {
			return errors.New("they would take too much of the free space")
		}
		return moveOwn(from, to)
	}))
}

// restoreOwnFiles puts back what saveOwnFiles has saved. A failure is only logged, because it must not cost the data.
func (m *Manager) restoreOwnFiles() {
	c := m.Config()
	err := transferTree(ownFilesDir(c), c.Home(), moveOwn)
	if err == nil && disk.Exists(ownFilesDir(c)) {
		err = os.RemoveAll(ownFilesDir(c))
	}
	if err := m.openFiles.putBack(true); err != nil {
		m.Log.Error("cannot put this member's own files back; install them again", "err", err)
	}
	if err != nil {
		m.Log.Error("cannot put this member's own files back; move them into the data directory", "from", ownFilesDir(c), "err", err)
	}
}

// saveOwn saves a file or directory, if it is in the data directory and holds none of the data.
func saveOwn(c Config, path string, transfer func(from, to string) error) error {
	path = filepath.Clean(pgconf.RelativeTo(c.DataDir, path))
	path = filepath.Join(disk.RealPath(filepath.Dir(path)), filepath.Base(path)) // a link is saved as a link
	name, inside := strings.CutPrefix(path, c.Home()+"/")
	if top, _, _ := strings.Cut(name, "/"); !inside || slices.Contains(serverDirs, top) {
		return nil
	}
	return transferTree(path, filepath.Join(ownFilesDir(c), name), transfer)
}

// transferTree transfers each file and link below from, durably. from need not exist.
func transferTree(from, to string, transfer func(from, to string) error) error {
	if _, err := os.Lstat(from); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	dirs := map[string]bool{}
	var failed error
	err := filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() && e.Type() != fs.ModeSymlink || strings.HasSuffix(path, partialEnd) {
			return err
		}
		target := to + strings.TrimPrefix(path, from)
		dirs[filepath.Dir(target)], dirs[filepath.Dir(filepath.Dir(target))] = true, true
		_ = os.MkdirAll(filepath.Dir(target), 0o700) // a transfer that needs it fails
		if info, err := os.Lstat(target); err == nil && info.IsDir() {
			_ = os.RemoveAll(target) // the source's logs, where this member has a link; a failure shows below
		}
		failed = cmp.Or(failed, transfer(path, target)) // a large log must not hold up a key
		return nil
	})
	for dir := range dirs {
		_ = atomicfile.SyncDir(dir) // the data directory's parent may be unreadable
	}
	return errors.Join(err, failed)
}

func moveOwn(from, to string) error {
	if os.Rename(from, to) == nil {
		return nil
	}
	if err := copyOwn(from, to); err != nil {
		return err
	}
	return os.Remove(from)
}

// partialEnd marks a copy that is being written.
const partialEnd = ".regent-partial"

// modeOfCopy makes a copy writable. It is private if the original is another user's, because PostgreSQL accepts a key that
// the group can read only from root.
func modeOfCopy(original string) os.FileMode {
	if st := (unix.Stat_t{}); unix.Stat(original, &st) == nil && int(st.Uid) == os.Geteuid() {
		return os.FileMode(st.Mode).Perm() | 0o600
	}
	return 0o600
}

// copyOwn copies a file or link atomically.
func copyOwn(from, to string) error {
	partial := to + partialEnd
	defer func() { _ = os.Remove(partial) }()
	target, err := os.Readlink(from)
	_ = os.Remove(partial)
	if err == nil {
		err = os.Symlink(target, partial)
	} else if err = disk.Room(filepath.Dir(to), disk.Size(from)); err == nil {
		err = cmp.Or(disk.CopyFile(from, partial), os.Chmod(partial, modeOfCopy(from)))
	}
	if err != nil {
		return err
	}
	return os.Rename(partial, to)
}

// unprotectOwnFiles replaces the saved files that are read-only, as keys often are, with writable copies. pg_rewind
// would fail halfway at such a file.
func (m *Manager) unprotectOwnFiles() error {
	c := m.Config()
	if err := m.openFiles.putBack(false); err != nil {
		return err
	}
	return transferTree(ownFilesDir(c), c.Home(), func(saved, path string) error {
		if errors.Is(unix.Access(path, unix.W_OK), os.ErrPermission) {
			return copyOwn(saved, path)
		}
		return nil
	})
}
