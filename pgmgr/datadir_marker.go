package pgmgr

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// Marker records that an operation is working on the data directory, or was when it was interrupted. It is a file in
// the run directory, because base backup and rewind copy or delete what is in the data directory. Without a marker, the
// data directory holds what PostgreSQL left there. With a marker, it is not started, unless that says Whole or mayLead.
// The stored format calls the operation a verb.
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
	// Served is true if the bootstrap has failed after its cluster ran as this member's primary.
	Served bool `json:"served,omitempty"`
	// Restore is true for the method of `regent restore`. The whole cluster awaits its result, so no other data ends the marker.
	Restore bool `json:"restore,omitempty"`
	// Left is what the directory held when the operation last looked. It is nil if the operation's files are known by other signs.
	Left *Fingerprint `json:"left,omitempty"`
	// Reading is true until pg_rewind announces its first change. Before is the marker that this one has replaced, if any.
	Reading bool    `json:"reading,omitempty"`
	Before  *Marker `json:"before,omitempty"`
	// Source is the server that pg_rewind copies from.
	Source *events.Upstream `json:"source,omitempty"`
	// Timeline is the one on which a standby has ended its recovery, for VerbRecover. Older releases don't record it.
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Boot identifies the host's boot. After another one, writes that were not synced may be lost.
	Boot string `json:"boot,omitempty"`

	// Foreign is true if the directory holds files that may not be what the operation left.
	Foreign bool `json:"-"`
	// Unread is why the marker does not apply to this directory. It is empty if the marker does apply.
	Unread string `json:"-"`
	path   string
}

// These operations leave a directory unusable when they are interrupted.
const (
	verbBootstrap = "bootstrap"
	VerbClone     = "clone"
	VerbRewind    = "rewind"
	verbRemove    = "remove"
	// VerbRecover means that a standby was recovered in single-user mode, for a rewind that has not happened yet. It has
	// ended recovery without a new timeline, so it may be rewound, replaced or promoted, but never get more WAL.
	VerbRecover = "recovery"
	// VerbMethod means that a custom method creates the cluster. What a failed one leaves is renamed, not deleted.
	VerbMethod = "custom bootstrap"
	// verbCopy means that a custom method creates a replica.
	verbCopy = "replica method"
)

// disposable reports whether the directory holds only the worthless leftovers of the operation, and may be wiped
// without asking.
func (k Marker) disposable() bool { return k.leavesWorthlessFiles() && !k.Foreign }

// mayLead reports whether the data is whole, and only unfit to follow. It may be all that is left of the cluster, so it can be
// started without any source of WAL. Its promotion ends the marker.
func (k Marker) mayLead() bool { return k.Verb == VerbRecover && k.Timeline != 0 && !k.Foreign }

// leavesWorthlessFiles reports whether the operation, if it is interrupted, leaves nothing worth keeping.
func (k Marker) leavesWorthlessFiles() bool {
	return slices.Contains([]string{verbBootstrap, VerbClone, verbRemove, VerbMethod, verbCopy}, k.Verb)
}

// Describe completes a sentence that begins with "the data directory was".
func (k Marker) Describe() string {
	switch {
	case k.Unread != "":
		return "found with a marker of an interrupted operation that " + k.Unread + " (if the data is intact, delete " + k.path + ")"
	case k.Whole:
		return "created and never started"
	case k.Foreign:
		return "found with files that an interrupted " + k.Verb + " may not have left (if they are a complete cluster, delete " + k.path +
			"; otherwise run `regent reinit`)"
	case k.mayLead():
		return "recovered in single-user mode, and must be rewound before it can follow"
	case k.disposable():
		return "left incomplete by an interrupted " + k.Verb + "; it will be re-created"
	}
	return "left unusable by an interrupted " + k.Verb
}

// MarkerName is the marker's file in the run directory.
const MarkerName = "unfinished.json"

// MarkerPath returns the marker's file.
func (m *Manager) MarkerPath() string { return filepath.Join(m.Config().RunDir, MarkerName) }

// Unfinished reports whether an operation was interrupted on the data directory that belongs to a run directory. If so,
// the agent is responsible for the data directory's content.
func Unfinished(runDir string) bool {
	k, err := readMarker(filepath.Join(runDir, MarkerName))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	return k.current().originOf(k.DataDir) != originOther
}

