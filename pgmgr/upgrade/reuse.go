package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/retained"
)

// After pg_upgrade --link, a standby already has nearly all of the new data, under the old file names. It builds the
// new data in a staging directory next to the data directory, plus one next to each external directory, and renames
// them into place. Until the staging directory has its note, a repeated call starts over. After that, it completes the
// renames.

const (
	// stagedNote is the file that marks the staging directory as complete and durable. It also says whether the files are
	// shared with the old data.
	stagedNote = "regent.staged"
	// stagedControl is the name of the control file until the new data may be started.
	stagedControl = "global/pg_control.staged"
)

// ReuseOptions say what a standby's new data is built from.
type ReuseOptions struct {
	// From is the retained generation. To is the generation that the primary's upgrade created from it.
	From, To string
	// Source is the upgraded primary.
	Source events.Upstream
	// KeepOld leaves the retained data usable, and takes the mirror's files instead.
	KeepOld bool
}

func (o ReuseOptions) end() string { return ".staged-" + o.To }

func (o ReuseOptions) note() string {
	if o.KeepOld {
		return "own files\n"
	}
	return "shared files\n"
}

// Reuse is one attempt to build a standby's new data from its old files.
type Reuse struct {
	*Upgrader
	ReuseOptions
	Cfg, Kept, Staged pgmgr.Config
	gauge             *pgmgr.Gauge
}

// Reusing prepares the reuse of a standby's files.
func (m *Upgrader) Reusing(o ReuseOptions, g *pgmgr.Gauge) Reuse {
	cfg := m.Config()
	return Reuse{
		Upgrader: m, ReuseOptions: o, Cfg: cfg, Kept: pgmgr.Config{DataDir: cfg.RetainedDir(o.From)},
		Staged: pgmgr.Config{DataDir: cfg.Home() + o.end()}, gauge: g,
	}
}

// ReuseFiles fills the empty data directory with a standby of the upgraded primary. It uses the primary's seed and the
// relation files of the retained data. Without KeepOld the retained data cannot be started afterwards. The mirror is
// consumed. The call also succeeds if the data directory already holds the new generation.
//
// ErrRefused means that the files cannot be trusted or used. Nothing is left of the attempt, and the standby must be
// reinitialized. After ErrUnavailable or a kill, call again, or call AbandonReuse before anything else fills the data
// directory.
func (m *Upgrader) ReuseFiles(ctx context.Context, o ReuseOptions, g *pgmgr.Gauge) error {
	const op = "reuse the old data's files"
	r := m.Reusing(o, g)
	if _, marked := m.Marked(); marked {
		return pgmgr.Refused(op, errors.Join(errors.New("a copy into the data directory has begun"), r.abandon()))
	}
	if o.To != "" && r.Cfg.Stamp() == o.To {
		return pgmgr.Unavailable(op, r.finish())
	}
	if err := m.MustBeDown(ctx, op); err != nil {
		return err
	}
	empty, err := disk.IsEmpty(r.Cfg.DataDir)
	if err == nil && !empty {
		err = fmt.Errorf("%s isn't empty", r.Cfg.DataDir)
	}
	// an unreadable note means starting over
	if note, _ := os.ReadFile(r.Staged.DataPath(stagedNote)); err == nil && string(note) != o.note() {
		if err = r.unstage(); err == nil {
			err = r.Stage(ctx)
		}
	}
	if err == nil {
		return pgmgr.Unavailable(op, r.Publish())
	}
	if ctx.Err() != nil {
		return pgmgr.Unavailable(op, context.Cause(ctx))
	}
	if errors.Is(err, pgmgr.ErrUnavailable) {
		return pgmgr.Unavailable(op, err)
	}
	if left := r.abandon(); left != nil {
		return pgmgr.Unavailable(op, left)
	}
	return pgmgr.Refused(op, err)
}

// AbandonReuse removes what an unfinished ReuseFiles has left, and the mirror. The old data can be started again then.
// Data that has reached the data directory stays.
func (m *Upgrader) AbandonReuse(ctx context.Context, o ReuseOptions) error {
	const op = "abandon the reuse of the old data's files"
	if ctx.Err() != nil {
		return pgmgr.Unavailable(op, context.Cause(ctx))
	}
	return pgmgr.Unavailable(op, m.Reusing(o, nil).abandon())
}

