package pgmgr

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
	"github.com/pgregent/regent/pgmgr/pgdata"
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

// reuse is one attempt.
type reuse struct {
	*Manager
	ReuseOptions
	cfg, kept, staged Config
	gauge             *Gauge
}

func (m *Manager) reusing(o ReuseOptions, g *Gauge) reuse {
	cfg := m.config()
	return reuse{
		Manager: m, ReuseOptions: o, cfg: cfg, kept: Config{DataDir: cfg.retainedDir(o.From)},
		staged: Config{DataDir: cfg.home() + o.end()}, gauge: g,
	}
}

// ReuseFiles fills the empty data directory with a standby of the upgraded primary. It uses the primary's seed and the
// relation files of the retained data. Without KeepOld the retained data cannot be started afterwards. The mirror is
// consumed. The call also succeeds if the data directory already holds the new generation.
//
// ErrRefused means that the files cannot be trusted or used. Nothing is left of the attempt, and the standby must be
// reinitialized. After ErrUnavailable or a kill, call again, or call AbandonReuse before anything else fills the data
// directory.
func (m *Manager) ReuseFiles(ctx context.Context, o ReuseOptions, g *Gauge) error {
	const op = "reuse the old data's files"
	r := m.reusing(o, g)
	if _, marked := m.marked(); marked {
		return asRefused(op, errors.Join(errors.New("a copy into the data directory has begun"), r.abandon()))
	}
	if o.To != "" && r.cfg.Stamp() == o.To {
		return asUnavailable(op, r.finish())
	}
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	empty, err := isEmpty(r.cfg.DataDir)
	if err == nil && !empty {
		err = fmt.Errorf("%s isn't empty", r.cfg.DataDir)
	}
	// an unreadable note means starting over
	if note, _ := os.ReadFile(r.staged.dataPath(stagedNote)); err == nil && string(note) != o.note() {
		if err = r.unstage(); err == nil {
			err = r.stage(ctx)
		}
	}
	if err == nil {
		return asUnavailable(op, r.publish())
	}
	if ctx.Err() != nil {
		return asUnavailable(op, context.Cause(ctx))
	}
	if errors.Is(err, ErrUnavailable) {
		return asUnavailable(op, err)
	}
	if left := r.abandon(); left != nil {
		return asUnavailable(op, left)
	}
	return asRefused(op, err)
}

// AbandonReuse removes what an unfinished ReuseFiles has left, and the mirror. The old data can be started again then.
// Data that has reached the data directory stays.
func (m *Manager) AbandonReuse(ctx context.Context, o ReuseOptions) error {
	const op = "abandon the reuse of the old data's files"
	if ctx.Err() != nil {
		return asUnavailable(op, context.Cause(ctx))
	}
	return asUnavailable(op, m.reusing(o, nil).abandon())
}

func (r reuse) abandon() error {
	if err := r.unstage(); err != nil {
		return err
	}
	return r.DropMirror(r.To)
}

// unstage undoes the steps of publish in reverse order, and removes the staging directory.
func (r reuse) unstage() error {
	if !exists(r.staged.dataPath(stagedNote)) {
		return removeAside(r.staged.DataDir, r.end())
	}
	empty, err := isEmpty(r.cfg.DataDir)
	if err != nil {
		return err
	}
	for _, o := range r.staged.externalDirs() {
		if o.place = strings.TrimSuffix(o.place, r.end()); !empty || !exists(o.place) {
			continue // what is there belongs to the data directory
		}
		if err := o.moveTo(o.place+r.end(), r.staged.DataDir); err != nil {
			return err
		}
	}
	if err := renameDurably(r.staged.dataPath(liveControl), r.staged.dataPath(stagedControl)); err != nil {
		return err
	}
	// A staging directory is never started, so the shared files are unchanged.
	if exists(r.kept.dataPath(disabledControl)) {
		if err := renameDurably(r.kept.dataPath(disabledControl), r.kept.dataPath(liveControl)); err != nil {
			return err
		}
	}
	if err := errors.Join(os.Remove(r.staged.dataPath(stagedNote)), atomicfile.SyncDir(r.staged.DataDir)); err != nil {
		return err
	}
	return removeAside(r.staged.DataDir, r.end())
}

// stage checks the old data and builds the new. Any error other than ErrUnavailable means that the standby must be
// reinitialized.
func (r reuse) stage(ctx context.Context) error {
	r.gauge.setStep("comparing the old data with the primary's")
	conn, err := r.cfg.upstreamSession(r.Source, r.cfg.rewindCredentials(), false).connect(ctx)
	if err != nil {
		return fromSource("connect to "+string(r.Source.Name)+" as the rewind user", err)
	}
	defer hangUp(conn)
	s, err := readManifest(openRemote(ctx, conn, seedManifest, r.cfg.stallTimeout()))
	if err != nil {
		return err
	}
	if err := r.check(ctx, s); err != nil {
		return err
	}
	r.reserveWAL(ctx, r.Source)
	if err := r.fetch(ctx, s, openRemote(ctx, conn, seedPack, r.cfg.stallTimeout())); err != nil {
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
	r.gauge.setStep("syncing the new data")
	if err := r.staged.syncVolumes(); err != nil {
		return err
	}
	if err := r.canStream(ctx, r.Source, r.staged, control); err != nil {
		return err
	}
	return writePrivate(r.staged.dataPath(stagedNote), []byte(r.note()))
}

// check compares the old data with the manifest.
func (r reuse) check(ctx context.Context, s manifest) error {
	version, err := r.ServerVersion(ctx)
	switch {
	case err != nil:
		return err
	case s.Generation != r.To:
		return errors.New("the primary's list of upgraded files is from another upgrade")
	case s.Major != version/10000:
		return fmt.Errorf("the primary was upgraded to PostgreSQL %d, and the binaries here are of %d", s.Major, version/10000)
	}
	if err := s.Old.check(r.kept); err != nil {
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
			return r.checkFile(s.Entries[i], f.segment, lastUsed[f.relation])
		}
		return nil
	})
}

