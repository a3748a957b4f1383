package embedded

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
)

// raftDir is the raft directory, locked by this process. It holds the log, the votes, the snapshots and the server's
// id.
type raftDir struct {
	// logs also stores raft's votes. This is the only place that chooses the log store.
	logs  *raftboltdb.BoltStore
	snaps *raft.FileSnapshotStore
	id    raft.ServerID
	// fresh is true if there was no state when it was opened.
	fresh bool
	// replaced are the servers of the store that this one replaced. See Recover.
	replaced []raft.ServerID
}

const (
	logFile = "raft.db"
	idFile  = "server-id"
	// lockTimeout is how long to wait for the directory's lock: a predecessor that was
	// just killed may take a moment to go.
	lockTimeout = time.Second
)

// ErrFolderInUse is wrapped by Open's error when another process has the raft directory
// open, also when that process is stopped or hangs: the kernel keeps its lock.
var ErrFolderInUse = errors.New("another process, probably another agent of this member, is using the raft directory: stop it (fuser " +
	"RAFT-DIRECTORY/raft.db names it), or give this member a directory of its own in raft.data_dir")

func openRaftDir(dir string, name events.NodeName, logger hclog.Logger) (*raftDir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("raft directory: %w: %w", dcs.ErrBroken, err)
	}
	// The database's lock is the directory's lock.
	logs, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(dir, logFile),
		BoltOptions: &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType, NoFreelistSync: true},
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("raft directory %s: %w: %w", dir, dcs.ErrBroken, ErrFolderInUse)
	}
	if err != nil {
		return nil, fmt.Errorf("raft directory %s: %w: %w", dir, dcs.ErrBroken, err)
	}
	f := &raftDir{logs: logs}
	if err := f.fill(dir, name, logger); err != nil {
		return nil, errors.Join(fmt.Errorf("raft directory %s: %w: %w", dir, dcs.ErrBroken, err), logs.Close())
	}
	return f, nil
}

func (f *raftDir) fill(dir string, name events.NodeName, logger hclog.Logger) error {
	snaps, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, logger)
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	f.snaps = snaps
	state, err := raft.HasExistingState(f.logs, f.logs, snaps)
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	f.fresh = !state
	if f.id, err = identity(filepath.Join(dir, idFile), name, f.fresh); err != nil {
		return err
	}
	f.replaced, err = replacedIDs(dir, f.id)
	return err
}

// identity reads the server's id, or creates one for a fresh directory. The id is the name plus a random part. So a
// node that lost its directory becomes a different server, which cannot vote in place of the old one, whose votes it
// has forgotten.
func identity(path string, name events.NodeName, fresh bool) (raft.ServerID, error) {
	b, err := os.ReadFile(path)
	switch {
	case err == nil:
		id := raft.ServerID(strings.TrimSpace(string(b)))
		if got := nameOf(id); got != string(name) {
			return "", fmt.Errorf("server id: the directory belongs to node %q, this is node %q", got, name)
		}
		return id, nil
	case !errors.Is(err, os.ErrNotExist):
		return "", fmt.Errorf("server id: %w", err)
	case !fresh:
		return "", fmt.Errorf("server id: %s is missing, but there is a raft log: the directory is damaged", idFile)
	}
	id := newID(name)
	return id, writeDurably(path, string(id)+"\n")
}

// idTail is the length of what follows the name in a server id: a dash and a uuid.
const idTail = 37

func newID(name events.NodeName) raft.ServerID {
	var b [16]byte
	_, _ = rand.Read(b[:])                      // it never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80 // version 4, variant 1
	return raft.ServerID(fmt.Sprintf("%s-%x-%x-%x-%x-%x", name, b[:4], b[4:6], b[6:8], b[8:10], b[10:]))
}

// nameOf is the node name in a server id.
func nameOf(id raft.ServerID) string {
	if len(id) <= idTail {
		return string(id)
	}
	return string(id[:len(id)-idTail])
}

// writeDurably writes the file atomically, so that it survives a power failure.
func writeDurably(path, content string) error {
	if err := atomicfile.WriteVia(path, ".new", []byte(content), 0o600); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func (f *raftDir) close() error {
	if err := f.logs.Close(); err != nil {
		return fmt.Errorf("close raft directory: %w", err)
	}
	return nil
}
