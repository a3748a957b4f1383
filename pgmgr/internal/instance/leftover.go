package instance

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// A marker says that an operation was interrupted. It does not prove that the directory still holds what that operation
// left: an operator may since have put a backup or a dead primary's files there. Only content that is recognized as the
// operation's own is re-created without asking.

// These files tell what has happened in a directory.
const (
	PostmasterOpts = "postmaster.opts"
	// removedName is the new name of the file that identifies a data directory, once its removal has begun. That file is
	// deleted last.
	removedName = "regent.removed"
)

// initdbName matches what initdb puts into a data directory, and the agent's configuration files.
const initdbName = `^(PG_VERSION|base|global|pg_[a-z_]+(\.conf)?|postgresql(\.[a-z]+)?\.conf|postmaster\.pid|\..*\.tmp)$`

// made reports whether the directory holds what the interrupted operation left.
func (k Marker) made(dir string) bool {
	if empty, err := disk.IsEmpty(dir); err != nil || empty {
		return err == nil
	}
	switch {
	case k.Verb == VerbMethod && !k.Whole:
		return true // a custom method may leave anything, and none of it is deleted
	case disk.Exists(filepath.Join(dir, removedName)) && !disk.Exists(filepath.Join(dir, "global", "pg_control")):
		return true // its removal has begun
	case disk.Exists(filepath.Join(dir, PostmasterOpts)):
		return false // a server has run in it, which never happens under a marker
	case k.Verb == VerbMethod, k.Verb == VerbCopy:
		return true
	case k.Verb == VerbClone:
		return k.Copied(dir)
	case k.Verb == VerbBootstrap:
		return k.created(dir)
	default:
		return false
	}
}

// HoldsBackup recognizes a backup that was restored over an interrupted rewind. pg_rewind copies no backup_label, and writes its own last.
func HoldsBackup(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, spec.BackupLabel))
	return err == nil && bytes.Contains(b, []byte("\nLABEL: "))
}

// HasRewindLabel reports whether pg_rewind has written the backup_label at path.
func HasRewindLabel(path string) bool {
	b, err := os.ReadFile(path)
	return err == nil && bytes.Contains(b, []byte("BACKUP METHOD: pg_rewind\n"))
}

const labelStart = "regent clone "

// Label returns the label that identifies this clone. It goes into backup_label, which is the first file of a copy and
// is removed when a server starts on it.
func (k Marker) Label() string {
	return labelStart + k.Started.UTC().Format(time.RFC3339Nano) + " to " + k.DataDir
}

// Copied reports whether dir holds this clone's own copy. Before backup_label is written, only pg_wal exists. The label
// is briefly empty, and may stay so after a power failure.
func (k Marker) Copied(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, spec.BackupLabel))
	if errors.Is(err, os.ErrNotExist) {
		return holdsOnly(dir, `^pg_wal$`)
	}
	return err == nil && (len(bytes.Trim(b, "\x00")) == 0 || bytes.Contains(b, []byte(k.Label()+"\n")))
}

// created recognizes what initdb left: nothing but its own files, and no cluster that is older than the marker.
func (k Marker) created(dir string) bool {
	if !holdsOnly(dir, initdbName) {
		return false
	}
	b, err := os.ReadFile(filepath.Join(dir, "global", "pg_control"))
	if err != nil || len(b) < 8 {
		return errors.Is(err, os.ErrNotExist) || err == nil
	}
	// The system identifier is the file's first field in every version; its upper half is
	// the second in which initdb made it.
	return int64(binary.NativeEndian.Uint64(b)>>32) >= k.Started.Unix()
}

func holdsOnly(dir, names string) bool {
	entries, err := os.ReadDir(dir)
	known := regexp.MustCompile(names)
	return err == nil && !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !known.MatchString(e.Name()) })
}

// beginRemoval renames the control file to removedName. In one step that makes the directory unstartable, and leaves
// the sign of an interrupted removal. Without a control file it renames another file that identifies a data directory.
func beginRemoval(dir string) error {
	sign := filepath.Join(dir, removedName)
	for _, name := range []string{filepath.Join("global", "pg_control"), removedName, "PG_VERSION", spec.BackupLabel} {
		err := os.Rename(filepath.Join(dir, name), sign)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("begin the removal: %w", err)
		}
		return atomicfile.SyncDir(dir)
	}
	return nil
}
