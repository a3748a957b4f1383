package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/retained"
)

// A mirror is a private copy of a standby's relation files. The new data is built from it, so the old data stays
// usable. It has the layout of a data directory. Its index lists the copies whose originals cannot change without
// getting a new timestamp. Every other file is copied again.

const (
	// MirrorIndex is the file of that index.
	MirrorIndex = "index"
	// coarseTick is the granularity of file systems whose timestamps have no fraction of a second.
	coarseTick = 2 * time.Second
	// writeTakes allows for a write of a running server that has set the timestamp but not yet the content.
	writeTakes = 3 * time.Second
	// copyStep is how much is copied between two checks of the context.
	copyStep = 64 << 20
)

func mirrorEnd(generation string) string { return ".mirror-" + generation }

// MirrorDir returns the directory of the mirror for a generation.
func MirrorDir(c pgmgr.Config, generation string) string { return c.Home() + mirrorEnd(generation) }

// fileState changes with a file's content. Times are in nanoseconds.
type fileState struct {
	Inode    uint64 `json:"inode"`
	Size     int64  `json:"size"`
	Modified int64  `json:"mtime"`
	Changed  int64  `json:"ctime"`
}

func stateOf(info fs.FileInfo) fileState {
	st := info.Sys().(*syscall.Stat_t)
	return fileState{Inode: st.Ino, Size: st.Size, Modified: st.Mtim.Nano(), Changed: st.Ctim.Nano()}
}

// mirrored is a line of the index.
type mirrored struct {
	Path     string    `json:"path"`
	Original fileState `json:"original"`
	Copy     fileState `json:"copy"`
}

// MirrorClock is the first line of the index. A host crash may lose copies and timestamps, and a clock that was set
// back may repeat a timestamp. After either, the index is ignored.
type MirrorClock struct {
	Boot string `json:"boot"`
	// Booted is the time of the boot by the wall clock, in nanoseconds.
	Booted int64 `json:"booted"`
}

// ReadMirrorClock reads the present clock.
func ReadMirrorClock() MirrorClock {
	var up unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) != nil {
		return MirrorClock{}
	}
	return MirrorClock{Boot: mono.BootID(), Booted: time.Now().UnixNano() - up.Nano()}
}

func (now MirrorClock) continues(then MirrorClock) bool {
	return now.Boot != "" && now.Boot == then.Boot && now.Booted > then.Booted-int64(pgmgr.FileSettled)
}

// mirroring is one pass over the files.
type mirroring struct {
	from, to pgmgr.Config
	runs     bool
	done     atomic.Int64

	mu    sync.Mutex
	index *os.File
}

// MirrorRelations creates or updates the mirror for the upgrade to that generation. While the server runs, it skips
// files that are being written. A call after the stop completes the mirror. ErrRefused means that the disk is too full,
// and the mirror was removed.
func (m *Upgrader) MirrorRelations(ctx context.Context, generation string, g *pgmgr.Gauge) error {
	const op = "copy the tables' files for the upgrade"
	cfg := m.Config()
	if cfg.DataVersion() == 0 || cfg.Stamp() == generation {
		return pgmgr.Refused(op, fmt.Errorf("%s doesn't hold the old data", cfg.DataDir))
	}
	err := mirrorFiles(ctx, pgmgr.Config{DataDir: cfg.Home()}, "", pgmgr.Config{DataDir: MirrorDir(cfg, generation)}, generation, g)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return pgmgr.Refused(op, errors.Join(err, m.DropMirror(generation)))
	}
	return pgmgr.Unavailable(op, err)
}

// DropMirror removes the mirror for the upgrade to that generation, if there is one.
func (m *Upgrader) DropMirror(generation string) error {
	return pgmgr.Unavailable("remove the copy of the tables' files",
		removeAside(MirrorDir(m.Config(), generation), mirrorEnd(generation)))
}

