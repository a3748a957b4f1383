package pgmgr

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

const (
	// divergedDir names the directory for copies of diverged WAL, beside the data directory. Stored and
	// exported names call that WAL "given up".
	divergedDir = "given-up"
	// divergedSets is how many copies are kept. divergedBytes limits the WAL of each, and apart from that its saved rows.
	divergedSets  = 3
	divergedBytes = 1 << 30
	// divergedNote is the file that describes a copy. It is written last, so a copy without it is incomplete.
	divergedNote = "given-up.json"
	// divergedNoWAL is the file that marks a directory that is only for the rows. It says why the WAL is missing.
	divergedNoWAL = "no-wal"
	// divergedAcknowledged is the file that marks a copy whose loss is no longer reported.
	divergedAcknowledged = "acknowledged"
)

// KeepDiverged saves the WAL that only this data directory has, before a rewind or a reinitialization discards it, and
// counts its commits. The copy starts at the segment of the fork, and goes next to the data directory. An operator
// who misses rows can read it with pg_waldump. A failure to copy is only logged, because getting the member back
// matters more. d must be a result that calls for a rewind or a clone.
//
// The rows of the lost commits are saved too, unless saveRows is nil.
func (m *Manager) KeepDiverged(ctx context.Context, d events.Divergence, saveRows func(loss) events.SavedRows) {
	l := loss{Timeline: d.LocalTimeline, Fork: d.ForkLSN, End: d.ForkLSN}
	c, err := m.Control(ctx)
	var names []string
	if err == nil {
		names, err = WALFrom(m.Config(), c, d.ForkLSN)
	}
	if err == nil && len(names) > 0 {
		l = m.measureLoss(ctx, c, d, names)
		forRows := saveRows != nil && l.commits.Found() > 0 && m.Config().SaveLostRows > 0
		l.GivenUp, err = keepWAL(ctx, m.Config(), l.GivenUp, names, int64(c.WALSegmentSize), forRows)
	}
	mayHaveRows := l.Folder != "" && l.commits.Found() > 0
	// A repeated attempt reads the rows again only if the first has saved none, or was interrupted.
	if saveRows != nil && mayHaveRows && l.Rows.Folder == "" {
		rows := saveRows(l)
		if ctx.Err() == nil {
			l.Rows = rows
			if err := writeNote(l.GivenUp); err != nil {
				m.Log.Warn("cannot record which lost rows are saved", "err", err)
			}
		}
	}
	g := m.reportLoss(l.GivenUp)
	args := []any{"timeline", uint32(g.Timeline), "fork", g.Fork.String(), "end", g.End.String(), "bytes", g.Bytes(), "lost", g.Loss()}
	if err != nil {
		args = append(args, "err", err)
	}
	if g.Folder == "" {
		m.Log.Warn("discarding diverged WAL that no other member has; a copy could not be kept", args...)
		return
	}
	m.Log.Warn("discarding diverged WAL that no other member has; a copy is kept", append(args, "folder", g.Folder)...)
}

// RecallDiverged finds the last loss that an earlier agent has reported, unless it was acknowledged.
func (m *Manager) RecallDiverged() {
	kept, _, err := KeptWAL(m.Config())
	if err != nil {
		m.Log.Warn("cannot read the copies of this member's diverged WAL", "err", err)
	}
	if len(kept) > 0 && !disk.Exists(filepath.Join(kept[len(kept)-1].Folder, divergedAcknowledged)) {
		m.reportLoss(kept[len(kept)-1])
	}
}

// reportLoss makes g the loss that the member reports. It takes the place of earlier ones, so it counts their commits too.
func (m *Manager) reportLoss(g events.GivenUp) events.GivenUp {
	for _, k := range m.unreviewedBefore(g) {
		g.Earlier += k.Commits.Count
	}
	r := &reportedLoss{kept: g, shown: g}
	if g.Folder != "" && disk.Exists(filepath.Join(g.Folder, divergedNoWAL)) {
		r.shown.Folder = ""
	}
	m.diverged.Store(r)
	return r.shown
}

// reportedLoss is a loss. shown names the directory only if it has the WAL, which is what Folder means outside this package.
type reportedLoss struct{ kept, shown events.GivenUp }

// unreviewedBefore lists the copies that are older than g, and await a review.
func (m *Manager) unreviewedBefore(g events.GivenUp) []events.GivenUp {
	kept, _, _ := KeptWAL(m.Config()) // whoever has found g has logged the failure
	return slices.DeleteFunc(kept, func(k events.GivenUp) bool { return g.Folder != "" && k.Folder >= g.Folder || !awaitsReview(k) })
}

// LastDiverged returns the diverged WAL that was discarded last. It returns nil if there was none, or if its copy has
// been deleted.
func (m *Manager) LastDiverged() *events.GivenUp {
	if r := m.lastReported(); r != nil {
		return &r.shown
	}
	return nil
}

func (m *Manager) lastReported() *reportedLoss {
	r := m.diverged.Load()
	if r != nil && r.kept.Folder != "" && !disk.Exists(r.kept.Folder) {
		return nil
	}
	return r
}

// AcknowledgeGivenUp stops the reporting of the WAL that was discarded so far, also for later agents. The copies stay.
func (m *Manager) AcknowledgeGivenUp() error {
	g := m.lastReported()
	if g == nil {
		return nil
	}
	for _, k := range append(m.unreviewedBefore(g.kept), g.kept) {
		if k.Folder == "" {
			continue
		}
		if err := disk.WritePrivate(filepath.Join(k.Folder, divergedAcknowledged), nil); err != nil {
			return Unavailable("acknowledge lost WAL", err)
		}
	}
	m.diverged.CompareAndSwap(g, nil) // a newer loss must still be reported
	return nil
}

