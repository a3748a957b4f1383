package pgmgr

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// identityFile holds the data directory's identity and the member's name (S36). PostgreSQL ignores the file. pg_rewind
// copies the source's, which is recognized by the name in it.
//
// The file is in pg_wal for two reasons. Backups and base backups omit that directory, and data that has lost its WAL
// is no longer the same data. Within pg_wal it is in archive_status, which is removed as a whole when a WAL directory
// is emptied for a new copy. An unknown file directly in pg_wal would stop the copy, also under an older release.
const identityFile = "archive_status/regent.id"

// spareIdentityFile counts if identityFile is missing. An operator who frees a full disk by `rm archive_status/*` has not replaced
// the data, and the shell leaves this name out.
const spareIdentityFile = "archive_status/.regent.id"

// servedData caches the identity of the data on which the server with that pid runs.
type servedData struct {
	mu  sync.Mutex
	pid int
	id  events.DataID
	// saved is the identity that both files were last seen to hold.
	saved events.DataID
}

// IdentityPath returns the file that holds the data's identity.
func IdentityPath(c Config) string { return c.WALPath(identityFile) }

// identify returns the identity of the data. pid is the postmaster that runs on it, or 0 if none does. Data gets an
// identity when a server first runs on it. It keeps it while that server runs, even if the file is removed. A backup
// that has not been recovered yet has none.
func (m *Manager) identify(d events.DataDir, pid int) events.DataID {
	cfg, known := m.Config(), &m.served
	m.observedPID.Store(int64(pid))
	known.mu.Lock()
	defer known.mu.Unlock()
	if pid == 0 || pid != known.pid {
		known.pid, known.id, known.saved = pid, "", ""
	}
	if d.Content != events.DataCluster || d.Restored && pid == 0 || hiddenFrom(cfg, pid) {
		return known.id
	}
	id, err := readIdentity(cfg)
	if id == "" && err == nil && pid != 0 {
		if !servedBy(cfg, pid) {
			return known.id // another directory has been moved into its place
		}
		if id = known.id; id == "" {
			id = events.DataID(rand.Text()[:16])
		}
		known.saved, err = "", saveIdentity(cfg, IdentityPath(cfg), id)
	}
	if err == nil && pid != 0 && id != known.saved && servedBy(cfg, pid) {
		if saveIdentity(cfg, IdentityPath(cfg), id) == nil && saveIdentity(cfg, spareIdentityPath(cfg), id) == nil {
			known.saved = id
		}
	}
	if err == nil { // otherwise the next probe retries, and no new identity is reported until then
		known.id = id
	}
	return known.id
}

func spareIdentityPath(c Config) string {
	return c.WALPath(spareIdentityFile)
}

func saveIdentity(c Config, path string, id events.DataID) error {
	_, err := UpdateFile(c, path, []byte(string(id)+" "+c.Name+"\n"))
	return err
}

// servedBy reports whether the postmaster's working directory is the data directory. It returns true if this user may
// not inspect the process.
func servedBy(c Config, pid int) bool {
	its, err := os.Stat(fmt.Sprintf("/proc/%d/cwd", pid))
	if errors.Is(err, os.ErrPermission) {
		return true
	}
	ours, other := os.Stat(c.DataDir)
	return err == nil && other == nil && os.SameFile(its, ours)
}

// MustHaveIdentity refuses stopped data that has another identity than want, or none. An empty want always passes.
func (m *Manager) MustHaveIdentity(want events.DataID) error {
	cfg := m.Config()
	m.setOwnLabelAside()
	if id, err := readIdentity(cfg); want != "" && (id != want || disk.Exists(cfg.DataPath(BackupLabel))) {
		return Refused("start PostgreSQL",
			cmp.Or(err, errors.New("the data directory is not the one that the sync key records for this member")))
	}
	return nil
}

// MustReach refuses stopped data whose WAL is not known to reach a position, and then returns how far it is known to
// reach. The check must come before the start: a primary writes at once, and soon passes any position with WAL of its
// own.
func (m *Manager) MustReach(ctx context.Context, want events.LSN) (events.LSN, error) {
	if want == 0 {
		return 0, nil
	}
	cfg := m.Config()
	held, err := ReadHeld(ctx, cfg, cfg.DataDir)
	if held.End >= want {
		return 0, nil
	}
	return held.End, Refused("start PostgreSQL",
		cmp.Or(err, fmt.Errorf("the sync key records WAL up to %s for this member, and it has only %s", want, held.End)))
}

// readIdentity returns "" if both files are missing, or the one that counts belongs to another member.
func readIdentity(c Config) (events.DataID, error) {
	text, err := disk.ReadIfThere(IdentityPath(c))
	if len(text) == 0 && err == nil {
		text, err = disk.ReadIfThere(spareIdentityPath(c))
	}
	id, name, _ := strings.Cut(strings.TrimSuffix(string(text), "\n"), " ")
	if name != c.Name {
		return "", err
	}
	return events.DataID(id), err
}

// dropIdentityOfBackup runs before a start. A backup that was made by a volume snapshot still has the original's
// identity files.
func dropIdentityOfBackup(c Config) error {
	if !disk.Exists(c.DataPath(BackupLabel)) {
		return nil
	}
	return dropIdentity(c)
}

func dropIdentity(c Config) error {
	spare, own := spareIdentityPath(c), IdentityPath(c)
	if !disk.Exists(spare) && !disk.Exists(own) {
		return nil
	}
	if err := errors.Join(disk.Remove(spare), disk.Remove(own), atomicfile.SyncDir(filepath.Dir(own))); err != nil {
		return fmt.Errorf("remove the identity of the data that was backed up: %w", err)
	}
	return nil
}
