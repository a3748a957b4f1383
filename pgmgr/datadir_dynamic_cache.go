package pgmgr

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"unicode/utf8"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	// CacheName is the file in the data directory in which Patroni keeps the dynamic configuration.
	CacheName = "patroni.dynamic.json"
	// maxCache is larger than any value that a DCS accepts.
	maxCache = 4 << 20
)

// ReadCache reads patroni.dynamic.json. It returns nil unless the data directory holds a whole cluster. A missing file is no error.
// The call blocks on a volume that hangs.
func (m *Manager) ReadCache() (*events.ConfigCache, error) {
	cfg, system := m.Config(), make([]byte, 8) // the control file's first field in every version
	err := pgdata.ReadAt(cfg.DataPath(LiveControl), system, 0)
	if _, marked := m.Marked(); marked || errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	id, unread := readIdentity(cfg)
	if err := errors.Join(err, unread); err != nil {
		return nil, Unavailable("identify the data", err)
	}
	found := &events.ConfigCache{
		File:     events.CacheFile{System: events.SystemID(strconv.FormatUint(binary.NativeEndian.Uint64(system), 10)), Data: id},
		Restored: disk.Exists(cfg.DataPath(BackupLabel)),
	}
	// Without its WAL the data has no identity, and would pass for a backup that an operator has restored (S64).
	if wal, err := os.Readlink(cfg.DataPath("pg_wal")); err == nil && !found.Restored && !disk.Exists(cfg.WALPath("archive_status")) {
		return nil, Unavailable("identify the data", fmt.Errorf("%s has no WAL: its volume may not be mounted", wal))
	}
	text, err := readCacheFile(cfg.DataPath(CacheName))
	if errors.Is(err, os.ErrNotExist) {
		found.OtherScope = ranUnderOtherScope(cfg)
		return found, nil
	}
	if err == nil {
		found.File.Sum = cacheSum(text)
		found.Config, err = parseCache(text)
	}
	if err != nil {
		return nil, Broken("read "+cfg.DataPath(CacheName), err)
	}
	return found, nil
}

func readCacheFile(path string) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case info.Size() > maxCache:
		return nil, fmt.Errorf("it has %s, which is too large for a configuration", events.Size(info.Size()))
	}
	return os.ReadFile(path)
}

func cacheSum(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}

// parseCache returns the mapping without white space, or nil if it has no key.
func parseCache(text []byte) (json.RawMessage, error) {
	text = bytes.TrimPrefix(text, []byte("\xef\xbb\xbf")) // some editors write a byte order mark
	var all map[string]json.RawMessage
	var syntax *json.SyntaxError
	switch err := json.Unmarshal(text, &all); {
	case len(bytes.Trim(text, " \t\r\n\x00")) == 0:
		return nil, errors.New("it is empty")
	case !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0:
		return nil, errors.New("it is not UTF-8 text")
	case errors.As(err, &syntax):
		return nil, fmt.Errorf("line %d is not valid JSON: %w", 1+bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n")), err)
	case err != nil || all == nil:
		return nil, errors.New("it is not a JSON object")
	case len(all) == 0:
		return nil, nil
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, text)
	return compact.Bytes(), err
}

// WriteCache replaces patroni.dynamic.json atomically. Later observations report the new file. It returns ErrRefused if
// the directory no longer holds the data with that identity, or if an operation is working on it. The call blocks on a
// hung volume, but does not delay a start or stop.
func (m *Manager) WriteCache(data events.DataID, text []byte) error {
	cfg := m.Config()
	path := cfg.DataPath(CacheName)
	op := "write " + path
	m.marking.Lock()
	defer m.marking.Unlock()
	id, err := readIdentity(cfg)
	if err != nil {
		return Unavailable(op, err)
	}
	if _, marked := m.Marked(); marked || id == "" || id != data || m.Hidden() != nil {
		return Refused(op, errors.New("the data is being replaced"))
	}
	dir, err := os.Stat(cfg.DataDir)
	if err == nil {
		err = keepDamagedCache(cfg)
	}
	if err == nil {
		_, err = atomicfile.Update(path, text, 0o600|dir.Mode().Perm()&0o040)
	}
	if err == nil {
		m.Cached.Store(&events.CacheFile{Data: data, Sum: cacheSum(text)})
	}
	return Unavailable(op, err)
}

// KeepRestoredCache copies the file of a restored backup to the run directory, before the agent replaces it with the
// cluster's present configuration. If the backup has none, an earlier copy is removed.
func KeepRestoredCache(c Config) error {
	kept := filepath.Join(c.RunDir, "restored.dynamic.json")
	text, err := readCacheFile(c.DataPath(CacheName))
	if err == nil {
		return disk.WritePrivate(kept, text)
	}
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, os.RemoveAll(kept))
}

// keepDamagedCache copies a file that cannot be parsed to the run directory, because it may be an operator's edit. It
// fails for an unreadable file, which is then not replaced.
func keepDamagedCache(c Config) error {
	old, err := readCacheFile(c.DataPath(CacheName))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("the existing file can't be read; fix or delete it: %w", err)
	}
	if _, damage := parseCache(old); damage != nil && len(old) > 0 {
		err = disk.WritePrivate(filepath.Join(c.RunDir, CacheName+".damaged"), old)
	}
	return err
}
