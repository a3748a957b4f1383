package cutover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// data is a data directory.
type data struct {
	generation string
	system     events.SystemID
	rows       int
	standby    bool
	// half marks an incomplete directory. disabled is set if its control file is renamed. starts counts the changes of
	// that file.
	half, disabled bool
	starts         int
	files          *files
}

// files are relation files, which hard links share. ranAs is the last generation that was started on them.
type files struct{ ranAs string }

// node is a host: the Host and the Server of its member. The world's mutex guards it.
type node struct {
	w    *world
	name events.NodeName

	note    []byte
	dir     *data
	shelves map[string]*data
	mirror  bool

	running, held bool
	fence         time.Time
	kill          context.CancelFunc
	killed        bool
	failing       string
	failsUntil    time.Time
	steps         []journaled
}

func (n *node) do(ctx context.Context, name string, parts ...func() error) error {
	return n.w.effect(ctx, n, name, parts...)
}

func always(f func()) func() error { return func() error { f(); return nil } }

func (n *node) mustBeDown() error {
	n.w.primary()
	if n.running {
		return errors.New("a server runs")
	}
	return nil
}

func (n *node) ReadNote() (note cutover.Note, err error) {
	n.w.locked(func() {
		if n.note != nil {
			err = json.Unmarshal(n.note, &note)
		}
	})
	return note, err
}

func (n *node) WriteNote(note cutover.Note) error {
	return n.do(n.w.ctx, "write the note", func() (err error) { n.note, err = json.Marshal(note); return err })
}

func (d *data) control() string {
	if d == nil {
		return ""
	}
	return fmt.Sprint(d.generation, "/", d.starts)
}

func (n *node) Control() (sum string) {
	n.w.locked(func() { sum = n.dir.control() })
	return sum
}

func (n *node) Settings([]byte) (events.Settings, error) { return events.Settings{TTL: ttl}, nil }

func (n *node) Server(_ context.Context, config []byte, note cutover.Note) (Server, error) {
	if note.Record.Change.Phase == cutover.Building && string(config) != settings && string(config) != settings+" " {
		n.w.locked(func() { n.w.fail("%s works with the configuration %q (S50)", n.name, config) })
	}
	return n, nil
}

func (n *node) Check(context.Context, *cutover.Change, bool, string) events.Findings {
	return events.Findings{}
}

func (n *node) Checkpoint(ctx context.Context) error { return n.do(ctx, "checkpoint") }
func (n *node) CatchUp(context.Context)              {}

func (n *node) Stop(ctx context.Context, _ bool) error {
	return n.do(ctx, "stop", always(func() { n.w.replicate(); n.running = false }))
}

func (n *node) Reach(context.Context) (r cutover.Reach) {
	n.w.locked(func() {
		if n.dir != nil {
			r = cutover.Reach{Timeline: 1, End: events.LSN(1 + n.dir.rows)}
		}
	})
	return r
}

// long is work that outlasts every lease.
func long(ctx context.Context) error {
	routines.Pause(ctx, ttl+time.Second)
	return ctx.Err()
}

func (n *node) Upgrade(ctx context.Context, c *cutover.Change, _ *pgmgr.Gauge) (made cutover.Made, err error) {
	if err := errors.Join(n.ScrapUpgrade(ctx, c.To.ID), long(ctx)); err != nil {
		return made, err
	}
	next := &data{generation: c.To.ID, system: upgradedSystem, half: true, files: new(files)}
	return cutover.Made{System: next.system, Timeline: 1, Control: next.control()}, n.do(ctx, "pg_upgrade", n.mustBeDown, func() error {
		if n.dir == nil || n.dir.standby || n.dir.generation != "" {
			return errors.New("this is not the old primary's data")
		}
		n.shelves[c.To.ID], next.rows = next, n.dir.rows
		if c.Links() {
			n.dir.disabled, next.files = true, n.dir.files
		}
		return nil
	}, n.w.play.build, always(func() { next.half = false }))
}

// Restore makes data without any of the rows.
func (n *node) Restore(ctx context.Context, c *cutover.Change, _ *pgmgr.Gauge) (made cutover.Made, err error) {
	if !n.w.play.quick {
		if err := long(ctx); err != nil {
			return made, err
		}
	}
	next := &data{generation: c.To.ID, system: oldSystem, half: true, files: new(files)}
	return cutover.Made{System: next.system, Timeline: 2, Control: next.control()}, n.do(ctx, "restore", n.mustBeDown, always(func() {
		n.deletes(n.dir)
		n.dir = next
	}), n.w.play.build, always(func() { next.half = false }))
}

// deletes checks that data may be removed: it has never taken a write, or the operator has finished the change (S51).
func (n *node) deletes(d *data) {
	if d != nil && !d.half && !n.w.finished && (d.generation == "" && d.files.ranAs != newID && !d.disabled ||
		d.generation != "" && d.starts > 0 && !d.disabled) {
		n.w.fail("%s deletes data of generation %q (S51)", n.name, d.generation)
	}
}

