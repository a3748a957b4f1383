package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Copying holds the inputs for a method that creates a replica.
type Copying struct {
	Upstream     events.Upstream // if zero, only methods that need no upstream are tried
	systemID     events.SystemID // empty: any
	tablespaces  []string        // the locations of the copy's tablespaces
	wal          string          // the WAL directory outside the data directory, or ""
	noBasebackup error           // why pg_basebackup would fail, as for files in those places
	warrant      Warrant         // for deleting what the data directory holds
}

// copyByAnyMethod tries the configured methods in order, until one succeeds.
func (m *Manager) copyByAnyMethod(ctx context.Context, cfg Config, c Copying) error {
	methods := cfg.Copies
	if len(methods) == 0 {
		methods = []Method{{Name: "basebackup"}}
	}
	if c.Upstream.Name == "" {
		methods = slices.DeleteFunc(slices.Clone(methods), func(m Method) bool { return !m.NoLeader || m.Command == "" })
	}
	if len(methods) == 0 {
		return Refused("clone", errors.New("no replica method is configured that works without a leader"))
	}
	for i, method := range methods {
		err := c.noBasebackup
		if err == nil || method.Command != "" {
			if err := m.makeRoom(ctx, method, c); err != nil {
				return err
			}
			c.warrant = Warrant{} // it was for the data that is gone now
			err = m.copyBy(ctx, cfg, method, c)
		}
		if err == nil || ctx.Err() != nil || i == len(methods)-1 {
			return err
		}
		m.Log.Warn("a replica creation method failed; trying the next one", "method", method.Name, "next", methods[i+1].Name, "err", err)
	}
	return nil
}

// copyBy fills the data directory with one method. After a failure it removes the partial data, unless the method has
// keep_data.
func (m *Manager) copyBy(ctx context.Context, cfg Config, method Method, c Copying) error {
	const op = "clone"
	var err error
	if method.Command == "" {
		err = m.basebackup(ctx, cfg, c.Upstream, c.wal)
	} else {
		err = m.copyByMethod(ctx, cfg, method, c)
	}
	m.ForgetControl()
	if err == nil {
		control, unread := m.Control(ctx)
		if unread != nil || c.systemID != "" && control.SystemID != c.systemID {
			err = Unavailable("check the copy", errors.Join(unread,
				fmt.Errorf("system identifier is %q, and the cluster's is %s", control.SystemID, c.systemID)))
		} else if method.Command != "" {
			err = Unavailable("check the copy", m.mustBeInHistory(ctx, cfg, control, c.Upstream))
		}
	}
	switch {
	case err == nil:
		noteMethod(ctx, method.Name)
		return nil
	case method.KeepData:
		return OrUnavailable(op, err)
	default:
		return m.discard(ctx, op, err)
	}
}

// mustBeInHistory refuses a backup whose WAL the cluster has discarded, as by a point-in-time recovery. It could neither
// start nor be rewound. If the upstream doesn't say, the start will show it.
//
// It also refuses one whose recovery would miss a fork. If the archive lacks the new timeline's first segment, PostgreSQL takes
// the old timeline's. After a point-in-time recovery that one is there, and goes on with the discarded commits.
func (m *Manager) mustBeInHistory(ctx context.Context, cfg Config, control pgdata.Control, upstream events.Upstream) error {
	if upstream.Name == "" || !disk.Exists(cfg.DataPath(BackupLabel)) {
		return nil
	}
	up, err := m.upstreamPosition(ctx, upstream)
	if err != nil || control.CheckpointTL >= up.Timeline {
		return nil
	}
	if fork, ancestor := up.Lineage.ForkOf(control.CheckpointTL); !ancestor || fork <= control.CheckpointLSN {
		return fmt.Errorf("the backup is at %s on timeline %d, which is not in the history of %s: make a new backup",
			control.CheckpointLSN, control.CheckpointTL, upstream.Name)
	}
	h := pgdata.WALHistory{Timeline: up.Timeline, Lineage: Straightened(up.Lineage), Size: events.LSN(control.WALSegmentSize)}
	lacks := func(name string) error { return m.MustLack(ctx, cfg, cfg.StandbyRestoreCommand(), name) }
	for _, fork := range h.Lineage {
		if name := h.Segment(fork.LSN); fork.LSN > control.CheckpointLSN && !errors.Is(lacks(name), ErrPresent) {
			if err := lacks(control.WALFile(fork.Timeline, fork.LSN)); err != nil {
				return fmt.Errorf("the backup could replay discarded WAL (%w) until segment %s is archived: "+
					"run SELECT pg_switch_wal() on the primary", err, name)
			}
		}
	}
	return nil
}

// makeRoom sets the marker, and empties the directory unless the method has keep_data.
func (m *Manager) makeRoom(ctx context.Context, method Method, c Copying) error {
	const op = "clone"
	verb := VerbClone
	if method.Command != "" {
		verb = verbCopy
	}
	empty, err := m.IsDataDirEmpty()
	if err != nil {
		return err
	}
	if !empty && method.KeepData {
		if err := m.mayDelete(ctx, op, c.warrant); err != nil {
			return err
		}
		if err := m.Mark(verb, c.tablespaces...); err != nil {
			return err
		}
		// Both files are of the former data. pgBackRest takes the second, which a crash leaves, for a running server.
		cfg := m.Config()
		return Unavailable(op, errors.Join(disk.Remove(cfg.DataPath(PostmasterOpts)), disk.Remove(cfg.DataPath("postmaster.pid"))))
	}
	if !empty {
		if err := m.Delete(ctx, op, c.warrant); err != nil {
			return err
		}
	}
	if err := m.takeEmptyDir(ctx, op, verb, c.tablespaces...); err != nil {
		return err
	}
	return Unavailable(op, emptyWAL(c.wal))
}

// copyByMethod runs an operator's method.
func (m *Manager) copyByMethod(ctx context.Context, cfg Config, method Method, c Copying) error {
	defer m.markMethodRunning()()
	defer m.TrackMethod(ctx)()
	var login ToolLogin
	var size int64
	if c.Upstream.Name != "" {
		size = m.sizeAt(ctx, c.Upstream)
		var err error
		if login, err = m.ToolLogin(ctx, VerbClone, c.Upstream, cfg.Replication); err != nil {
			return err
		}
		defer login.Forget()
	}
	args := method.Args
	if !method.NoParams {
		args = append(args[:len(args):len(args)], "--scope="+cfg.Scope, "--role=replica",
			"--datadir="+cfg.DataDir, "--connstring="+login.Conninfo)
	}
	defer m.Weigh(ctx, size)()
	if served, err := m.runMethod(ctx, method, args, login.Env); err != nil || !served {
		return err
	}
	primary, err := m.endedAsPrimary(ctx)
	if primary {
		return fmt.Errorf("method %s has started the copy as a primary, so it has diverged: create standby.signal before the start", method.Name)
	}
	return err
}
