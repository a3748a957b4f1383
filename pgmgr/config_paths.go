package pgmgr

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// These are the configuration files.
const (
	HBAConf   = "pg_hba.conf"
	IdentConf = "pg_ident.conf"
	AutoConf  = "postgresql.auto.conf" // always in the data directory
	// copyEnd is the suffix of the copies in the data directory of configuration files that are kept elsewhere.
	copyEnd = ".backup"
)

// DataPath is a file of the data directory.
func (c Config) DataPath(name string) string { return filepath.Join(c.DataDir, name) }

// Beside returns the directory DATA_DIR.name, or RUN_DIR/name if the data directory's parent can't be written. One that exists
// stays in use.
func (c Config) Beside(name string) string {
	beside, inRunDir := filepath.Clean(c.DataDir)+"."+name, filepath.Join(c.RunDir, name)
	if _, err := os.Lstat(inRunDir); err == nil || !disk.Exists(beside) && unix.Access(filepath.Dir(beside), unix.W_OK) != nil {
		return inRunDir
	}
	return beside
}

// WALPath is a file of pg_wal.
func (c Config) WALPath(name string) string { return c.DataPath("pg_wal/" + name) }

// ConfPath is a file of the directory of configuration files.
func (c Config) ConfPath(name string) string {
	return filepath.Join(cmp.Or(c.ConfigDir, c.DataDir), name)
}

// confName is the main configuration file's name without .conf.
func (c Config) confName() string { return cmp.Or(c.ConfigBaseName, "postgresql") }

// ConfFile is the generated configuration.
func (c Config) ConfFile() string { return c.ConfPath(c.confName() + ".conf") }

// BaseConf is the original configuration, which ConfFile includes.
func (c Config) BaseConf() string { return c.ConfPath(c.confName() + ".base.conf") }

// ConfApart reports whether the configuration files are outside the data directory, so that neither initdb nor a base
// backup provides them.
func (c Config) ConfApart() bool { return filepath.Clean(c.ConfPath("")) != filepath.Clean(c.DataDir) }

// WrittenSetting returns the last value of a setting in the server's own files, or "" if they do not have it. Included files
// are not read: Regent and Patroni both write the settings in question after the include.
func (c Config) WrittenSetting(name string) (string, error) {
	for _, file := range []string{c.DataPath(AutoConf), c.ConfFile()} {
		b, err := disk.ReadIfThere(file)
		if err != nil {
			return "", err
		}
		if value, ok := pgconf.LastSetting(string(b), name); ok {
			return value, nil
		}
	}
	return "", nil
}

// DataVersion is the major version of the data directory, 0 if it holds none.
func (c Config) DataVersion() int {
	b, err := os.ReadFile(c.DataPath("PG_VERSION"))
	if err != nil {
		return 0
	}
	return Atoi(strings.TrimSpace(string(b)))
}

// These files make the server start in recovery.
const (
	StandbySignal  = "standby.signal"
	RecoverySignal = "recovery.signal"
	BackupLabel    = "backup_label"
)

// recoveryConf is the file with which older scripts request recovery. PostgreSQL refuses to start if it exists.
const recoveryConf = "recovery.conf"

// These names belong to data that an upgrade or a restore has replaced and retains.
const (
	RetainedInfix = ".kept-"
	// StampName is the file that records the generation of a data directory, and of each copy of it.
	StampName = "regent.generation"
	// DisabledControl is the name that pg_upgrade gives the control file of data whose files it has linked.
	DisabledControl = "global/pg_control.old"
	LiveControl     = "global/pg_control"
	// VersionName substitutes for PG_VERSION in retained data that lacks it. The names of its tablespace directories
	// depend on the version.
	VersionName = "regent.version"
	// RemovedEnd is appended to the name of a retained directory that is being deleted, so that a partly deleted one is
	// not mistaken for usable.
	RemovedEnd = ".removed"
)

// RetainedSuffix ends the names of a generation's retained directories.
func RetainedSuffix(generation string) string {
	return RetainedInfix + cmp.Or(generation, "original")
}

// RetainedDir returns where a generation's data is retained.
func (c Config) RetainedDir(generation string) string { return c.Home() + RetainedSuffix(generation) }

// Stamp returns the generation recorded in the data directory, or "" if there is none.
func (c Config) Stamp() string {
	b, _ := os.ReadFile(c.DataPath(StampName)) // an unreadable file means no generation
	return string(b)
}

// Home returns the real path of the data directory, even while DataDir is a dangling link.
func (c Config) Home() string {
	dir := filepath.Clean(disk.RealPath(c.DataDir))
	to, err := os.Readlink(dir)
	switch {
	case err != nil:
		return dir
	case filepath.IsAbs(to):
		return filepath.Clean(to)
	}
	return filepath.Join(filepath.Dir(dir), to)
}

// BinariesDir returns the directory of the binaries, also if they are found in PATH.
func (c Config) BinariesDir() string {
	return cmp.Or(c.BinDir, filepath.Dir(disk.RealPath(c.BinaryPath("postgres"))))
}

// BinaryPath returns the path of a binary, or "" if it is not found.
func (c Config) BinaryPath(name string) string {
	path := c.Tool(name)
	if c.BinDir != "" {
		return path
	}
	path, err := exec.LookPath(path)
	if err != nil {
		return ""
	}
	return path
}
