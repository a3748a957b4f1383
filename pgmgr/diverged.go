package pgmgr

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	// divergedSuffix is appended to the data directory's path to name the directory for copies of diverged WAL. Stored and
	// exported names call that WAL "given up".
	divergedSuffix = ".given-up"
	// divergedSets is how many of the newest copies are kept. divergedBytes limits the size of each.
	divergedSets  = 3
	divergedBytes = 1 << 30
	// divergedNote is the file that describes a copy. It is written last, so a copy without it is incomplete.
	divergedNote = "given-up.json"
	// divergedAcknowledged is the file that marks a copy whose loss is no longer reported.
	divergedAcknowledged = "acknowledged"
)

// keepDiverged saves the WAL that only this data directory has, before a rewind or a reinitialization discards it, and
// logs how much is lost. The copy starts at the segment of the fork, and goes next to the data directory. An operator
// who misses rows can read it with pg_waldump. A failure to copy is only logged, because getting the member back
// matters more. d must be a result that calls for a rewind or a clone.
func (m *Manager) keepDiverged(ctx context.Context, d events.Divergence) {
	g := events.GivenUp{Timeline: d.LocalTimeline, Fork: d.ForkLSN, End: d.ForkLSN}
	c, err := m.Control(ctx)
	if err == nil && c.WALSegmentSize <= 0 {
		err = errors.New("the control file has no WAL segment size")
	}
	var names []string
	if err == nil {
		names, err = m.config().walFrom(c, d.ForkLSN)
	}
	if err == nil && len(names) > 0 {
		g.End = max(g.End, m.lastRecord(ctx, c, names[len(names)-1]).end)
		g.Folder, err = m.config().keepWAL(ctx, g, names, int64(c.WALSegmentSize))
	}
	m.mu.Lock()
	m.diverged = &g
	m.mu.Unlock()
	args := []any{"timeline", uint32(g.Timeline), "fork", g.Fork.String(), "end", g.End.String(), "bytes", g.Bytes()}
	if err != nil {
		m.log.Warn("discarding diverged WAL that no other member has; a copy could not be kept", append(args, "err", err)...)
		return
	}
	m.log.Warn("discarding diverged WAL that no other member has; a copy is kept", append(args, "folder", g.Folder)...)
}

// lastDiverged returns the diverged WAL that was discarded last. It returns nil if there was none, or if its copy has
// been deleted.
func (m *Manager) lastDiverged() *events.GivenUp {
	m.mu.Lock()
	g := m.diverged
	m.mu.Unlock()
	if g != nil && g.Folder != "" && !exists(g.Folder) {
		return nil
	}
	return g
}

// AcknowledgeGivenUp stops the reporting of the last discarded WAL, also for later agents. The copy stays.
func (m *Manager) AcknowledgeGivenUp() error {
	g := m.lastDiverged()
	if g != nil && g.Folder != "" {
		if _, err := atomicfile.Update(filepath.Join(g.Folder, divergedAcknowledged), nil, 0o600); err != nil {
			return asUnavailable("acknowledge lost WAL", err)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.diverged == g { // a newer loss must still be reported
		m.diverged = nil
	}
	return nil
}

// keptWAL lists the copies of diverged WAL, oldest first, and the directories of incomplete copies. It ignores
// directories with other names.
func (c Config) keptWAL() (kept []events.GivenUp, broken []string, err error) {
	all := c.DataDir + divergedSuffix
	entries, err := os.ReadDir(all)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, nil, fmt.Errorf("list the copies of diverged WAL: %w", err)
	}
	for _, e := range entries {
		if !divergedName.MatchString(e.Name()) {
			continue
		}
		g, copyDir := events.GivenUp{}, filepath.Join(all, e.Name())
		b, err := os.ReadFile(filepath.Join(copyDir, divergedNote))
		switch {
		case errors.Is(err, os.ErrNotExist):
			broken = append(broken, copyDir)
			continue
		case err != nil:
			return nil, nil, fmt.Errorf("read the description of diverged WAL: %w", err)
		}
		if err := json.Unmarshal(b, &g); err != nil {
			return nil, nil, fmt.Errorf("read the description of diverged WAL: %s: %w", copyDir, err)
		}
		g.Folder = copyDir
		kept = append(kept, g)
	}
	return kept, broken, nil
}

// divergedName matches the directories that keepWAL creates. They sort by time.
var divergedName = regexp.MustCompile(`^[0-9]{8}T[0-9]{6}Z-timeline-[0-9]+$`)

// walFrom lists the segments of any timeline that hold WAL at or after a position, oldest first. It skips recycled
// segments, which still have their old page addresses.
func (c Config) walFrom(control pgdata.Control, from events.LSN) ([]string, error) {
	dir := filepath.Join(c.DataDir, "pg_wal")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list WAL: %w", err)
	}
	size := uint64(control.WALSegmentSize)
	var names []string
	for _, e := range entries {
		if !pgdata.SegmentName.MatchString(e.Name()) {
			continue
		}
		begins, err := pgdata.SegmentStart(e.Name(), size)
		if err != nil || begins+size <= uint64(from) {
			continue
		}
		page := make([]byte, 16) // magic, flags, timeline, address
		if pgdata.ReadAt(filepath.Join(dir, e.Name()), page, 0) == nil && binary.NativeEndian.Uint64(page[8:]) == begins {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(a[8:]+a[:8], b[8:]+b[:8]) })
	return names, nil
}

