package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
)

// Marker records that an operation is working on the data directory, or was when it was interrupted. It is a file in
// the run directory, because base backup and rewind copy or delete what is in the data directory. Without a marker, the
// data directory holds what PostgreSQL left there. With a marker, it is never started. The stored format calls the
// operation a verb.
type Marker struct {
	Verb    string    `json:"verb"`
	DataDir string    `json:"data_dir"`
	Started time.Time `json:"started"`
	// Tablespaces are the outside locations that hold files of this data directory, or will hold them because they were
	// empty when a clone began.
	Tablespaces []string `json:"tablespaces,omitempty"`
	// Whole is true if the bootstrap has finished but no server has run yet. Until one does, the new cluster has no value,
	// and another member may create one instead.
	Whole bool `json:"whole,omitempty"`

	// Foreign is true if the directory holds something other than what the operation left.
	Foreign bool `json:"-"`
	// Unread is why the marker does not apply to this directory. It is empty if the marker does apply.
	Unread string `json:"-"`
	path   string
}

// These operations leave a directory unusable when they are interrupted.
const (
	VerbBootstrap = "bootstrap"
	VerbClone     = "clone"
	VerbRewind    = "rewind"
	verbRemove    = "remove"
	// VerbRecover means that a standby was recovered in single-user mode, for a rewind that has not happened yet. It has
	// ended recovery without a new timeline, so it may be rewound or replaced, but never started.
	VerbRecover = "recovery"
	// VerbMethod means that a custom method creates the cluster. What a failed one leaves is renamed, not deleted.
	VerbMethod = "custom bootstrap"
	// VerbCopy means that a custom method creates a replica.
	VerbCopy = "replica method"
)

// Disposable reports whether the directory holds only the worthless leftovers of the operation, and may be wiped
// without asking.
func (k Marker) Disposable() bool { return k.remakes() && !k.Foreign }

// remakes reports whether the operation, if it is interrupted, leaves nothing worth keeping.
func (k Marker) remakes() bool {
	return slices.Contains([]string{VerbBootstrap, VerbClone, verbRemove, VerbMethod, VerbCopy}, k.Verb)
}

// Describe completes a sentence that begins with "the data directory was".
func (k Marker) Describe() string {
	switch {
	case k.Unread != "":
		return "found with a marker of an interrupted operation that " + k.Unread + " (if the data is intact, delete " + k.path + ")"
	case k.Whole:
		return "created and never started"
	case k.Foreign:
		return "found with files that an interrupted " + k.Verb + " did not leave (to use them, delete " + k.path + ")"
	case k.Disposable():
		return "left incomplete by an interrupted " + k.Verb + "; it will be re-created"
	}
	return "left unusable by an interrupted " + k.Verb
}

// MarkerName is the marker's file in the run directory.
const MarkerName = "unfinished.json"

// MarkerPath returns the marker's file.
func (in *Instance) MarkerPath() string { return filepath.Join(in.Config().RunDir, MarkerName) }

// Unfinished reports whether an operation was interrupted on the data directory that belongs to a run directory. If so,
// the agent is responsible for the data directory's content.
func Unfinished(runDir string) bool { return disk.Exists(filepath.Join(runDir, MarkerName)) }

// Marked reads the marker. ok is false if there is none. An unreadable marker counts as that of a rewind, so the
// directory is neither started nor wiped without an explicit request.
func (in *Instance) Marked() (k Marker, ok bool) {
	b, err := os.ReadFile(in.MarkerPath())
	if errors.Is(err, os.ErrNotExist) {
		return Marker{}, false
	}
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	if dir := in.Config().DataDir; err != nil || k.DataDir != dir {
		why := "names " + k.DataDir
		if err != nil {
			why = "can't be read: " + err.Error()
		}
		return Marker{Verb: VerbRewind, DataDir: dir, Unread: why, path: in.MarkerPath()}, true
	}
	k.path = in.MarkerPath()
	k.Foreign = k.remakes() && !k.made(k.DataDir) || k.Verb == VerbRewind && HoldsBackup(k.DataDir)
	if k.Whole && k.Foreign {
		return Marker{}, false // the cluster was started by other means, or was replaced by another
	}
	return k, true
}

// Mark writes the marker durably, before the operation touches the directory. No archive_command runs there afterwards.
func (in *Instance) Mark(verb string, tablespaces ...string) error {
	return in.WithoutCommands(context.Background(), func() error {
		return in.WriteMarker(Marker{Verb: verb, DataDir: in.Config().DataDir, Started: time.Now().UTC(), Tablespaces: tablespaces})
	})
}

// WriteMarker replaces the marker durably.
func (in *Instance) WriteMarker(k Marker) error {
	in.marking.Lock()
	defer in.marking.Unlock()
	b, err := json.Marshal(k)
	if err != nil {
		return fmt.Errorf("write marker: %w", err)
	}
	return fail.Unavailable("write marker", disk.WritePrivate(in.MarkerPath(), append(b, '\n')))
}

// Unmark removes the marker durably, once the directory is complete and on disk.
func (in *Instance) Unmark() error {
	err := os.Remove(in.MarkerPath())
	if err == nil {
		err = atomicfile.SyncDir(filepath.Dir(in.MarkerPath()))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fail.Unavailable("remove marker", err)
	}
	return nil
}