// KeptWAL lists the copies of diverged WAL, oldest first, and the directories of incomplete copies. It ignores
// directories with other names. A copy whose description can't be read is in neither list, and makes an error.
func KeptWAL(c Config) (kept []events.GivenUp, broken []string, unread error) {
	all := c.Beside(divergedDir)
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
		case err == nil:
			err = json.Unmarshal(b, &g)
		}
		if err != nil {
			unread = fmt.Errorf("read the description of diverged WAL: %s: %w", copyDir, err)
			continue
		}
		g.Folder = copyDir
		kept = append(kept, g)
	}
	return kept, broken, unread
}

// divergedName matches the directories that keepWAL creates. They sort by time.
var divergedName = regexp.MustCompile(`^[0-9]{8}T[0-9]{6}Z-timeline-[0-9]+$`)

// keepWAL copies segments and all history files to a new directory, and removes the copies beyond divergedSets. It returns
// g with its Folder, or what an earlier attempt at the same rejoin has recorded. With forRows the directory stays even if the WAL
// can't be copied, which is still an error.
func keepWAL(ctx context.Context, c Config, g events.GivenUp, names []string, size int64, forRows bool) (events.GivenUp, error) {
	kept, broken, _ := KeptWAL(c) // a damaged copy stays, and must not cost the new one
	for _, k := range slices.Backward(kept) {
		switch {
		case !sameLoss(k, g):
		case k.Commits.Known || !g.Commits.Known:
			return k, nil
		default:
			k.Commits = g.Commits
			return k, writeNote(k)
		}
	}
	for _, copyDir := range broken {
		if err := os.RemoveAll(copyDir); err != nil {
			return g, fmt.Errorf("remove an incomplete copy: %w", err)
		}
	}
	all, copied := c.Beside(divergedDir), g
	copied.Folder = filepath.Join(all, fmt.Sprintf("%s-timeline-%d", time.Now().UTC().Format("20060102T150405Z"), g.Timeline))
	if err := errors.Join(os.MkdirAll(all, 0o700), os.Mkdir(copied.Folder, 0o700)); err != nil {
		return g, fmt.Errorf("keep WAL: %w", err)
	}
	var spare int64
	if forRows {
		spare = readerSegments * size
	}
	uncopied := roomForWAL(copied.Folder, int64(len(names))*size, spare)
	if uncopied == nil {
		uncopied = copyWAL(ctx, c, copied, names)
	}
	if uncopied != nil {
		staysForRows := forRows && ctx.Err() == nil
		if !staysForRows || keepWithoutWAL(copied, uncopied) != nil {
			return g, errors.Join(fmt.Errorf("keep WAL: %w", uncopied), os.RemoveAll(copied.Folder))
		}
	}
	// Rejoins that lose nothing must not push out rows that nobody has looked at.
	order := slices.Concat(slices.DeleteFunc(slices.Clone(kept), awaitsReview),
		slices.DeleteFunc(slices.Clone(kept), func(k events.GivenUp) bool { return !awaitsReview(k) }))
	for _, k := range order[:max(0, len(kept)+1-divergedSets)] {
		if err := os.RemoveAll(k.Folder); err != nil {
			return copied, fmt.Errorf("remove an old copy of diverged WAL: %w", err)
		}
	}
	return copied, uncopied
}

// roomForWAL fails if a copy is too large, or would take the spare room without which no rows are saved.
func roomForWAL(dir string, total, spare int64) error {
	if total > divergedBytes {
		return fmt.Errorf("its %d MB are more than %d MB", total>>20, divergedBytes>>20)
	}
	if free, err := disk.Free(dir); err == nil && free >= spare && free-total < spare {
		return fmt.Errorf("only %d MB are free, and saving the rows needs them", free>>20)
	}
	return disk.Room(dir, total)
}

func keepWithoutWAL(g events.GivenUp, why error) error {
	err := errors.Join(os.RemoveAll(g.Folder), os.Mkdir(g.Folder, 0o700),
		disk.WritePrivate(filepath.Join(g.Folder, divergedNoWAL), []byte(why.Error()+"\n")))
	if err != nil {
		return err
	}
	return writeNote(g)
}

// sameLoss reports whether a kept copy is of the loss that was measured now. Reading the rows moves the end of the WAL, but
// commits nothing. A member that has been the primary again may have more commits after the same fork.
func sameLoss(kept, now events.GivenUp) bool {
	sameCommits := kept.Commits.Known && kept.Commits == now.Commits
	uncounted := !now.Commits.Known && kept.Rows.Folder != ""
	sameFork := kept.Timeline == now.Timeline && kept.Fork == now.Fork
	sameEnd := kept.End == now.End || sameCommits || uncounted
	return sameFork && sameEnd
}

// awaitsReview reports whether a copy may have commits, and is not acknowledged.
func awaitsReview(k events.GivenUp) bool {
	return !k.Commits.None() && !disk.Exists(filepath.Join(k.Folder, divergedAcknowledged))
}

func copyWAL(ctx context.Context, c Config, g events.GivenUp, names []string) error {
	dir := c.DataPath("pg_wal")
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
		if err := disk.CopyFile(filepath.Join(dir, name), filepath.Join(g.Folder, name)); err != nil {
			return err
		}
	}
	return writeNote(g)
}

func writeNote(g events.GivenUp) error {
	b, err := json.Marshal(g)
	if err != nil {
		return err
	}
	return errors.Join(disk.WritePrivate(filepath.Join(g.Folder, divergedNote), b), atomicfile.SyncDir(g.Folder))
}