func (r Reuse) abandon() error {
	if err := r.unstage(); err != nil {
		return err
	}
	return r.DropMirror(r.To)
}

// unstage undoes the steps of publish in reverse order, and removes the staging directory.
func (r Reuse) unstage() error {
	if !disk.Exists(r.Staged.DataPath(stagedNote)) {
		return removeAside(r.Staged.DataDir, r.end())
	}
	empty, err := disk.IsEmpty(r.Cfg.DataDir)
	if err != nil {
		return err
	}
	for _, o := range retained.ExternalDirs(r.Staged) {
		if o.Place = strings.TrimSuffix(o.Place, r.end()); !empty || !disk.Exists(o.Place) {
			continue // what is there belongs to the data directory
		}
		if err := moveTo(o, o.Place+r.end(), r.Staged.DataDir); err != nil {
			return err
		}
	}
	if err := disk.RenameDurably(r.Staged.DataPath(pgmgr.LiveControl), r.Staged.DataPath(stagedControl)); err != nil {
		return err
	}
	// A staging directory is never started, so the shared files are unchanged.
	if disk.Exists(r.Kept.DataPath(pgmgr.DisabledControl)) {
		if err := disk.RenameDurably(r.Kept.DataPath(pgmgr.DisabledControl), r.Kept.DataPath(pgmgr.LiveControl)); err != nil {
			return err
		}
	}
	if err := errors.Join(os.Remove(r.Staged.DataPath(stagedNote)), atomicfile.SyncDir(r.Staged.DataDir)); err != nil {
		return err
	}
	return removeAside(r.Staged.DataDir, r.end())
}

// Stage checks the old data and builds the new. Any error other than ErrUnavailable means that the standby must be
// reinitialized.
func (r Reuse) Stage(ctx context.Context) error {
	r.gauge.SetStep("comparing the old data with the primary's")
	conn, err := pgmgr.UpstreamSession(r.Cfg, r.Source, r.Cfg.RewindCredentials(), false).Connect(ctx)
	if err != nil {
		return fromSource("connect to "+string(r.Source.Name)+" as the rewind user", err)
	}
	defer pgmgr.HangUp(conn)
	s, err := readManifest(openRemote(ctx, conn, SeedManifest, r.Cfg.StallLimit()))
	if err != nil {
		return err
	}
	if err := r.check(ctx, s); err != nil {
		return err
	}
	r.reserveWAL(ctx, r.Source)
	if err := r.fetch(ctx, s, openRemote(ctx, conn, SeedPack, r.Cfg.StallLimit())); err != nil {
		return err
	}
	if err := r.keepOwnFiles(); err != nil {
		return err
	}
	control, err := r.makeStandby(ctx, s.Major)
	if err != nil {
		return err
	}
	if err := r.link(ctx, s); err != nil {
		return err
	}
	r.gauge.SetStep("syncing the new data")
	if err := syncVolumes(r.Staged); err != nil {
		return err
	}
	if err := r.canStream(ctx, r.Source, r.Staged, control); err != nil {
		return err
	}
	return disk.WritePrivate(r.Staged.DataPath(stagedNote), []byte(r.note()))
}

// check compares the old data with the manifest.
func (r Reuse) check(ctx context.Context, s manifest) error {
	version, err := r.ServerVersion(ctx)
	switch {
	case err != nil:
		return err
	case s.Generation != r.To:
		return errors.New("the primary's list of upgraded files is from another upgrade")
	case s.Major != version/10000:
		return fmt.Errorf("the primary was upgraded to PostgreSQL %d, and the binaries here are of %d", s.Major, version/10000)
	}
	if err := s.Old.check(r.Kept); err != nil {
		return err
	}
	lastUsed := map[string]int{} // segment, by relation
	for _, e := range s.Entries {
		if f, ok := parseRelationFile(e.Old); ok && f.fork == "" && e.Used > 0 {
			lastUsed[f.relation] = max(lastUsed[f.relation], f.segment)
		}
	}
	return inParallel(ctx, 8, len(s.Entries), func(i int) error {
		// Free space maps and visibility maps differ between servers and are optional, so only main forks are compared.
		if f, ok := parseRelationFile(s.Entries[i].Old); ok && f.fork == "" {
			return r.CheckFile(s.Entries[i], f.segment, lastUsed[f.relation])
		}
		return nil
	})
}