// walEnd returns where this host's WAL ends, if that is after a position. It returns zero if the end cannot be
// determined.
func (m *Manager) walEnd(ctx context.Context, c pgdata.Control, from events.LSN) events.LSN {
	if c.WALSegmentSize <= 0 {
		return 0
	}
	names, err := m.config().walFrom(c, from)
	if err != nil || len(names) == 0 {
		return 0
	}
	return m.lastRecord(ctx, c, names[len(names)-1]).end
}

// lastRecord is the last valid record that begins in a segment; zero when none does.
func (m *Manager) lastRecord(ctx context.Context, c pgdata.Control, segment string) walRecord {
	wal := filepath.Join(m.config().DataDir, "pg_wal")
	out, _ := m.run(ctx, tool{name: "pg_waldump", args: []string{"--path=" + wal, segment}}) // pg_waldump reports the end of WAL as an error
	for _, line := range slices.Backward(strings.Split(out, "\n")) {
		if r, err := parseWALRecord(line, c); err == nil {
			return r
		}
	}
	return walRecord{}
}

// keepWAL copies segments and all history files to a new directory, unless an earlier attempt at the same rejoin has
// done so. It then removes the oldest copies.
func (c Config) keepWAL(ctx context.Context, g events.GivenUp, names []string, size int64) (string, error) {
	kept, broken, err := c.keptWAL()
	if err != nil {
		return "", err
	}
	for _, k := range kept {
		if k.Timeline == g.Timeline && k.Fork == g.Fork && k.End == g.End {
			return k.Folder, nil
		}
	}
	total := int64(len(names)) * size
	if total > divergedBytes {
		return "", fmt.Errorf("keep %d segments: that is more than %d MB", len(names), divergedBytes>>20)
	}
	for _, copyDir := range broken {
		if err := os.RemoveAll(copyDir); err != nil {
			return "", fmt.Errorf("remove an incomplete copy: %w", err)
		}
	}
	all := c.DataDir + divergedSuffix
	g.Folder = filepath.Join(all, fmt.Sprintf("%s-timeline-%d", time.Now().UTC().Format("20060102T150405Z"), g.Timeline))
	if err := errors.Join(os.MkdirAll(all, 0o700), os.Mkdir(g.Folder, 0o700)); err != nil {
		return "", fmt.Errorf("keep WAL: %w", err)
	}
	err = room(g.Folder, total)
	if err == nil {
		err = c.copyWAL(ctx, g, names)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("keep WAL: %w", err), os.RemoveAll(g.Folder))
	}
	for _, k := range kept[:max(0, len(kept)+1-divergedSets)] {
		if err := os.RemoveAll(k.Folder); err != nil {
			return g.Folder, fmt.Errorf("remove the oldest copy of diverged WAL: %w", err)
		}
	}
	return g.Folder, nil
}

// room fails if a copy would take more than half of the free space, because the rejoin needs space too.
func room(copyDir string, bytes int64) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(copyDir, &fs); err != nil {
		return fmt.Errorf("check the free space: %w", err)
	}
	if free := int64(fs.Bavail) * fs.Bsize; 2*bytes > free {
		return fmt.Errorf("only %d MB are free, and the copy would take %d MB", free>>20, bytes>>20)
	}
	return nil
}

func (c Config) copyWAL(ctx context.Context, g events.GivenUp, names []string) error {
	dir := filepath.Join(c.DataDir, "pg_wal")
	histories, err := filepath.Glob(filepath.Join(dir, "*.history"))
	if err != nil {
		return err
	}
	for _, path := range histories {
		names = append(names, filepath.Base(path))
	}
	for _, name := range names {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := copyFile(filepath.Join(dir, name), filepath.Join(g.Folder, name)); err != nil {
			return err
		}
	}
	b, err := json.Marshal(g)
	if err != nil {
		return err
	}
	_, err = atomicfile.Update(filepath.Join(g.Folder, divergedNote), b, 0o600)
	return errors.Join(err, atomicfile.SyncDir(g.Folder))
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // read only: nothing to lose
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}
