package pgmgr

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
)

// marker records that an operation is working on the data directory, or was when it was interrupted. It is a file in
// the run directory, because base backup and rewind copy or delete what is in the data directory. Without a marker, the
// data directory holds what PostgreSQL left there. With a marker, it is never started. The stored format calls the
// operation a verb.
type marker struct {
	Verb    string    `json:"verb"`
	DataDir string    `json:"data_dir"`
	Started time.Time `json:"started"`
	// Tablespaces are the outside locations that hold files of this data directory, or will hold them because they were
	// empty when a clone began.
	Tablespaces []string `json:"tablespaces,omitempty"`
	// Whole is true if the bootstrap has finished but no server has run yet. Until one does, the new cluster has no value,
	// and another member may create one instead.
	Whole bool `json:"whole,omitempty"`

	// foreign is true if the directory holds something other than what the operation left.
	foreign bool
	// unread is why the marker does not apply to this directory. It is empty if the marker does apply.
	unread string
	path   string
}

// These operations leave a directory unusable when they are interrupted.
const (
	verbBootstrap = "bootstrap"
	verbClone     = "clone"
	verbRewind    = "rewind"
	verbRemove    = "remove"
	// verbRecover means that a standby was recovered in single-user mode, for a rewind that has not happened yet. It has
	// ended recovery without a new timeline, so it may be rewound or replaced, but never started.
	verbRecover = "recovery"
	// verbMethod means that a custom method creates the cluster. What a failed one leaves is renamed, not deleted.
	verbMethod = "custom bootstrap"
	// verbCopy means that a custom method creates a replica.
	verbCopy = "replica method"
)

// disposable reports whether the directory holds only the worthless leftovers of the operation, and may be wiped
// without asking.
func (k marker) disposable() bool { return k.remakes() && !k.foreign }

// remakes reports whether the operation, if it is interrupted, leaves nothing worth keeping.
func (k marker) remakes() bool {
	return slices.Contains([]string{verbBootstrap, verbClone, verbRemove, verbMethod, verbCopy}, k.Verb)
}

func (k marker) describe() string {
	switch {
	case k.unread != "":
		return "found with a marker of an interrupted operation that " + k.unread + " (if the data is intact, delete " + k.path + ")"
	case k.Whole:
		return "created and never started"
	case k.foreign:
		return "found with files that an interrupted " + k.Verb + " did not leave (to use them, delete " + k.path + ")"
	case k.disposable():
		return "left incomplete by an interrupted " + k.Verb + "; it will be re-created"
	}
	return "left unusable by an interrupted " + k.Verb
}

func (m *Manager) markerPath() string { return filepath.Join(m.config().RunDir, markerName) }

// Unfinished reports whether an operation was interrupted on the data directory that belongs to a run directory. If so,
// the agent is responsible for the data directory's content.
func Unfinished(runDir string) bool { return exists(filepath.Join(runDir, markerName)) }

const markerName = "unfinished.json"

// marked reads the marker. ok is false if there is none. An unreadable marker counts as that of a rewind, so the
// directory is neither started nor wiped without an explicit request.
func (m *Manager) marked() (k marker, ok bool) {
	b, err := os.ReadFile(m.markerPath())
	if errors.Is(err, os.ErrNotExist) {
		return marker{}, false
	}
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	if dir := m.config().DataDir; err != nil || k.DataDir != dir {
		why := "names " + k.DataDir
		if err != nil {
			why = "can't be read: " + err.Error()
		}
		return marker{Verb: verbRewind, DataDir: dir, unread: why, path: m.markerPath()}, true
	}
	k.path = m.markerPath()
	k.foreign = k.remakes() && !k.made(k.DataDir) || k.Verb == verbRewind && holdsBackup(k.DataDir)
	if k.Whole && k.foreign {
		return marker{}, false // the cluster was started by other means, or was replaced by another
	}
	return k, true
}

// mark writes the marker durably, before the operation touches the directory. No archive_command runs there afterwards.
func (m *Manager) mark(verb string, tablespaces ...string) error {
	return m.withoutCommands(context.Background(), func() error {
		return m.writeMarker(marker{Verb: verb, DataDir: m.config().DataDir, Started: time.Now().UTC(), Tablespaces: tablespaces})
	})
}

func (m *Manager) writeMarker(k marker) error {
	m.marking.Lock()
	defer m.marking.Unlock()
	b, err := json.Marshal(k)
	if err != nil {
		return fmt.Errorf("write marker: %w", err)
	}
	if _, err := atomicfile.Update(m.markerPath(), append(b, '\n'), 0o600); err != nil {
		return asUnavailable("write marker", err)
	}
	return nil
}

// unmark removes the marker durably, once the directory is complete and on disk.
func (m *Manager) unmark() error {
	err := os.Remove(m.markerPath())
	if err == nil {
		err = atomicfile.SyncDir(filepath.Dir(m.markerPath()))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return asUnavailable("remove marker", err)
	}
	return nil
}