// checkFile compares a segment of a main fork. A primary extends a relation ahead of need and without WAL, so the two may
// differ in empty pages at its end.
func (r reuse) checkFile(e seedEntry, segment, lastUsed int) error {
	path := r.kept.dataPath(e.Old)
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
func (r reuse) fetch(ctx context.Context, s manifest, pack io.Reader) error {
	var done atomic.Int64
	var total int64
	for _, e := range s.Entries {
		if e.packed() {
			total += e.Used
		}
	}
	r.gauge.follow(func() Headway { return Headway{Step: "fetching the new catalogs", Bytes: done.Load(), Of: total} })
	for _, e := range s.Entries {
		err := context.Cause(ctx)
		switch {
		case err != nil:
		case e.Mode.IsDir():
			err = r.makeDir(e, s.Major)
		case e.packed() && e.Path == liveControl:
			err = unpack(pack, e, r.staged.dataPath(stagedControl))
		case e.packed():
			err = unpack(pack, e, r.staged.dataPath(e.Path))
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
func (r reuse) keepOwnFiles() error {
	if err := r.kept.carryFiles(r.staged); err != nil {
		return fmt.Errorf("copy the configuration: %w", err)
	}
	return writePrivate(r.staged.dataPath(stampName), []byte(r.To))
}

// makeDir creates a directory. It puts pg_wal and the tablespaces where this member had them.
func (r reuse) makeDir(e seedEntry, major int) error {
	path, old := r.staged.dataPath(e.Path), r.kept.dataPath(cmp.Or(e.Old, e.Path))
	_, notLink := os.Readlink(old)
	if e.Path != "pg_wal" && e.Old == "" || notLink != nil {
		return errors.Join(os.Mkdir(path, 0o700), os.Chmod(path, e.Mode.Perm()))
	}
	place, retained := strings.CutSuffix(realPath(old), retainedSuffix(r.From))
	if !retained {
		return fmt.Errorf("%s points to %s, which may not be this member's", old, place)
	}
	there := externalDir{place: place}
	if e.Old != "" {
		there.prefix = fmt.Sprintf("PG_%d_", major)
	}
	err := there.each(func(path string) error { return fmt.Errorf("%s is in the way", path) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return linkAside(place+r.end(), path)
}

// makeStandby turns the stopped primary's data into a stopped standby's, which is never started as a primary.
func (r reuse) makeStandby(ctx context.Context, major int) (pgdata.Control, error) {
	file, err := pgdata.ReadControlFile(r.staged.dataPath(stagedControl), major)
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
	command := fmt.Sprintf("%s \"-D\" \"%s\"\n", r.cfg.binaryPath("postgres"), r.cfg.DataDir)
	return want, errors.Join(
		os.WriteFile(r.staged.dataPath(stagedControl), content, 0o600),
		os.WriteFile(r.staged.dataPath(standbySignal), nil, 0o600),
		os.WriteFile(r.staged.dataPath(postmasterOpts), []byte(command), 0o600))
}

// link gives the relation files their new names.
func (r reuse) link(ctx context.Context, s manifest) error {
	from := r.kept
	if r.KeepOld {
		from = Config{DataDir: r.cfg.mirror(r.To)}
		if err := mirrorFiles(ctx, r.kept, retainedSuffix(r.From), from, r.To, r.gauge); err != nil {
			return err
		}
	}
	r.gauge.setStep("linking the tables' files")
	return inParallel(ctx, 4, len(s.Entries), func(i int) error {
		e := s.Entries[i]
		if !e.linked() {
			return nil
		}
		err := os.Link(from.dataPath(e.Old), r.staged.dataPath(e.Path))
		if err != nil && !exists(r.kept.dataPath(e.Old)) {
			return nil // check has accepted that it is missing
		}
		return err
	})
}

// publish disables the old data if it shares its files, and only then lets the new data be started.
func (r reuse) publish() error {
	if err := r.DropMirror(r.To); err != nil {
		return err
	}
	if !r.KeepOld && exists(r.kept.DataDir) {
		if err := renameDurably(r.kept.dataPath(liveControl), r.kept.dataPath(disabledControl)); err != nil {
			return err
		}
	}
	for _, o := range r.staged.externalDirs() {
		place := strings.TrimSuffix(o.place, r.end())
		if place != o.place {
			if err := o.moveTo(place, r.staged.DataDir); err != nil {
				return err
			}
		}
		_ = os.Remove(place + r.end()) // an empty directory does no harm
	}
	if err := renameDurably(r.staged.dataPath(stagedControl), r.staged.dataPath(liveControl)); err != nil {
		return err
	}
	r.forgetControl()
	if err := moveDir(r.staged.DataDir, r.cfg.home()); err != nil {
		return err
	}
	r.log.Info("the new data was built from this member's own files", "old_data_kept", r.KeepOld)
	return r.finish()
}

// finish cleans up after the last rename.
func (r reuse) finish() error {
	return errors.Join(atomicfile.SyncDir(filepath.Dir(r.cfg.home())),
		os.RemoveAll(r.cfg.dataPath(stagedNote)), os.RemoveAll(r.cfg.walLinkPath()))
}