// current returns the marker that a removal has replaced, until that removal has made the data unstartable.
func (k Marker) current() Marker {
	if k.Verb == verbRemove && k.Before != nil && disk.Exists(filepath.Join(k.DataDir, LiveControl)) {
		return *k.Before
	}
	return k
}

func readMarker(path string) (k Marker, err error) {
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	return k, err
}

// Marked reads the marker. ok is false if there is none, or if another cluster has been put in the directory since. An
// unreadable marker counts as that of a rewind, so the directory is neither started nor wiped without an explicit request.
func (m *Manager) Marked() (k Marker, ok bool) {
	tracked := m.tracking.Load()
	k, err := readMarker(m.MarkerPath())
	if unsaved := m.unsaved.Load(); unsaved != nil {
		k, err = *unsaved, nil
	}
	if errors.Is(err, os.ErrNotExist) {
		return Marker{}, false
	}
	if dir := m.Config().DataDir; err != nil || k.DataDir != dir {
		why := "names " + k.DataDir
		if err != nil {
			why = "can't be read: " + err.Error()
		}
		return Marker{Verb: VerbRewind, DataDir: dir, Unread: why, path: m.MarkerPath()}, true
	}
	k = k.current()
	found := originOperation
	if !tracked {
		found = k.originOf(k.DataDir)
	}
	k.path, k.Foreign = m.MarkerPath(), found != originOperation
	if found == originOther || k.Whole && k.Foreign { // a whole cluster may also have been started by other means
		return Marker{}, false
	}
	return k, true
}

// Mark writes the marker durably, before the operation touches the directory. No archive_command runs there afterwards.
func (m *Manager) Mark(verb string, tablespaces ...string) error {
	return m.MarkAs(Marker{Verb: verb, Tablespaces: tablespaces})
}

// markDiscarded marks the new cluster that the directory holds now as a failed bootstrap's. Its server must be down.
func (m *Manager) markDiscarded() error {
	left := fingerprintOf(m.Config().DataDir)
	left.Final = true
	return m.MarkAs(Marker{Verb: VerbMethod, Left: &left, Served: true})
}

// MarkAs is Mark for a marker with further fields.
func (m *Manager) MarkAs(k Marker) error {
	return m.withoutCommands(context.Background(), func() error {
		k.DataDir, k.Started, k.Boot = m.Config().DataDir, time.Now().UTC(), mono.BootID()
		if !k.leavesWorthlessFiles() || k.Verb == verbCopy {
			k.Left = new(fingerprintOf(k.DataDir))
		}
		m.WriteMarker(k)
		return nil
	})
}

// WriteMarker replaces the marker durably. If the run directory refuses it, only this process knows of it. A full disk must not
// keep a member from rejoining.
func (m *Manager) WriteMarker(k Marker) {
	m.marking.Lock()
	defer m.marking.Unlock()
	b, err := json.Marshal(k)
	if err == nil {
		err = disk.WritePrivate(m.MarkerPath(), append(b, '\n'))
	}
	if err == nil {
		m.unsaved.Store(nil)
	} else if was := m.unsaved.Swap(&k); was == nil || was.Verb != k.Verb {
		m.Log.Warn("cannot record the operation on the data directory; if the agent ends before it does, run `regent reinit`",
			"operation", k.Verb, "err", err)
	}
}

// Unmark removes the marker durably, once the directory is complete and on disk.
func (m *Manager) Unmark() error {
	if path := m.MarkerPath(); disk.Exists(path) {
		if err := errors.Join(os.Remove(path), atomicfile.SyncDir(filepath.Dir(path))); err != nil {
			return Unavailable("remove marker", err) // the next agent would believe it
		}
	}
	m.unsaved.Store(nil)
	return nil
}

// dropEndedMarker removes the marker of data that has been replaced. No operation may be running.
func (m *Manager) dropEndedMarker() {
	if _, marked := m.Marked(); marked || m.unsaved.Load() == nil && !disk.Exists(m.MarkerPath()) {
		return
	}
	m.Log.Info("the data directory no longer holds what an interrupted operation left; using the cluster that it holds now")
	if err := m.Unmark(); err != nil {
		m.Log.Warn("cannot remove the marker of that operation", "err", err)
	}
}
