package pgmgr

import (
	"context"
	"errors"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// ControlData is what pg_controldata says about a data directory.
//
// Deprecated: Use [pgdata.Control].
type ControlData = pgdata.Control

// Findings are the result of the check before an upgrade or a restore.
//
// Deprecated: Use [events.Findings].
type Findings = events.Findings

// RestoreOptions describe the restore of a whole cluster.
//
// Deprecated: Use [events.RestoreOptions].
type RestoreOptions = events.RestoreOptions

// UpgradeOptions describe a major upgrade.
//
// Deprecated: Use [events.UpgradeOptions].
type UpgradeOptions = events.UpgradeOptions

// The form of a time in RestoreOptions, and the transfer modes of pg_upgrade.
//
// Deprecated: Use the constants with the same names in package events.
const (
	TargetTimeLayout = events.TargetTimeLayout
	TransferClone    = events.TransferClone
	TransferCopy     = events.TransferCopy
	TransferLink     = events.TransferLink
)

// BadParameter says why a line of postgresql.conf can't set the parameter to the value, or "" if it can.
//
// Deprecated: Use [pgconf.BadParameter].
func BadParameter(name, value string) string { return pgconf.BadParameter(name, value) }

// CommandLineGUCs names the parameters that only the dynamic configuration may set.
//
// Deprecated: Use [pgconf.CommandLineNames].
func CommandLineGUCs() []string { return pgconf.CommandLineNames() }

// SlotName returns the name of a member's replication slot.
//
// Deprecated: Use [events.SlotName].
func SlotName(member events.NodeName) string { return events.SlotName(member) }

// Reapply applies the current configuration to the running server.
//
// Deprecated: Use [Manager.Configure].
func (m *Manager) Reapply(ctx context.Context) (changed bool, err error) {
	return m.server.Configure(ctx)
}

// Follow makes a standby stream from upstream, or stop streaming if upstream is nil.
//
// Deprecated: It may restart the server. Use [Manager.Repoint], and [Manager.RestartStandby] after [ErrNeedsRestart].
func (m *Manager) Follow(ctx context.Context, upstream *events.Upstream) error {
	return m.restartIfNeeded(ctx, StartOptions{Upstream: upstream}, m.Repoint(ctx, upstream, false))
}

// Detach stops a standby from streaming, with a stronger guarantee than Follow(nil) (S31).
//
// Deprecated: It may restart the server. Use [Manager.Repoint], and [Manager.RestartStandby] after [ErrNeedsRestart].
func (m *Manager) Detach(ctx context.Context) error {
	return m.restartIfNeeded(ctx, StartOptions{}, m.Repoint(ctx, nil, true))
}

// restartIfNeeded is for callers that have no state machine to order the restart.
func (m *Manager) restartIfNeeded(ctx context.Context, o StartOptions, err error) error {
	if errors.Is(err, ErrNeedsRestart) && !o.NoRestart {
		return m.RestartStandby(ctx, o.Upstream)
	}
	return err
}

// WriteDurably replaces a private file in one step.
//
// Deprecated: It is not about PostgreSQL, and Regent doesn't use it.
func WriteDurably(path string, content []byte) error {
	return disk.WritePrivate(path, content)
}

// ServerPort returns the port in a data directory's pid file, or 0 if there is none.
//
// Deprecated: Regent doesn't use it.
func ServerPort(dir string) int { return spec.ListensAt(dir).Port }

// MayHaveSubscriptions is false if the file of pg_subscription is known to be empty.
//
// Deprecated: Regent keeps subscriptions from running whether there are any or not.
func MayHaveSubscriptions(dataDir string) bool {
	return instance.MayHaveSubscriptions(spec.Config{DataDir: dataDir})
}