// mirrorFiles makes one pass. suffix is that of from's external directories.
func mirrorFiles(ctx context.Context, from pgmgr.Config, suffix string, to pgmgr.Config, generation string, g *pgmgr.Gauge) (err error) {
	p := &mirroring{from: from, to: to, runs: pgmgr.NoServerIn(from.DataDir) != nil}
	if err := errors.Join(os.MkdirAll(to.DataPath("base"), 0o700), os.MkdirAll(to.DataPath("pg_tblspc"), 0o700)); err != nil {
		return err
	}
	for _, o := range retained.ExternalDirs(from) {
		if o.Prefix == "" {
			continue
		}
		if err := LinkAside(strings.TrimSuffix(o.Place, suffix)+mirrorEnd(generation),
			to.DataPath("pg_tblspc/"+filepath.Base(o.Link))); err != nil {
			return err
		}
	}
	stale, total, err := p.compare(ctx)
	if err != nil {
		return err
	}
	if p.index, err = os.OpenFile(to.DataPath(MirrorIndex), os.O_WRONLY|os.O_APPEND, 0); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.index.Close()) }()
	g.Follow(func() pgmgr.Headway {
		return pgmgr.Headway{Step: "copying the tables' files", Bytes: p.done.Load(), Of: total}
	})
	fresh, wait, err := p.round(ctx, stale, false)
	if err == nil && len(fresh) > 0 {
		if err = routines.Wait(ctx, wait); err == nil {
			_, _, err = p.round(ctx, fresh, !p.runs)
		}
	}
	if err != nil {
		return err
	}
	return syncVolumes(to)
}

// compare removes everything from the mirror and its index that is not known to be up to date, and returns the files
// that are then missing.
func (p *mirroring) compare(ctx context.Context) (stale []string, size int64, err error) {
	now, known := ReadMirrorClock(), map[string]mirrored{}
	b, _ := os.ReadFile(p.to.DataPath(MirrorIndex)) // then nothing is known
	lines := json.NewDecoder(bytes.NewReader(b))
	if then := (MirrorClock{}); lines.Decode(&then) == nil && now.continues(then) {
		for e := (mirrored{}); lines.Decode(&e) == nil; e = (mirrored{}) {
			known[e.Path] = e
		}
	}
	var index bytes.Buffer
	out, good := json.NewEncoder(&index), map[string]bool{}
	_ = out.Encode(now) // numbers and text, into memory
	err = walkRelations(ctx, p.from, func(path string, info fs.FileInfo) {
		if e := known[path]; e.Original == stateOf(info) && p.intact(e) {
			good[path] = true
			_ = out.Encode(e)
			return
		}
		stale, size = append(stale, path), size+info.Size()
	})
	if err == nil {
		err = disk.WritePrivate(p.to.DataPath(MirrorIndex), index.Bytes())
	}
	if err != nil {
		return nil, 0, err
	}
	for _, root := range append(pgmgr.TablespacesOf(p.to.DataDir), p.to.DataDir) {
		err = errors.Join(err, p.prune(root, good))
	}
	return stale, size, err
}

// intact reports whether a copy is unchanged. It ignores the change time, which hard links to the file update.
func (p *mirroring) intact(e mirrored) bool {
	info, err := os.Stat(p.to.DataPath(e.Path))
	if err != nil {
		return false
	}
	now := stateOf(info)
	now.Changed = e.Copy.Changed
	return now == e.Copy
}

// prune removes all files that are not up to date from one of the mirror's directories.
func (p *mirroring) prune(place string, good map[string]bool) error {
	as := ""
	for _, o := range retained.ExternalDirs(p.to) {
		if o.Place == disk.RealPath(place) {
			as = "pg_tblspc/" + filepath.Base(o.Link)
		}
	}
	return filepath.WalkDir(place, func(path string, e fs.DirEntry, err error) error {
		name := filepath.Join(as, strings.TrimPrefix(path, place+"/"))
		if err != nil || !e.Type().IsRegular() || good[name] || name == MirrorIndex {
			return err
		}
		return os.Remove(path)
	})
}

