package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/create"
)

// CloneOptions say what Clone may do.
type CloneOptions = create.CloneOptions

// Bootstrap creates a new cluster in the empty data directory.
func (m *Manager) Bootstrap(ctx context.Context) error {
	return m.create.Bootstrap(ctx, m.restore.PlanBootstrap)
}

// Clone fills the data directory with a base backup of upstream, or by the configured replica methods.
func (m *Manager) Clone(ctx context.Context, upstream events.Upstream, o CloneOptions) error {
	return m.create.Clone(ctx, upstream, o)
}

// Restore is Clone for when there is no member to copy from.
func (m *Manager) Restore(ctx context.Context, cluster events.SystemID) error {
	return m.create.Restore(ctx, cluster)
}

// PostBootstrap prepares the running primary of a new cluster for its members.
func (m *Manager) PostBootstrap(ctx context.Context) error { return m.create.PostBootstrap(ctx) }

// SetPasswords gives existing roles of the running primary these passwords, and returns the roles that had another.
func (m *Manager) SetPasswords(ctx context.Context, logins ...Credentials) (changed []string, err error) {
	return m.create.SetPasswords(ctx, logins...)
}

// Seed fills an empty data directory from the remote, with the standby cluster's methods.
func (m *Manager) Seed(ctx context.Context, remote events.Upstream, cluster events.SystemID) error {
	return m.create.Seed(ctx, remote, cluster)
}

// CheckClone returns the error with which Clone would refuse once the server is down. It changes nothing.
func (m *Manager) CheckClone(ctx context.Context, upstream events.Upstream, o CloneOptions) error {
	return m.create.CheckClone(ctx, upstream, o)
}
