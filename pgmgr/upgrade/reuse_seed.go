package upgrade

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/retained"
)

// The seed is the upgraded data as it was before its first start, without the content of the files that pg_upgrade has
// linked. It is stored in the primary's data directory, where standbys read it through PostgreSQL.
const (
	// Backups and pg_rewind skip names with this prefix.
	SeedDir      = "pgsql_tmp.regent-seed"
	SeedManifest = SeedDir + "/pgsql_tmp.manifest"
	SeedPack     = SeedDir + "/pgsql_tmp.pack"
	SeedControl  = SeedDir + "/pgsql_tmp.control"

	seedFormat = 1
)

type manifest struct {
	Format     int      `json:"format"`
	Generation string   `json:"generation"`
	Major      int      `json:"major"`
	Old        OldState `json:"old"`
	// Entries are in the order of the pack. A directory comes before its content.
	Entries []SeedEntry `json:"entries"`
}

// SeedEntry is a directory or a file of the new data.
type SeedEntry struct {
	Path string      `json:"path"`
	Mode fs.FileMode `json:"mode"`
	// Old is the path in the old data of the same file, or of the same tablespace. The pack has the other files.
	Old  string `json:"old,omitempty"`
	Size int64  `json:"size,omitempty"`
	// Used is the size without the zeros at the end. The pack has that much of a file, and Sum is its CRC-32C.
	Used int64  `json:"used,omitempty"`
	Sum  uint32 `json:"sum,omitempty"`
}

func (e SeedEntry) packed() bool { return !e.Mode.IsDir() && e.Old == "" }
func (e SeedEntry) linked() bool { return !e.Mode.IsDir() && e.Old != "" }

// WriteSeed records what ReuseFiles on the standbys and UndoLinks need. It is called on the primary after Upgrade with
// links, while the old data is in the data directory and the new data is in its retained directory. A second call
// starts over. An error leaves the new data intact, but the standbys must then be reinitialized.
func (m *Upgrader) WriteSeed(ctx context.Context, generation string, g *pgmgr.Gauge) error {
	const op = "prepare the upgrade of the standbys"
	cfg := m.Config()
	next := pgmgr.Config{DataDir: cfg.RetainedDir(generation)}
	if !disk.Exists(cfg.DataPath(pgmgr.DisabledControl)) || disk.Exists(cfg.DataPath(pgmgr.LiveControl)) || next.Stamp() != generation {
		return pgmgr.Refused(op, errors.New("there is no unused upgrade with links"))
	}
	g.SetStep("recording the new catalogs for the standbys")
	control, err := os.ReadFile(next.DataPath(pgmgr.LiveControl))
	if err != nil {
		return pgmgr.Unavailable(op, err)
	}
	if first, err := os.ReadFile(next.DataPath(SeedControl)); err == nil && !bytes.Equal(first, control) {
		return pgmgr.Refused(op, errors.New("the new data has been started"))
	}
	err = errors.Join(os.RemoveAll(next.DataPath(SeedManifest)),
		os.MkdirAll(next.DataPath(SeedDir), 0o700), atomicfile.SyncDir(next.DataDir))
	if err == nil {
		err = disk.WritePrivate(next.DataPath(SeedControl), control)
	}
	if err == nil {
		err = m.writeSeed(ctx, next, generation)
	}
	if err != nil { // the server may need the space
		err = errors.Join(err, os.RemoveAll(next.DataPath(SeedManifest)), os.RemoveAll(next.DataPath(SeedPack)))
	}
	return pgmgr.OrUnavailable(op, err)
}

func (m *Upgrader) writeSeed(ctx context.Context, next pgmgr.Config, generation string) (err error) {
	s := manifest{Format: seedFormat, Generation: generation, Major: next.DataVersion()}
	if s.Entries, err = listSeed(ctx, m.Config(), next); err != nil {
		return err
	}
	if s.Old, err = m.DescribeOld(ctx, s.Entries); err != nil {
		return err
	}
	err = inParallel(ctx, 16, len(s.Entries), func(i int) (err error) {
		e := &s.Entries[i]
		e.Used, err = usedLength(next.DataPath(e.Path), e.Size)
		return err
	})
	if err != nil {
		return err
	}
	if err := writePack(ctx, next, s.Entries); err != nil {
		return err
	}
	var b bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid
	if err := errors.Join(json.NewEncoder(zip).Encode(s), zip.Close()); err != nil {
		return err
	}
	return disk.WritePrivate(next.DataPath(SeedManifest), b.Bytes())
}

// notSeeded matches what a standby doesn't take from its primary.
var notSeeded = regexp.MustCompile(`^(postmaster\..*|current_logfiles|pg_upgrade_output\.d|lost\+found|.*/pg_internal\.init|` +
	`(log|pg_replslot|pg_stat|pg_stat_tmp|pg_dynshmem|pg_wal/archive_status|pg_wal/summaries)/.*)$`)

type inode struct{ device, number uint64 }

func inodeOf(info fs.FileInfo) inode {
	st := info.Sys().(*syscall.Stat_t)
	return inode{st.Dev, st.Ino}
}

