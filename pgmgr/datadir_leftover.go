package pgmgr

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A marker says that an operation was interrupted. It does not prove that the directory still holds what that operation
// left: an operator may since have put a backup or a dead primary's files there. Only content that is recognized as the
// operation's own is re-created without asking, and the marker ends when another cluster has taken that content's place.

// These files tell what has happened in a directory.
const (
	PostmasterOpts = "postmaster.opts"
	// removedName is the new name of the file that identifies a data directory, once its removal has begun. That file is
	// deleted last.
	removedName = "regent.removed"
)

// initdbName matches what initdb puts into a data directory, and the agent's configuration files.
const initdbName = `^(PG_VERSION|base|global|pg_[a-z_]+(\.conf(\.backup)?)?|postgresql(\.[a-z]+)?\.conf|postmaster\.pid|\..*\.tmp)$`

// contentOrigin says where the content of a marked directory comes from.
type contentOrigin int

const (
	originUnknown   contentOrigin = iota // it is neither started nor deleted
	originOperation                      // the interrupted operation has left it
	originOther                          // it was put there since
)

// provided returns o if it is proven, and otherwise originUnknown.
func (o contentOrigin) provided(proven bool) contentOrigin {
	if proven {
		return o
	}
	return originUnknown
}

// originOf decides who has written what a marked directory holds now. Only originOperation allows a deletion without a warrant.
func (k Marker) originOf(dir string) contentOrigin {
	switch empty, err := disk.IsEmpty(dir); {
	case err != nil:
		return originUnknown
	case empty:
		return originOperation
	}
	now := fingerprintOf(dir)
	hasControl := disk.Exists(filepath.Join(dir, LiveControl))
	_, removing := now.Entries[removedName]
	_, served := now.Entries[PostmasterOpts]
	found := originUnknown
	switch {
	case removing && !hasControl:
		return originOperation
	case removing: // a cluster was copied over the rest
	case k.Verb == VerbMethod, k.Verb == verbCopy:
		found = k.originAfterMethod(dir, now)
	case k.Verb == VerbRewind, k.Verb == VerbRecover:
		found = k.originAfterChange(dir, now)
	case k.Verb == VerbClone && k.Copied(dir) && served: // a server's files were copied over it
	case k.Verb == VerbClone && k.Copied(dir), k.Verb == verbBootstrap && k.leftByInitdb(dir):
		return originOperation
	case k.Verb == VerbClone && !served && lacksItsLabel(dir): // pg_basebackup may have been removing its failed copy
	case k.leavesWorthlessFiles():
		found = originOther
	}
	// Other files end the marker only if they are a cluster. During `regent restore` they never do: the cluster awaits its result.
	if found == originOther && (!hasControl || k.Restore) {
		return originUnknown
	}
	return found
}

// originAfterMethod compares the directory with what a custom method was last seen to have written.
func (k Marker) originAfterMethod(dir string, now Fingerprint) contentOrigin {
	then := *cmp.Or(k.Left, &Fingerprint{})
	kept := then.shared(now)
	otherDir := then.Dir != "" && then.Dir != now.Dir
	// None of the method's files is left. That means nothing if the agent was killed before it had seen any, in the same directory.
	replaced := kept == 0 && (then.Final || len(then.Entries) > 0 || otherDir)
	added := then.Final && kept < len(now.Entries)
	// A method that had ended writes nothing more. So any new entry, or another control file, is an operator's.
	sameControl := now.Control == then.Control && now.Sum == then.Sum
	switch {
	case replaced, then.Final && !sameControl:
		return originOther
	case k.Verb == VerbMethod && !k.Whole: // its leftovers are only renamed, so they need less proof
		return originOperation.provided(k.Left == nil || kept > 0 || now.Control == "")
	case now.Control == "":
		return originOperation.provided(!added && (kept > 0 || hasClusterFiles(dir)))
	case sameControl:
		return originOperation.provided(!added && now.Modified == then.Modified)
	}
	// The control file came after the agent was killed: from an operator, or from a method that has outlived it.
	booted := time.Now().Add(-mono.Now().Sub(0))
	return originOther.provided(isWholeBackup(dir, kept > 0, booted))
}

// originAfterChange is for pg_rewind and single-user mode, which change the control file in its place.
func (k Marker) originAfterChange(dir string, now Fingerprint) contentOrigin {
	then := *cmp.Or(k.Left, &Fingerprint{}) // before 0.6.0, a marker had none
	switch {
	case HoldsBackup(dir) && now.Entries[BackupLabel] != then.Entries[BackupLabel]:
		return originOther
	case now.Control == "":
		return originUnknown
	case k.Timeline != 0 && timelineOf(dir) > k.Timeline: // it was promoted
		return originOther
	case k.Left == nil, now.Control == then.Control:
		return originOperation
	case now.Sum == then.Sum: // a copy of this data, from before the operation or from after it
		return originUnknown
	}
	return originOther
}

// timelineOf returns the newest timeline in the control file, or 0 if that can't be read.
func timelineOf(dir string) events.Timeline {
	f, err := pgdata.ReadControlFile(filepath.Join(dir, LiveControl), Config{DataDir: dir}.DataVersion())
	if err != nil {
		return 0
	}
	_, checkpointed := f.Checkpoint()
	_, recovered := f.MinRecovery()
	return max(checkpointed, recovered)
}

// lacksItsLabel reports whether dir may be a copy of a running server that has no backup_label.
func lacksItsLabel(dir string) bool {
	_, shutDown, _ := pgdata.ReadShutdown(dir)
	return !shutDown && !HoldsBackup(dir)
}

// HoldsBackup recognizes a restored backup. pg_rewind copies no backup_label, and the one that it writes has no LABEL.
func HoldsBackup(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, BackupLabel))
	return err == nil && bytes.Contains(b, []byte("\nLABEL: "))
}

// hasRewindLabel reports whether pg_rewind has written the backup_label at path.
func hasRewindLabel(path string) bool {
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
	b, err := os.ReadFile(filepath.Join(dir, BackupLabel))
	if errors.Is(err, os.ErrNotExist) {
		return holdsOnly(dir, `^pg_wal$`)
	}
	return err == nil && (len(bytes.Trim(b, "\x00")) == 0 || bytes.Contains(b, []byte(k.Label()+"\n")))
}

// leftByInitdb recognizes what initdb left: nothing but its own files, and no cluster that is older than the marker.
func (k Marker) leftByInitdb(dir string) bool {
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