// CheckFile compares a segment of a main fork. A primary extends a relation ahead of need and without WAL, so the two may
// differ in empty pages at its end.
func (r Reuse) CheckFile(e SeedEntry, segment, lastUsed int) error {
	path := r.Kept.DataPath(e.Old)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && segment > lastUsed:
		return nil
	case err != nil:
		return fmt.Errorf("the old data lacks a file that the primary has: %w", err)
	case info.Size() == e.Size:
		return nil
	}
	used, err := usedLength(path, info.Size())
	if err == nil && (used != e.Used || segment < lastUsed) {
		err = fmt.Errorf("%s has %d bytes, and the primary's has %d", path, info.Size(), e.Size)
	}
	return err
}

// fetch creates the directories, and the files that are in the pack.
func (r Reuse) fetch(ctx context.Context, s manifest, pack io.Reader) error {
	var done atomic.Int64
	var total int64
	for _, e := range s.Entries {
		if e.packed() {
			total += e.Used
		}
	}
	r.gauge.Follow(func() pgmgr.Headway {
		return pgmgr.Headway{Step: "fetching the new catalogs", Bytes: done.Load(), Of: total}
	})
	for _, e := range s.Entries {
		err := context.Cause(ctx)
		switch {
		case err != nil:
		case e.Mode.IsDir():
			err = r.makeDir(e, s.Major)
		case e.packed() && e.Path == pgmgr.LiveControl:
			err = unpack(pack, e, r.Staged.DataPath(stagedControl))
		case e.packed():
			err = unpack(pack, e, r.Staged.DataPath(e.Path))
			done.Add(e.Used)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepOwnFiles replaces the primary's configuration files, certificates and links with this member's. The upgrade check
// started the new version with those.
func (r Reuse) keepOwnFiles() error {
	if err := carryFiles(r.Kept, r.Staged); err != nil {
		return fmt.Errorf("copy the configuration: %w", err)
	}
	return disk.WritePrivate(r.Staged.DataPath(pgmgr.StampName), []byte(r.To))
}

// makeDir creates a directory. It puts pg_wal and the tablespaces where this member had them.
func (r Reuse) makeDir(e SeedEntry, major int) error {
	path, old := r.Staged.DataPath(e.Path), r.Kept.DataPath(cmp.Or(e.Old, e.Path))
	_, notLink := os.Readlink(old)
	if e.Path != "pg_wal" && e.Old == "" || notLink != nil {
		return errors.Join(os.Mkdir(path, 0o700), os.Chmod(path, e.Mode.Perm()))
	}
	place, moved := strings.CutSuffix(disk.RealPath(old), pgmgr.RetainedSuffix(r.From))
	if !moved {
		return fmt.Errorf("%s points to %s, which may not be this member's", old, place)
	}
	there := retained.ExternalDir{Place: place}
	if e.Old != "" {
		there.Prefix = retained.TablespacePrefix(major)
	}
	err := there.Each(func(path string) error { return fmt.Errorf("%s is in the way", path) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return LinkAside(place+r.end(), path)
}

// makeStandby turns the stopped primary's data into a stopped standby's, which is never started as a primary.
func (r Reuse) makeStandby(ctx context.Context, major int) (pgdata.Control, error) {
	file, err := pgdata.ReadControlFile(r.Staged.DataPath(stagedControl), major)
	if err != nil {
		return pgdata.Control{}, err
	}
	want, err := r.describeControl(ctx, file.Content)
	if err != nil {
		return want, err
	}
	if want.State != pgdata.StateShutDown {
		return want, fmt.Errorf("the primary's upgraded data was %s, not shut down", want.State)
	}
	want.State, want.MinRecoveryLSN, want.MinRecoveryTL = pgdata.StateShutDownInRecovery, want.CheckpointLSN, want.CheckpointTL
	content := file.AsStandby()
	got, err := r.describeControl(ctx, content)
	if err == nil && got != want {
		err = fmt.Errorf("the control file of PostgreSQL %d has an unknown layout", major)
	}
	if err != nil {
		return want, err
	}
	// The command line in postmaster.opts shows that the data directory owns what it links to.
	command := fmt.Sprintf("%s \"-D\" \"%s\"\n", r.Cfg.BinaryPath("postgres"), r.Cfg.DataDir)
	return want, errors.Join(
		os.WriteFile(r.Staged.DataPath(stagedControl), content, 0o600),
		os.WriteFile(r.Staged.DataPath(pgmgr.StandbySignal), nil, 0o600),
		os.WriteFile(r.Staged.DataPath(pgmgr.PostmasterOpts), []byte(command), 0o600))
}

// link gives the relation files their new names.
func (r Reuse) link(ctx context.Context, s manifest) error {
	from := r.Kept
	if r.KeepOld {
		from = pgmgr.Config{DataDir: MirrorDir(r.Cfg, r.To)}
		if err := mirrorFiles(ctx, r.Kept, pgmgr.RetainedSuffix(r.From), from, r.To, r.gauge); err != nil {
			return err
		}
	}
	r.gauge.SetStep("linking the tables' files")
	return inParallel(ctx, 4, len(s.Entries), func(i int) error {
		e := s.Entries[i]
		if !e.linked() {
			return nil
		}
		err := os.Link(from.DataPath(e.Old), r.Staged.DataPath(e.Path))
		if err != nil && !disk.Exists(r.Kept.DataPath(e.Old)) {
			return nil // check has accepted that it is missing
		}
		return err
	})
}

// Publish disables the old data if it shares its files, and only then lets the new data be started.
func (r Reuse) Publish() error {
	if err := r.DropMirror(r.To); err != nil {
		return err
	}
	if !r.KeepOld && disk.Exists(r.Kept.DataDir) {
		if err := disk.RenameDurably(r.Kept.DataPath(pgmgr.LiveControl), r.Kept.DataPath(pgmgr.DisabledControl)); err != nil {
			return err
		}
	}
	for _, o := range retained.ExternalDirs(r.Staged) {
		place := strings.TrimSuffix(o.Place, r.end())
		if place != o.Place {
			if err := moveTo(o, place, r.Staged.DataDir); err != nil {
				return err
			}
		}
		_ = os.Remove(place + r.end()) // an empty directory does no harm
	}
	if err := disk.RenameDurably(r.Staged.DataPath(stagedControl), r.Staged.DataPath(pgmgr.LiveControl)); err != nil {
		return err
	}
	r.ForgetControl()
	if err := disk.MoveDir(r.Staged.DataDir, r.Cfg.Home()); err != nil {
		return err
	}
	r.Log.Info("the new data was built from this member's own files", "old_data_kept", r.KeepOld)
	return r.finish()
}

// finish cleans up after the last rename.
func (r Reuse) finish() error {
	return errors.Join(atomicfile.SyncDir(filepath.Dir(r.Cfg.Home())),
		os.RemoveAll(r.Cfg.DataPath(stagedNote)), os.RemoveAll(pgmgr.WALLinkPath(r.Cfg)))
}

// moveTo moves the files of staged data to another directory, and then updates the link.
func moveTo(o retained.ExternalDir, place, dataDir string) error {
	if err := os.MkdirAll(place, 0o700); err != nil {
		return err
	}
	err := o.Each(func(path string) error { return os.Rename(path, filepath.Join(place, filepath.Base(path))) })
	if err := errors.Join(err, atomicfile.SyncDir(place), atomicfile.SyncDir(o.Place),
		atomicfile.SyncDir(filepath.Dir(place))); err != nil {
		return err
	}
	next := filepath.Join(dataDir, ".link.tmp")
	if err := errors.Join(os.RemoveAll(next), os.Symlink(place, next)); err != nil {
		return err
	}
	return errors.Join(os.Rename(next, o.Link), atomicfile.SyncDir(filepath.Dir(o.Link)))
}