// round copies the files whose timestamps are old enough that the next write will change them. It returns the other
// files, and how long to wait for them. If all is true, it copies those too, but does not add them to the index.
func (p *mirroring) round(ctx context.Context, paths []string, all bool) (fresh []string, wait time.Duration, err error) {
	now, err := p.fileTime()
	if err != nil {
		return nil, 0, err
	}
	err = inParallel(ctx, 4, len(paths), func(i int) error {
		in, err := os.Open(p.from.DataPath(paths[i]))
		if p.runs && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer func() { _ = in.Close() }() // read only
		info, err := in.Stat()
		if err != nil {
			return err
		}
		state := stateOf(info)
		margin := p.margin(state)
		early := time.Duration(state.Changed-now) + margin
		if early <= 0 || all {
			return p.copy(ctx, in, paths[i], state, early <= 0)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		fresh, wait = append(fresh, paths[i]), max(wait, min(early, margin)+margin/2)
		return nil
	})
	return fresh, wait, err
}

func (p *mirroring) margin(s fileState) time.Duration {
	margin := pgmgr.FileSettled
	if s.Changed%int64(time.Second) == 0 {
		margin = coarseTick
	}
	if p.runs {
		margin += writeTakes
	}
	return margin
}

// fileTime returns the earliest timestamp that a write would get now. It asks the file systems, because a file server
// has its own clock.
func (p *mirroring) fileTime() (int64, error) {
	var times []int64
	for _, place := range append(pgmgr.TablespacesOf(p.to.DataDir), p.to.DataDir) {
		probe, err := os.CreateTemp(place, "clock")
		if err != nil {
			return 0, err
		}
		info, err := probe.Stat()
		if err := errors.Join(err, probe.Close(), os.Remove(probe.Name())); err != nil {
			return 0, err
		}
		times = append(times, stateOf(info).Changed)
	}
	return slices.Min(times), nil
}

// copy copies one file. It records the original's state from before the copy, so a write during the copy makes the next
// pass repeat it.
func (p *mirroring) copy(ctx context.Context, in *os.File, path string, before fileState, enter bool) error {
	to := p.to.DataPath(path)
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if unix.IoctlFileClone(int(out.Fd()), int(in.Fd())) == nil {
		p.done.Add(before.Size)
	} else {
		err = p.copyContent(ctx, out, in, before.Size)
	}
	original, unknown := in.Stat()
	if unknown == nil {
		unknown = out.Chmod(original.Mode().Perm())
	}
	if err := errors.Join(err, unknown, out.Close()); err != nil || !enter {
		return err
	}
	info, err := os.Stat(to)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return json.NewEncoder(p.index).Encode(mirrored{Path: path, Original: before, Copy: stateOf(info)})
}

// copyContent stops before the disk is full, because a full disk would crash the server that runs on it.
func (p *mirroring) copyContent(ctx context.Context, out, in *os.File, size int64) error {
	for ; size > 0; size -= copyStep {
		var disk unix.Statfs_t
		if err := errors.Join(context.Cause(ctx), unix.Fstatfs(int(out.Fd()), &disk)); err != nil {
			return err
		}
		free, reserve := int64(disk.Bavail)*disk.Bsize, min(int64(disk.Blocks)*disk.Bsize/20, 2<<30)
		if free < reserve+min(size, copyStep) {
			return fmt.Errorf("the disk of %s has only %s free: %w", out.Name(), events.Size(free), syscall.ENOSPC)
		}
		n, err := io.CopyN(out, in, min(size, copyStep))
		p.done.Add(n)
		if err != nil && !(p.runs && errors.Is(err, io.EOF)) { // a truncation changes the timestamp
			return err
		}
	}
	return nil
}
