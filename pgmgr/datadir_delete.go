package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// Every deletion of the data directory's content passes Delete, which looks at the data again (S45).

// Warrant is the reason for which data may be deleted. The zero value covers only what an unfinished operation of this member
// has left.
type Warrant struct {
	// Requested is true if an operator has asked for it.
	Requested bool
	// Confirm is set if a setting allows it for some cause. It fails unless it finds that cause in the data as it is now.
	Confirm func(context.Context) error
}

// mayDelete fails unless the warrant covers what the data directory holds now.
func (m *Manager) mayDelete(ctx context.Context, op string, w Warrant) error {
	dir := m.Config().DataDir
	empty, err := m.IsDataDirEmpty()
	switch k, _ := m.Marked(); {
	case err != nil || empty || k.disposable():
		return err
	case w.Requested && !hasClusterFiles(dir):
		return Refused(op, mayMoveAside(m.Config()))
	case w.Requested:
		return nil
	case w.Confirm == nil:
		return Refused(op, fmt.Errorf("%s isn't empty", dir))
	}
	before := fingerprintOf(dir)
	if err := w.Confirm(ctx); err != nil {
		return OrUnavailable(op, err)
	}
	if fingerprintOf(dir).Control != before.Control {
		return Unavailable(op, fmt.Errorf("the data in %s was replaced while it was being checked", dir))
	}
	return nil
}

// Delete empties the data directory, if no server runs in it and the warrant covers its content. It also empties a separate
// WAL directory that an option names, and the tablespaces that are known to belong to this data directory. Files that are no
// cluster's are moved aside instead, and so is what a failed bootstrap method has left.
func (m *Manager) Delete(ctx context.Context, op string, w Warrant) error {
	if empty, err := m.IsDataDirEmpty(); err != nil {
		return err
	} else if empty {
		return m.Unmark()
	}
	if err := m.MustBeDown(ctx, op); err != nil {
		return err
	}
	if err := m.mayDelete(ctx, op, w); err != nil {
		return err
	}
	switch k, _ := m.Marked(); {
	case k.Verb == VerbMethod && !k.Whole && !k.Foreign:
		return m.renameFailed(op, k)
	case !k.disposable() && !hasClusterFiles(m.Config().DataDir):
		return m.MoveAside(op)
	}
	return m.wipe(ctx, op)
}

// RemoveDataDir is Delete on an operator's request. It refuses a directory that holds no PostgreSQL cluster.
func (m *Manager) RemoveDataDir(ctx context.Context) error {
	return m.Delete(ctx, "remove data directory", Warrant{Requested: hasClusterFiles(m.Config().DataDir)})
}

// hasClusterFiles recognizes the rest of a data directory too, as after an interrupted restore or rm.
func hasClusterFiles(dir string) bool {
	signs := []string{"pg_wal/archive_status", "pg_xact", "pg_multixact", "base/1", "global/pg_filenode.map", BackupLabel, removedName}
	return LooksLikeCluster(dir) || slices.ContainsFunc(signs, func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	})
}

// wipe removes the control file first, under a marker. So an interrupted removal leaves nothing startable, and the next one completes it.
func (m *Manager) wipe(ctx context.Context, op string) error {
	if err := m.mayWipe(op); err != nil {
		return err
	}
	dir := m.Config().DataDir
	tablespaces := m.OwnTablespaces()
	if k, ok := m.Marked(); !ok || !k.disposable() {
		removal := Marker{Verb: verbRemove, Tablespaces: tablespaces}
		if ok {
			removal.Before = &k
		}
		if err := m.MarkAs(removal); err != nil {
			return err
		}
	}
	wal := ownWALDir(m.Config())
	if err := beginRemoval(dir); err != nil {
		return Unavailable(op, err)
	}
	if err := m.emptyTablespaces(ctx, tablespaces); err != nil {
		return OrUnavailable(op, err)
	}
	if err := wipeWAL(m.Config(), wal); err != nil {
		return Unavailable(op, err)
	}
	defer m.ForgetControl()
	if err := disk.RemoveEach(ctx, dir, func(name string) bool { return name != removedName }); err != nil {
		if ctx.Err() != nil || !renamable(m.Config().Home()) {
			return Unavailable(op, err)
		}
		m.Log.Warn("cannot delete all of the data directory", "err", err)
		return m.MoveAside(op)
	}
	if err := os.RemoveAll(filepath.Join(dir, removedName)); err != nil {
		return Unavailable(op, err)
	}
	return m.Unmark()
}

// beginRemoval renames the control file to removedName. In one step that makes the directory unstartable, and leaves
// the sign of an interrupted removal. Without a control file it renames another file that identifies a data directory.
func beginRemoval(dir string) error {
	sign := filepath.Join(dir, removedName)
	for _, name := range []string{filepath.Join("global", "pg_control"), removedName, "PG_VERSION", BackupLabel} {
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

// mayMoveAside says why the data directory's files can't be moved.
func mayMoveAside(c Config) error {
	if _, err := placeAside(c, "found"); err != nil {
		return fmt.Errorf("%s holds no PostgreSQL cluster, and can't be renamed (%w): empty it, or correct postgresql.data_dir", c.DataDir, err)
	}
	return nil
}

// MoveAside makes room in a directory whose files may not be deleted. The agent never touches them again.
func (m *Manager) MoveAside(op string) error {
	to, err := placeAside(m.Config(), "found-"+time.Now().UTC().Format("20060102T150405Z"))
	if err == nil {
		err = moveData(m.Config(), to)
	}
	if err != nil {
		return Refused(op, err)
	}
	m.Log.Warn("renamed the data directory, because the agent did not write its files", "folder", to)
	return m.Unmark()
}
