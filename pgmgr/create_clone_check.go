package pgmgr

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// CheckClone returns the error with which Clone would refuse once the server is down. It changes nothing, so that a standby is
// not stopped for a copy that can't be made.
func (m *Manager) CheckClone(ctx context.Context, upstream events.Upstream, o CloneOptions) error {
	if err := m.mayDelete(ctx, "clone", m.warrant(upstream, o)); err != nil {
		return err
	}
	_, _, err := m.planClone(ctx, upstream, o)
	return err
}

func (m *Manager) warrant(upstream events.Upstream, o CloneOptions) Warrant {
	switch {
	case !o.Replace:
		return Warrant{}
	case o.Cause == events.ReplaceRequested, o.Cause == events.ReplaceOtherCluster:
		return Warrant{Requested: true}
	}
	return Warrant{Confirm: func(ctx context.Context) error {
		return m.confirmCause(ctx, o.Cause, *cmp.Or(o.Primary, &upstream))
	}}
}

// planClone makes sure that the source answers, that it has the same cluster, and that its copy has a place here.
func (m *Manager) planClone(ctx context.Context, upstream events.Upstream, o CloneOptions) (cfg Config, c Copying, err error) {
	const op = "clone"
	cfg = m.Config()
	if c, err = m.askCopySource(ctx, cfg, upstream); err != nil {
		return cfg, c, OrUnavailable(op, err)
	}
	if o.Direct {
		cfg.Copies = nil
	} else if cfg.Standby != nil { // the member's own methods may restore a backup from when this site led
		cfg.Copies = cfg.Standby.Copies
	}
	here := m.ObserveData(ctx)
	if here.SystemID != "" && here.SystemID != c.systemID && o.Cause != events.ReplaceOtherCluster {
		return cfg, c, Broken(op, fmt.Errorf("system identifier is %s here and %s at %s", here.SystemID, c.systemID, upstream.Name))
	}
	if !slices.ContainsFunc(cfg.Copies, func(way Method) bool { return way.KeepData }) {
		if err := m.mayWipe(op); err != nil {
			return cfg, c, err
		}
	}
	c.wal, err = m.walOutside(here.Content == events.DataEmpty)
	if c.noBasebackup = cmp.Or(c.noBasebackup, err); c.noBasebackup == nil {
		return cfg, c, nil
	}
	c.noBasebackup = OrUnavailable(op, c.noBasebackup)
	if slices.ContainsFunc(cfg.Copies, func(way Method) bool { return way.Command != "" }) {
		return cfg, c, nil // a custom method has its own rules for such places
	}
	return cfg, c, c.noBasebackup
}

// askCopySource picks the server to copy, and finds out its cluster and its tablespaces. It returns a server also with an error.
func (m *Manager) askCopySource(ctx context.Context, cfg Config, source events.Upstream) (c Copying, err error) {
	if c.Upstream, err = m.oneOf(ctx, source); err != nil {
		return Copying{Upstream: source.Each()[0]}, err
	}
	id, err := m.identifyUpstream(ctx, cfg, c.Upstream)
	if err == nil {
		c.systemID = id.SystemID
		c.tablespaces, c.noBasebackup = m.roomForTablespaces(ctx, cfg, c.Upstream)
	}
	return c, err
}