// listSeed lists the new data. Files and tablespaces are matched by inode, since their numbers change before PostgreSQL 15.
func listSeed(ctx context.Context, old, next pgmgr.Config) (entries []SeedEntry, err error) {
	before := map[inode]string{}
	if err := walkRelations(ctx, old, func(path string, info fs.FileInfo) { before[inodeOf(info)] = path }); err != nil {
		return nil, err
	}
	for _, o := range retained.ExternalDirs(old) {
		if info, err := os.Stat(o.Place); err == nil && o.Prefix != "" {
			before[inodeOf(info)] = "pg_tblspc/" + filepath.Base(o.Link)
		}
	}
	root, err := os.Stat(next.DataDir)
	if err != nil {
		return nil, err
	}
	entries = []SeedEntry{{Path: ".", Mode: fs.ModeDir | root.Mode().Perm()}}
	unlogged := map[string]bool{}
	err = WalkData(ctx, next, ".", func(path string, info fs.FileInfo) error {
		if notSeeded.MatchString(path) {
			return fs.SkipDir
		}
		e := SeedEntry{Path: path, Mode: info.Mode() & (fs.ModeDir | fs.ModePerm), Old: before[inodeOf(info)]}
		if !info.IsDir() {
			e.Size = info.Size()
		}
		if r, _ := parseRelationFile(path); r.fork == "init" {
			unlogged[r.relation] = true
		}
		entries = append(entries, e)
		return nil
	})
	// A standby has only the init fork of an unlogged relation. A promotion creates the other forks from it.
	return slices.DeleteFunc(entries, func(e SeedEntry) bool {
		r, _ := parseRelationFile(e.Path)
		return unlogged[r.relation] && r.fork != "init"
	}), err
}

// writePack joins the files that aren't linked, and fills in their checksums.
func writePack(ctx context.Context, c pgmgr.Config, entries []SeedEntry) (err error) {
	pack, err := os.OpenFile(c.DataPath(SeedPack), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, pack.Close()) }()
	w := bufio.NewWriterSize(pack, 1<<20)
	for i, e := range entries {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !e.packed() || e.Used == 0 {
			continue
		}
		in, err := os.Open(c.DataPath(e.Path))
		if err != nil {
			return err
		}
		sum := crc32.New(Castagnoli)
		_, err = io.CopyN(io.MultiWriter(w, sum), in, e.Used)
		if err := errors.Join(err, in.Close()); err != nil {
			return fmt.Errorf("copy %s: %w", e.Path, err)
		}
		entries[i].Sum = sum.Sum32()
	}
	return errors.Join(w.Flush(), pack.Sync())
}

// DropSeed removes the seed from the data directory, if there is one. A standby that hasn't read it yet is refused then.
func (m *Upgrader) DropSeed() error {
	cfg := m.Config()
	return pgmgr.Unavailable("remove the files for the standbys' upgrade",
		errors.Join(os.RemoveAll(cfg.DataPath(SeedManifest)), os.RemoveAll(cfg.DataPath(SeedDir))))
}

// UndoLinks disables the new data and enables the old data again. That is safe only if the new data has never run, and
// so has not changed the shared files. An unchanged control file proves it, because a primary or standby writes to its
// control file before it writes to any table.
//
// Each generation may be in the data directory or in its retained directory. Shelve and Unshelve then bring the old one
// back. UndoLinks also reports true if it was done before. It reports false, and changes nothing, if the proof from
// WriteSeed is missing.
func (m *Upgrader) UndoLinks(ctx context.Context, from, to string) (undone bool, err error) {
	const op = "undo the upgrade's links"
	cfg := m.Config()
	if err := m.MustBeDown(ctx, op); err != nil {
		return false, err
	}
	old, next := wherever(cfg, from), wherever(cfg, to)
	if err := pgmgr.NoServerIn(next.DataDir); err != nil {
		return false, pgmgr.Refused(op, err)
	}
	if _, err := os.Stat(old.DataPath(pgmgr.DisabledControl)); errors.Is(err, fs.ErrNotExist) {
		_, err := os.Stat(old.DataPath(pgmgr.LiveControl))
		if err != nil || disk.Exists(next.DataPath(pgmgr.LiveControl)) {
			return false, nil
		}
		return true, pgmgr.Unavailable(op, atomicfile.SyncDir(old.DataPath("global")))
	}
	first, err := os.ReadFile(next.DataPath(SeedControl))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	now, unread := os.ReadFile(next.DataPath(pgmgr.LiveControl))
	if errors.Is(unread, fs.ErrNotExist) {
		now, unread = os.ReadFile(next.DataPath(pgmgr.DisabledControl))
	}
	if err = errors.Join(err, unread); err != nil || !bytes.Equal(first, now) {
		return false, pgmgr.Unavailable(op, err)
	}
	m.ForgetControl()
	if err = disk.RenameDurably(next.DataPath(pgmgr.LiveControl), next.DataPath(pgmgr.DisabledControl)); err == nil {
		err = disk.RenameDurably(old.DataPath(pgmgr.DisabledControl), old.DataPath(pgmgr.LiveControl))
	}
	return err == nil, pgmgr.Unavailable(op, err)
}

// wherever locates the data of a generation: in the data directory, or else in its retained directory.
func wherever(c pgmgr.Config, generation string) pgmgr.Config {
	if !disk.Exists(c.RetainedDir(generation)) && c.Stamp() == generation {
		return pgmgr.Config{DataDir: c.Home()}
	}
	return pgmgr.Config{DataDir: c.RetainedDir(generation)}
}

// Castagnoli is the table of PostgreSQL's checksums.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)