func (n *node) ScrapUpgrade(ctx context.Context, generation string) error {
	return n.do(ctx, "scrap", always(func() {
		n.deletes(n.shelves[generation])
		delete(n.shelves, generation)
	}), always(func() {
		if n.dir != nil {
			n.dir.disabled = false
		}
	}))
}

func (n *node) UndoLinks(ctx context.Context, from, _ string) (undone bool, err error) {
	err = n.do(ctx, "undo the links", always(func() {
		if undone = n.dir.starts == 0; undone {
			n.dir.disabled = true
		}
	}), always(func() { n.shelves[from].disabled = !undone }))
	return undone, err
}

func (n *node) Programs(ctx context.Context, _ cutover.Generation) (map[int]string, error) {
	return nil, n.do(ctx, "find the programs")
}

func (n *node) Stamp() (generation string) {
	n.w.locked(func() {
		if n.dir != nil && !n.dir.half {
			generation = n.dir.generation
		}
	})
	return generation
}

func (n *node) Shelve(ctx context.Context, generation string) error {
	return n.do(ctx, "shelve", n.mustBeDown, func() error {
		switch {
		case n.dir == nil:
		case n.shelves[generation] != nil:
			return errors.New("a shelf is in the way")
		case n.dir.generation != generation:
			n.w.fail("%s shelves generation %q as %q", n.name, n.dir.generation, generation)
		default:
			n.shelves[generation], n.dir = n.dir, nil
		}
		return nil
	})
}

func (n *node) Unshelve(generation string) error {
	return n.do(n.w.ctx, "unshelve", func() error {
		switch kept := n.shelves[generation]; {
		case kept == nil:
		case kept.disabled:
			if kept.files.ranAs != newID && n.name == "a" && !n.w.discarded {
				n.w.fail("the old primary's data is deleted, although nothing has run on it (S51)")
			}
			delete(n.shelves, generation)
		case n.dir != nil:
			return errors.New("the data directory isn't empty")
		default:
			n.dir = kept
			delete(n.shelves, generation)
		}
		return nil
	})
}

func (n *node) Shelf(generation string) (dir string, usable bool) {
	n.w.locked(func() { usable = n.shelves[generation] != nil && !n.shelves[generation].disabled })
	return generation, usable
}

func (n *node) Shelves() (all []string, err error) {
	n.w.locked(func() { all = slices.Sorted(maps.Keys(n.shelves)) })
	return all, nil
}

func (n *node) ClearShelves() error {
	return n.do(n.w.ctx, "clear the shelves", always(func() {
		for _, d := range n.shelves {
			n.deletes(d)
		}
		clear(n.shelves)
	}))
}

func (n *node) MirrorRelations(ctx context.Context, _ string, _ *pgmgr.Gauge) error {
	return n.do(ctx, "mirror", always(func() { n.mirror = true }), always(func() {}))
}

func (n *node) DropMirror(string) error {
	return n.do(n.w.ctx, "drop the mirror", always(func() { n.mirror = false }))
}

func (n *node) ReuseFiles(ctx context.Context, o upgrade.ReuseOptions, _ *pgmgr.Gauge) error {
	var old *data
	return n.do(ctx, "reuse", func() error {
		p := n.w.primary()
		switch old = n.shelves[o.From]; {
		case n.dir != nil && !n.dir.half:
		case p == nil || p.dir.generation != o.To:
			return pgmgr.ErrUnavailable
		case old == nil || old.rows != n.w.acked[""] || n.w.play.doubts == n.name:
			return pgmgr.ErrRefused
		case o.KeepOld:
			n.dir, n.mirror = &data{generation: o.To, system: p.dir.system, rows: old.rows, standby: true, half: true, files: new(files)}, true
		default:
			n.dir, old.disabled = &data{generation: o.To, system: p.dir.system, rows: old.rows, standby: true, half: true, files: old.files}, true
		}
		return nil
	}, always(func() { n.dir.half = false }))
}

func (n *node) AbandonReuse(ctx context.Context, _ upgrade.ReuseOptions) error {
	return n.do(ctx, "abandon the reuse", always(func() {
		if n.dir != nil && n.dir.half {
			n.dir = nil
		}
	}))
}

func (n *node) DropSeed() error { return nil }

func (n *node) PrepareToLead(ctx context.Context, cluster events.SystemID, _ events.Timeline) error {
	return n.do(ctx, "prepare to lead", func() error {
		if n.dir == nil || n.dir.half || n.dir.disabled || n.dir.system != cluster {
			return errors.New("there is no usable data")
		}
		return nil
	})
}

func (n *node) EnsureRoles(ctx context.Context) error { return n.do(ctx, "create roles") }

func (n *node) Analyze(ctx context.Context, _ *pgmgr.Gauge) error { return n.do(ctx, "analyze") }

func (n *node) UpgradeStanza(ctx context.Context, _ events.SystemID, _ time.Time) (events.ArchiveState, error) {
	return events.ArchiveReady, n.do(ctx, "upgrade the stanza")
}

func (n *node) HoldsClients() (held bool) {
	n.w.locked(func() { held = n.held })
	return held
}

func (n *node) VerifyHold(context.Context) error { return nil }

func (n *node) DataBytes() int64 { return 0 }
