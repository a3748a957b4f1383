// Package backups keeps the record of a cluster's backups.
//
// `regent backup` writes each result to a key of the store, and to a file on its host in case the store is down. Each
// agent saves what it sees in that key. So the record outlives any member, and also the store's data, which a DCS
// migration does not copy whole. Readers merge all copies that they can get. No decision of the agent depends on them.
package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/health"
)

// Key is the store's key. Patroni and earlier releases ignore it.
const Key = "regent/backup"

// These files are in regent.run_dir. Each has one writer: `regent backup`, and the agent.
const (
	madeFile = "backup-made.json"
	seenFile = "backup-seen.json"
)

// content is the format of both files.
type content struct {
	health.BackupRecord
	// Since and VerifySince are when the agent first expected backups, and verifications.
	Since       time.Time `json:"since,omitzero"`
	VerifySince time.Time `json:"verify_since,omitzero"`
}

// Stored returns the store's copy. A damaged one counts as empty, and the next backup replaces it.
func Stored(v dcs.View) (r health.BackupRecord) {
	if kv, ok := v.Get(Key); ok && json.Unmarshal(kv.Value, &r) != nil {
		return health.BackupRecord{}
	}
	return r
}

// Publish merges a record into the copy that the store had in that view. It can be repeated with a new view after any error.
func Publish(ctx context.Context, store dcs.Store, v dcs.View, r health.BackupRecord) error {
	value, err := json.Marshal(Stored(v).Merge(r, time.Now()))
	if err != nil {
		return err
	}
	kv, there := v.Get(Key)
	_, err = store.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{{Key: Key, Absent: !there, Version: kv.Version}}, Writes: []dcs.Write{dcs.Put(Key, value)},
	})
	return err
}

// OnHost returns what this host's files say. It leaves out a file that can't be read.
func OnHost(runDir string) health.BackupRecord {
	made, _ := read(runDir, madeFile)
	seen, _ := read(runDir, seenFile)
	return made.Merge(seen.BackupRecord, time.Now())
}

// Save adds a result to the file of `regent backup`. A backup, a verification and a listing may end at the same time.
func Save(runDir string, r health.BackupRecord) error {
	lock, err := os.OpenFile(filepath.Join(runDir, "backup-made.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	made, _ := read(runDir, madeFile) // a damaged file is replaced
	return write(runDir, madeFile, content{BackupRecord: made.Merge(r, time.Now())})
}

func read(dir, name string) (c content, err error) {
	text, err := os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil {
		return content{}, fmt.Errorf("read %s: %w", name, err)
	}
	return c, nil
}

func write(dir, name string, c content) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return atomicfile.WriteVia(filepath.Join(dir, name), ".new", append(text, '\n'), 0o600)
}
