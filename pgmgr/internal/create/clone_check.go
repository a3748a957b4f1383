package create

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// CheckClone returns the error with which Clone would refuse once the server is down. It changes nothing, so that a standby is
// not stopped for a copy that can't be made.
func (m *Manager) CheckClone(ctx context.Context, upstream events.Upstream, o CloneOptions) error {
	if err := m.MayDelete(ctx, "clone", m.warrant(upstream, o)); err != nil {
		return err
	}
	_, _, err := m.planClone(ctx, upstream, o)
	return err
}

func (m *Manager) warrant(upstream events.Upstream, o CloneOptions) instance.Warrant {
	switch {
	case !o.Replace:
		return instance.Warrant{}
	case o.Cause == events.ReplaceRequested, o.Cause == events.ReplaceOtherCluster:
		return instance.Warrant{Requested: true}
	}
	return instance.Warrant{Confirm: func(ctx context.Context) error {
		return m.Rejoin.Confirm(ctx, o.Cause, *cmp.Or(o.Primary, &upstream))
	}}
}

// planClone makes sure that the source answers, that it has the same cluster, and that its copy has a place here.
func (m *Manager) planClone(ctx context.Context, upstream events.Upstream, o CloneOptions) (cfg spec.Config, c Copying, err error) {
	const op = "clone"
	cfg = m.Config()
	if c, err = m.askSource(ctx, cfg, upstream); err != nil {
		return cfg, c, fail.OrUnavailable(op, err)
	}
	if o.Direct {
		cfg.Copies = nil
	} else if cfg.Standby != nil { // the member's own methods may restore a backup from when this site led
		cfg.Copies = cfg.Standby.Copies
	}
	here := m.ObserveData(ctx)
	if here.SystemID != "" && here.SystemID != c.systemID && o.Cause != events.ReplaceOtherCluster {
		return cfg, c, fail.Broken(op, fmt.Errorf("system identifier is %s here and %s at %s", here.SystemID, c.systemID, upstream.Name))
	}
	if !slices.ContainsFunc(cfg.Copies, func(way spec.Method) bool { return way.KeepData }) {
		if err := m.MayWipe(op); err != nil {
			return cfg, c, err
		}
	}
	c.wal, err = m.WALOutside(here.Content == events.DataEmpty)
	if c.noBasebackup = cmp.Or(c.noBasebackup, err); c.noBasebackup == nil {
		return cfg, c, nil
	}
	c.noBasebackup = fail.OrUnavailable(op, c.noBasebackup)
	if slices.ContainsFunc(cfg.Copies, func(way spec.Method) bool { return way.Command != "" }) {
		return cfg, c, nil // a custom method has its own rules for such places
	}
	return cfg, c, c.noBasebackup
}

// askSource picks the server to copy, and finds out its cluster and its tablespaces. It returns a server also with an error.
func (m *Manager) askSource(ctx context.Context, cfg spec.Config, source events.Upstream) (c Copying, err error) {
	if c.Upstream, err = m.OneOf(ctx, source); err != nil {
		return Copying{Upstream: source.Each()[0]}, err
	}
	id, err := m.IdentifyUpstream(ctx, cfg, c.Upstream)
	if err == nil {
		c.systemID = id.SystemID
		c.tablespaces, c.noBasebackup = m.RoomForTablespaces(ctx, cfg, c.Upstream)
	}
	return c, err
}
