package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/retained"
)

// relationFile is the parsed path of a table's or an index's file.
type relationFile struct {
	// relation is the path without fork and segment. fork is empty for the main one.
	relation, fork string
	segment        int
}

var relationPath = regexp.MustCompile(`^((?:base|pg_tblspc/\d+/PG_[^/]+)/\d+/\d+)(?:_(fsm|vm|init))?(?:\.(\d+))?$`)

func parseRelationFile(path string) (relationFile, bool) {
	parts := relationPath.FindStringSubmatch(path)
	if parts == nil {
		return relationFile{}, false
	}
	return relationFile{relation: parts[1], fork: parts[2], segment: pgmgr.Atoi(parts[3])}, true
}

// WalkData calls visit with the relative path of each directory and file below dir, a directory before its content. It
// follows no links except pg_wal and the tablespaces, in which it visits only this version's directory. visit may
// return fs.SkipDir. Entries that disappear meanwhile are skipped.
func WalkData(ctx context.Context, c pgmgr.Config, dir string, visit func(path string, info fs.FileInfo) error) error {
	entries, err := os.ReadDir(c.DataPath(dir))
	if err != nil {
		return err
	}
	prefix := ""
	if filepath.Dir(dir) == "pg_tblspc" {
		prefix = retained.TablespacePrefix(c.DataVersion())
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !strings.HasPrefix(e.Name(), prefix), strings.HasPrefix(e.Name(), "pgsql_tmp"):
			continue
		case !e.IsDir() && !e.Type().IsRegular() && path != "pg_wal" && dir != "pg_tblspc":
			continue
		}
		info, err := os.Stat(c.DataPath(path))
		if err == nil {
			err = visit(path, info)
		}
		if err == nil && info.IsDir() {
			err = WalkData(ctx, c, path, visit)
		}
		if err != nil && !errors.Is(err, fs.SkipDir) && (!errors.Is(err, fs.ErrNotExist) || disk.Exists(c.DataPath(path))) {
			return err
		}
	}
	return nil
}

// walkRelations calls visit for each file of a table or an index, except the shared catalogs.
func walkRelations(ctx context.Context, c pgmgr.Config, visit func(path string, info fs.FileInfo)) error {
	files := func(path string, info fs.FileInfo) error {
		if _, ok := parseRelationFile(path); ok && !info.IsDir() {
			visit(path, info)
		}
		return nil
	}
	return errors.Join(WalkData(ctx, c, "base", files), WalkData(ctx, c, "pg_tblspc", files))
}

// inParallel calls f for each index below n, until one call fails.
func inParallel(ctx context.Context, workers, n int, f func(i int) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					fail(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// usedLength is a file's length without the blocks of zeros at its end.
func usedLength(path string, size int64) (int64, error) {
	const block = 8192
	if size == 0 {
		return 0, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // read only
	var b, zeros [block]byte
	for size > 0 {
		from := (size - 1) / block * block
		if _, err := f.ReadAt(b[:size-from], from); err != nil {
			return 0, fmt.Errorf("read %s: %w", path, err)
		}
		if !bytes.Equal(b[:size-from], zeros[:size-from]) {
			break
		}
		size = from
	}
	return size, nil
}

// syncVolumes makes everything durable that was written to the data directory and its external directories. It syncs
// whole file systems, because one call per file could take minutes.
func syncVolumes(c pgmgr.Config) error {
	places := map[uint64]string{pgmgr.DeviceOf(c.DataDir): c.DataDir}
	for _, o := range retained.ExternalDirs(c) {
		places[pgmgr.DeviceOf(o.Place)] = o.Place
	}
	for _, place := range places {
		dir, err := os.Open(place)
		if err != nil {
			return err
		}
		if err := errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close()); err != nil {
			return fmt.Errorf("sync the file system of %s: %w", place, err)
		}
	}
	return nil
}

// LinkAside creates a directory and a link to it. The link is made durable first, because the directory is found only
// through it.
func LinkAside(place, link string) error {
	if now, _ := os.Readlink(link); now != place { // usually there is none
		if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), os.RemoveAll(link),
			os.Symlink(place, link), atomicfile.SyncDir(filepath.Dir(link))); err != nil {
			return err
		}
	}
	return os.MkdirAll(place, 0o700)
}

// removeAside removes a directory whose name has the suffix end. It first removes the directories with that suffix that
// it links to.
func removeAside(dir, end string) error {
	places := pgmgr.TablespacesOf(dir)
	if wal, err := os.Readlink(filepath.Join(dir, "pg_wal")); err == nil {
		places = append(places, wal)
	}
	for _, place := range append(places, dir) {
		if !strings.HasSuffix(place, end) {
			continue
		}
		if err := os.RemoveAll(place); err != nil {
			return err
		}
	}
	return nil
}
