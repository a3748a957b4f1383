package pgmgr

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Many archive commands refuse a file that the archive has. Such a file counts as archived only on evidence (S42).

// noOverwriteTest matches the "test ! -f" with which a command avoids overwriting a file. The match shows where the
// archive keeps the file.
var noOverwriteTest = regexp.MustCompile(`(?:^|[;&|]\s*)(?:test|\[) +! +-[fe] +["']?([\w./+@:,=-]*%f[\w.]*)["']? `)

// testedPath returns where the archive keeps a file, or "" if archive_command doesn't show that.
func testedPath(c Config, command, name string) string {
	found := noOverwriteTest.FindStringSubmatch(command)
	if found == nil {
		return ""
	}
	return pgconf.RelativeTo(c.DataDir, expandWAL(found[1], name, ""))
}

// archivedAlready reports whether the archive has an identical file. It checks the path that archive_command tests, and
// then asks restore_command. Either sees only one of the command's destinations: see archive_duplicate.go.
func (m *Manager) archivedAlready(ctx context.Context, cfg Config, path string) bool {
	name := filepath.Base(path)
	command, _ := m.archiveSetting(ctx, cfg, "archive_command") // if it is unknown, restore_command is still tried
	if found := noOverwriteTest.FindStringSubmatch(command); found != nil {
		there := testedPath(cfg, command, name)
		copies := regexp.MustCompile(`&& +cp +["']?%p["']? +["']?` + regexp.QuoteMeta(found[1]) + `["']?\s*(&&|$)`).MatchString(command)
		if copies && completeCopy(path, there) {
			m.Log.Warn("completed a file in the archive whose copy had been interrupted", "file", there)
		}
		if sameWALFile(path, there) {
			return atomicfile.SyncDir(there) == nil
		}
	}
	fetched, ok := m.FetchArchived(ctx, cfg, name)
	defer func() { _ = os.Remove(fetched) }()
	return ok && sameWALFile(path, fetched)
}

// reservedMark begins a history file whose only purpose is to keep a timeline's number from being used again. The cluster has
// abandoned that timeline, so it doesn't matter whether the archive has this file or the real one.
const reservedMark = "# begun by another member, as the store says\n"

func reservesTimeline(path string) bool {
	if !pgdata.IsHistory(path) {
		return false
	}
	content, _ := os.ReadFile(path) // the command reports an unreadable file
	return bytes.HasPrefix(content, []byte(reservedMark))
}

// sameWALFile compares a file with its copy in the archive. For a partial segment any copy will do. Recovery never
// reads one, and two members that were promoted within the same segment have different ones.
func sameWALFile(path, archived string) bool {
	switch {
	case strings.HasSuffix(path, ".partial"):
		return disk.Size(archived) > 0
	case pgdata.IsHistory(path) && !strings.HasSuffix(archived, ".gz"):
		ours, _ := os.ReadFile(path) // unreadable: no lines
		theirs, _ := os.ReadFile(archived)
		a, _ := pgdata.ParseHistory(string(ours))
		b, _ := pgdata.ParseHistory(string(theirs))
		reserved := bytes.HasPrefix(ours, []byte(reservedMark)) || bytes.HasPrefix(theirs, []byte(reservedMark))
		return len(b) > 0 && (pgdata.SameSwitches(a, b) || reserved)
	}
	ours, err := digestOf(path, -1)
	theirs, unread := digestOf(archived, -1)
	return err == nil && unread == nil && bytes.Equal(ours, theirs)
}

// digestOf hashes a file's content, or its first bytes if limit isn't negative.
func digestOf(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	var content io.Reader = f
	if strings.HasSuffix(path, ".gz") {
		if content, err = gzip.NewReader(f); err != nil {
			return nil, err
		}
	}
	if limit >= 0 {
		content = io.LimitReader(content, limit)
	}
	sum := sha256.New()
	_, err = io.Copy(sum, content)
	return sum.Sum(nil), err
}

// completeCopy finishes a copy that a killed cp left incomplete. The command would refuse forever to replace that file.
// completeCopy writes the same bytes as cp would, so it does no harm if cp is still running.
func completeCopy(path, archived string) bool {
	have := disk.Size(archived)
	if have >= disk.Size(path) {
		return false
	}
	ours, err := digestOf(path, have)
	theirs, unread := digestOf(archived, have)
	if err != nil || unread != nil || !bytes.Equal(ours, theirs) {
		return false
	}
	in, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(archived, os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	_, err = io.Copy(io.NewOffsetWriter(out, have), io.NewSectionReader(in, have, disk.Size(path)-have))
	return errors.Join(err, out.Sync(), out.Close()) == nil
}

// segmentHeader reads the system identifier and the WAL sizes from the first page of a segment.
func segmentHeader(path string) (pgdata.Control, error) {
	head := make([]byte, pgdata.WALLongHeader)
	err := pgdata.ReadAt(path, head, 0)
	return pgdata.Control{
		SystemID:       events.SystemID(strconv.FormatUint(binary.NativeEndian.Uint64(head[24:]), 10)),
		WALSegmentSize: int(binary.NativeEndian.Uint32(head[32:])), WALBlockSize: int(binary.NativeEndian.Uint32(head[36:])),
	}, err
}
