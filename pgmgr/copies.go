package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pgregent/regent/events"
)

// copying holds the inputs for a method that creates a replica.
type copying struct {
	upstream    events.Upstream // if zero, only methods that need no upstream are tried
	systemID    events.SystemID // empty: any
	tablespaces []string        // the locations of the copy's tablespaces
	wal         string          // the WAL directory outside the data directory, or ""
	replace     bool            // what the data directory holds may be removed
}

// copyByAnyMethod tries the configured methods in order, until one succeeds.
func (m *Manager) copyByAnyMethod(ctx context.Context, cfg Config, c copying) error {
	methods := cfg.Copies
	if len(methods) == 0 {
		methods = []Method{{Name: "basebackup"}}
	}
	if c.upstream.Name == "" {
		methods = slices.DeleteFunc(slices.Clone(methods), func(m Method) bool { return !m.NoLeader || m.Command == "" })
	}
	if len(methods) == 0 {
		return asRefused("clone", errors.New("no replica method is configured that works without a leader"))
	}
	for i, method := range methods {
		if err := m.mayFill(c); err != nil {
			return err
		}
		err := m.copyBy(ctx, cfg, method, c)
		c.replace = c.replace || method.Command != "" // a custom method may leave anything behind
		if err == nil || ctx.Err() != nil || i == len(methods)-1 {
			return err
		}
		m.log.Warn("a replica creation method failed; trying the next one", "method", method.Name, "next", methods[i+1].Name, "err", err)
	}
	return nil
}

// mayFill checks the directory again before anything is removed. A volume may have been mounted while the upstream was
// queried.
func (m *Manager) mayFill(c copying) error {
	empty, err := m.IsDataDirEmpty()
	if k, _ := m.marked(); err == nil && !empty && !c.replace && !k.disposable() {
		return asRefused("clone", fmt.Errorf("%s isn't empty", m.config().DataDir))
	}
	return err
}

// copyBy fills the data directory with one method. After a failure it removes the partial data, unless the method has
// keep_data.
func (m *Manager) copyBy(ctx context.Context, cfg Config, method Method, c copying) error {
	const op = "clone"
	if err := m.makeRoom(ctx, method, c); err != nil {
		return err
	}
	var err error
	if method.Command == "" {
		err = m.basebackup(ctx, cfg, c.upstream, c.wal)
	} else {
		err = m.copyByMethod(ctx, cfg, method, c)
	}
	m.forgetControl()
	if err == nil {
		control, unread := m.Control(ctx)
		if unread != nil || c.systemID != "" && control.SystemID != c.systemID {
			err = asUnavailable("check the copy", errors.Join(unread,
				fmt.Errorf("system identifier is %q, and the cluster's is %s", control.SystemID, c.systemID)))
		}
	}
	switch {
	case err == nil:
		return nil
	case method.KeepData:
		return orUnavailable(op, err)
	default:
		return m.discard(ctx, op, err)
	}
}

// makeRoom sets the marker, and empties the directory unless the method has keep_data.
func (m *Manager) makeRoom(ctx context.Context, method Method, c copying) error {
	const op = "clone"
	verb := verbClone
	if method.Command != "" {
		verb = verbCopy
	}
	empty, err := m.IsDataDirEmpty()
	if err != nil {
		return err
	}
	if !empty && method.KeepData {
		if err := m.mark(verb, c.tablespaces...); err != nil {
			return err
		}
		if err := os.Remove(m.config().dataPath(postmasterOpts)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return asUnavailable(op, err) // without this file the data counts as the method's own; see made
		}
		return nil
	}
	if !empty {
		if err := m.RemoveDataDir(ctx); err != nil {
			return err
		}
	}
	if err := m.takeEmptyDir(ctx, op, verb, c.tablespaces...); err != nil {
		return err
	}
	return asUnavailable(op, emptyWAL(c.wal))
}

// copyByMethod runs an operator's method.
func (m *Manager) copyByMethod(ctx context.Context, cfg Config, method Method, c copying) error {
	defer m.markMethodRunning()()
	var login toolLogin
	var size int64
	if c.upstream.Name != "" {
		size = cfg.sizeAt(ctx, c.upstream)
		var err error
		if login, err = m.toolLogin(ctx, verbClone, c.upstream, cfg.Replication); err != nil {
			return err
		}
		defer login.forget()
	}
	args := method.Args
	if !method.NoParams {
		args = append(args[:len(args):len(args)], "--scope="+cfg.Scope, "--role=replica",
			"--datadir="+cfg.DataDir, "--connstring="+login.conninfo)
	}
	defer m.weigh(ctx, size)()
	return m.runMethod(ctx, method, args, login.env)
}
