package cutover

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/restore"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// Postgres is the real Host.
type Postgres struct {
	RunDir, DataDir string
	Keeper          Keeper
	// Translate merges the member's file with a dynamic configuration.
	Translate func(config []byte) (events.Settings, pgmgr.Config, error)
	Log       *slog.Logger
}

// Keeper is the connection to the keeper, which is the postmaster's parent.
type Keeper interface {
	pgmgr.Postmaster
	// Attach connects to the keeper, and makes it adopt a running server.
	Attach(ctx context.Context) error
}

// Control implements Host.
func (p Postgres) Control() string { return pgmgr.ControlSum(p.DataDir) }

// Settings implements Host.
func (p Postgres) Settings(config []byte) (events.Settings, error) {
	set, _, err := p.Translate(config)
	return set, err
}

// Server implements Host.
func (p Postgres) Server(ctx context.Context, config []byte, n cutover.Note) (Server, error) {
	_, cfg, err := p.Translate(config)
	if err != nil {
		return nil, err
	}
	s := &server{host: p, note: n, configured: cfg.BinDir}
	cfg.BinDir, cfg.Held = binDir(ctx, n, cfg), n.Held()
	s.cfg = cfg
	if n.Suspended {
		if err := p.Keeper.Attach(ctx); err != nil {
			return nil, err
		}
	}
	s.Manager, err = pgmgr.New(cfg, p.Keeper, p.Log)
	s.Restorer = restore.New(s.Manager)
	s.Upgrader, s.Store = s.Restorer.Upgrader, s.Restorer.Retained
	return s, err
}

type server struct {
	*pgmgr.Manager
	*restore.Restorer
	*upgrade.Upgrader
	*retained.Store
	host Postgres
	note cutover.Note
	cfg  pgmgr.Config
	// configured is the file's bin_dir. cfg has the same only if it matches the data's version.
	configured string
}

// Stamp is empty for unfinished data. A backup carries the stamp of the data that it was taken from, so a restore that has failed
// would otherwise pass for the data that it was to replace.
func (s *server) Stamp() string {
	if pgmgr.Unfinished(s.host.RunDir) {
		return ""
	}
	return s.cfg.Stamp()
}

func (s *server) DataBytes() int64 { return retained.DataBytes(s.cfg) }

func (s *server) Check(ctx context.Context, p *cutover.Change, primary bool, has string) (found events.Findings) {
	switch p.Kind {
	case cutover.Upgrade:
		o := p.Upgrade
		o.Held = p.Hold
		found = s.CheckUpgrade(ctx, p.To.ID, o, primary)
	case cutover.Restore:
		o := p.Restore
		o.Held = p.Hold
		found = s.CheckRestore(ctx, o, primary)
	default:
		found.Refuse("this release of Regent doesn't know %s", p.Kind)
	}
	dir, _ := s.Shelf(has)
	if _, err := os.Lstat(dir); err == nil {
		found.Refuse("the current data would be kept in %s, which already exists: move it elsewhere", dir)
	}
	if p.Hold {
		s.CheckHold(&found)
	}
	return found
}

// checkpointTimeout is how long the checkpointer may make no progress. A restore must also work if the primary hangs.
const checkpointTimeout = 30 * time.Second

func (s *server) Checkpoint(ctx context.Context) error {
	return s.PrepareStop(ctx, checkpointTimeout, nil)
}

func (s *server) Stop(ctx context.Context, ledLast bool) error {
	if err := s.Manager.Stop(ctx, pgmgr.StopOptions{}); err != nil {
		return err
	}
	if s.cfg.Held {
		return nil // WAL written during a hold must not be archived
	}
	if err := s.FinishArchiving(ctx, ledLast); err != nil {
		s.host.Log.Error("WAL on this member is not archived, so a restore can't reach it", "err", err)
	}
	return nil
}

func (s *server) Reach(ctx context.Context) cutover.Reach {
	held, err := pgmgr.ReadHeld(ctx, s.cfg, s.cfg.DataDir)
	if err != nil || pgmgr.Unfinished(s.host.RunDir) {
		return cutover.Reach{}
	}
	return cutover.Reach{Timeline: held.Timeline, End: held.End}
}

func (s *server) Upgrade(ctx context.Context, c *cutover.Change, g *pgmgr.Gauge) (cutover.Made, error) {
	made, err := s.Upgrader.Upgrade(ctx, c.To.ID, c.Upgrade, g)
	dir, _ := s.Shelf(c.To.ID)
	result := described(made, dir)
	if err != nil || !c.Links() {
		return result, err
	}
	if err := s.WriteSeed(ctx, c.To.ID, g); err != nil {
		s.host.Log.Warn("the standbys can't reuse their files, and are reinitialized", "err", err)
		result.Control = "" // the links can't be undone either
	}
	return result, ctx.Err()
}

func (s *server) Restore(ctx context.Context, c *cutover.Change, g *pgmgr.Gauge) (cutover.Made, error) {
	o := c.Restore
	o.Bytes, o.System, o.Held = c.Bytes, c.From.System, c.Hold
	if old := c.Reports[c.Primary].Reached; old != nil {
		o.End = old.End
	}
	o.OldData, _ = s.Shelf(c.From.ID)
	if c.Former != "" {
		history := dcs.Decode(dcs.View{KVs: []dcs.KV{{Key: dcs.KeyHistory, Value: []byte(c.Saved[dcs.KeyHistory]), Version: 1}}}).History
		o.OldTimeline = max(1, history.Timeline())
		if last := c.Reports[c.Former].Reached; last != nil { // it may come later
			o.OldTimeline = max(o.OldTimeline, last.Timeline)
		}
	}
	made, err := s.RestoreBackup(ctx, c.To.ID, o, g)
	return described(made, s.cfg.DataDir), err
}

func described(m retained.Made, dataDir string) cutover.Made {
	return cutover.Made{
		System: m.System, Timeline: m.Timeline, Bytes: m.Bytes, Result: m.Result, Gap: m.Gap,
		Control: pgmgr.ControlSum(dataDir),
	}
}

func (s *server) Programs(ctx context.Context, g cutover.Generation) (map[int]string, error) {
	found := map[int]string{}
	if g.Major == 0 {
		return found, nil
	}
	if major := s.cfg.DataVersion(); major != 0 {
		found[major] = s.cfg.BinDir
	}
	tried := s.cfg
	for _, tried.BinDir = range []string{s.configured, cmp.Or(s.note.Programs[g.Major], g.BinDir), g.BinDir} {
		if major, err := pgmgr.ProgramsMajor(ctx, tried); err == nil && major == g.Major {
			found[major] = tried.BinDir
			return found, nil
		}
	}
	return nil, fmt.Errorf("the cluster's data is PostgreSQL %d's: install that in %s, or name it in postgresql.bin_dir and restart the agent",
		g.Major, g.BinDir)
}
