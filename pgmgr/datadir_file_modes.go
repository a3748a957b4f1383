package pgmgr

import (
	"bytes"
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// modeFor returns the mode for one of PostgreSQL's files. As in PostgreSQL, the group may read it if it may read the data
// directory, so that a backup tool needs no more rights.
func modeFor(c Config, path string) os.FileMode {
	if !PathWithin(path, c.DataDir) {
		return modeOutside(c, path)
	}
	if dir, err := os.Stat(c.DataDir); err == nil {
		return 0o600 | dir.Mode().Perm()&0o040
	}
	return 0o600
}

// modeOutside returns the mode for a file outside the data directory. An existing file keeps its mode. On Debian, every user's
// psql and pg_lsclusters read postgresql.conf, so a new one gets the mode of its original, or else what the umask allows.
func modeOutside(c Config, path string) os.FileMode {
	if info, err := os.Stat(path); err == nil {
		return info.Mode().Perm() | 0o600
	}
	switch path {
	case c.ConfFile():
		return modeOutside(c, c.BaseConf())
	case c.BaseConf():
		// umask(2) can't read the mask without changing it for all threads.
		if umask, err := strconv.ParseUint(pgproc.Field(pgproc.Process{PID: os.Getpid()}.Read("status"), "Umask"), 8, 32); err == nil {
			return 0o600 | 0o044&^os.FileMode(umask)
		}
	}
	return 0o600
}

// secretLine matches a line with a password, as in primary_conninfo, a command, or a rule for LDAP.
const secretLine = `(?im)^[^#\n]*((password|passwd|secret\w*)=|://[^/\s]*:[^/\s]*@)`

// UpdateFile replaces one of PostgreSQL's configuration files, unless it already has the content and the mode. If no new file
// can take its place, it changes the file itself. A file with a password is closed to other users.
func UpdateFile(c Config, path string, content []byte) (changed bool, err error) {
	mode := modeFor(c, path)
	if mode&0o007 != 0 && regexp.MustCompile(secretLine).Match(content) {
		mode &^= 0o007
	}
	if changed, err = atomicfile.Update(path, content, mode); changed || !disk.CannotReplace(err) {
		return changed, err
	}
	_ = os.Chmod(path, mode) // another user's file keeps the mode that they chose
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return false, nil
	}
	if disk.OverwriteLines(path, content) != nil {
		return false, err
	}
	return true, nil
}

// keepModes undoes what Kubernetes does for its fsGroup, which can also happen while the server runs. It looks at most once a second.
func (m *Manager) keepModes() {
	if now := time.Now().Unix(); m.modesKept.Swap(now) == now {
		return
	}
	cfg := m.Config()
	if dir, err := os.Stat(cfg.DataDir); err == nil && dir.Mode()&groupWrite != 0 {
		m.RepairMode()
	} else {
		m.closeSecrets(cfg)
	}
}

// groupWrite is the sign of an fsGroup. No password file, key or data directory works with it.
const groupWrite = 0o020

// closeSecrets takes the group's access from the files that libpq and PostgreSQL refuse otherwise.
func (m *Manager) closeSecrets(c Config) {
	key := pgconf.RelativeTo(c.DataDir, cmp.Or(c.Parameters["ssl_key_file"], "server.key"))
	for _, path := range []string{
		c.PassFile(), c.sparePassFile(), pgpass.Path(), key, c.Superuser.SSLKey, c.Replication.SSLKey, c.Rewind.SSLKey,
	} {
		var file unix.Stat_t
		if unix.Stat(path, &file) != nil || file.Mode&unix.S_IFMT != unix.S_IFREG || int(file.Uid) != os.Geteuid() {
			continue
		}
		if file.Mode&groupWrite != 0 && unix.Chmod(path, file.Mode&0o700) == nil { // otherwise its reader says what is wrong
			m.Log.Warn("PostgreSQL does not accept a password file or key that its group can write; changed its mode", "file", path)
		}
	}
}

// RepairMode gives the data directory, the password files and the keys modes that PostgreSQL accepts. The group keeps its access
// to the directory if the files inside allow it too. Kubernetes makes all of a volume writable for its fsGroup at every mount,
// which hides that.
func (m *Manager) RepairMode() {
	cfg := m.Config()
	m.closeSecrets(cfg)
	dir, err := os.Stat(cfg.DataDir)
	if err != nil || !dir.IsDir() || dir.Mode().Perm()&^0o050 == 0o700 || !LooksLikeCluster(cfg.DataDir) {
		return
	}
	inside, err := os.Stat(cfg.DataPath("global"))
	shared := err == nil && inside.Mode().Perm() == 0o750
	mode := os.FileMode(0o700)
	if shared || slices.ContainsFunc(cfg.InitDB, func(o Option) bool { return o.Name == "allow-group-access" }) {
		mode = 0o750
	}
	if err := os.Chmod(cfg.DataDir, mode); err == nil { // otherwise PostgreSQL says what is wrong
		m.Log.Warn("PostgreSQL does not accept the data directory's mode; changed it", "from", dir.Mode().String(), "to", mode.String())
	}
}

// serverDirs are PostgreSQL's own directories in a data directory.
var serverDirs = []string{
	"base", "global", "pg_commit_ts", "pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify", "pg_serial", "pg_snapshots", "pg_stat",
	"pg_stat_tmp", "pg_subtrans", "pg_tblspc", "pg_twophase", "pg_wal", "pg_xact",
}

// shareWithGroup lets the group read what was put into a stopped data directory, if it may read that. It touches no
// file that the user may have put there, such as a private key.
func shareWithGroup(c Config) {
	if modeFor(c, c.DataDir) == 0o600 {
		return
	}
	share := func(path string) (changed bool) {
		info, err := os.Lstat(path)
		if err != nil || info.Mode()&0o040 != 0 {
			return false
		}
		return os.Chmod(path, info.Mode()|info.Mode()&0o500>>3) == nil
	}
	shareAll := func(dir string) {
		_ = filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, _ error) error { share(path); return nil }) // it returns no error
	}
	for _, name := range []string{c.confName() + ".conf", c.confName() + ".base.conf", HBAConf, IdentConf, AutoConf,
		recoveryConf} {
		share(c.DataPath(name))
		share(c.DataPath(name + copyEnd))
	}
	for _, pattern := range []string{
		"*.signal", "PG_VERSION", PostmasterOpts, StampName, "pg_wal/*.history", "pg_wal/" + identityFile,
	} {
		names, _ := fs.Glob(os.DirFS(c.DataDir), pattern) // the patterns are valid
		for _, name := range names {
			share(c.DataPath(name))
		}
	}
	shareAll(c.DataPath("pg_replslot"))
	// The agent has made these itself only after an upgrade or a restore. They may be large.
	for _, name := range serverDirs {
		if info, err := os.Stat(c.DataPath(name)); err == nil && info.IsDir() && info.Mode()&0o040 == 0 {
			shareAll(c.DataPath(name))
		}
	}
	for _, dir := range TablespacesOf(c.DataDir) {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o040 == 0 {
			share(dir)
			own, _ := fs.Glob(os.DirFS(dir), "PG_[0-9]*_[0-9]*") // the pattern is valid
			for _, name := range own {
				shareAll(filepath.Join(dir, name))
			}
		}
	}
}
