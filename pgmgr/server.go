package pgmgr

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/server"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/script"
)

// Rejection is a configured parameter that PostgreSQL does not accept.
type Rejection = conffile.Rejection

// WriteConfig updates the configuration files: - postgresql.conf, which is generated and includes the original as postgresql.base.conf; -
// pg_hba.conf and pg_ident.conf, if the configuration has lines for them; - the password file; - standby.signal, for a replica.
func (m *Manager) WriteConfig(ctx context.Context, role Role, upstream *events.Upstream) (changed bool, err error) {
	return m.conffile.WriteConfig(ctx, role, upstream)
}

// ControlSum returns a checksum of a data directory's control file, or "" if it cannot be read.
func ControlSum(dataDir string) string { return conffile.ControlSum(dataDir) }

// HoldsClients reports whether pg_hba.conf has the rules of a hold.
func (m *Manager) HoldsClients() bool { return m.conffile.HoldsClients() }

// CheckHold finds what would keep a hold from working on this member.
func (m *Manager) CheckHold(f *events.Findings) { m.conffile.CheckHold(f) }

// VerifyHold asks the running server whether it is held.
func (m *Manager) VerifyHold(ctx context.Context) error { return m.conffile.VerifyHold(ctx) }

// Rejections returns the parameters that PostgreSQL rejected when the configuration was last written.
func (m *Manager) Rejections() []Rejection { return m.conffile.Rejections() }

// ErrVetoed means that pre_promote failed or timed out.
var ErrVetoed = server.ErrVetoed

// StartOptions say what is to be started.
type StartOptions = server.StartOptions

// StopOptions say how to stop.
type StopOptions = server.StopOptions

// Checkpoint runs CHECKPOINT and returns when it is complete; on a standby it is a restartpoint.
func (m *Manager) Checkpoint(ctx context.Context) error { return m.server.Checkpoint(ctx) }

// PrepareStop writes out dirty buffers while the server still accepts clients.
func (m *Manager) PrepareStop(ctx context.Context, timeout time.Duration, advanced func()) error {
	return m.server.PrepareStop(ctx, timeout, advanced)
}

// Configure applies the current configuration to the running server.
func (m *Manager) Configure(ctx context.Context) (changed bool, err error) {
	return m.server.Configure(ctx)
}

// EndStream terminates the physical walsender under a member's name, if it has confirmed just that position.
func (m *Manager) EndStream(ctx context.Context, name events.NodeName, flushed events.LSN) error {
	return m.server.EndStream(ctx, name, flushed)
}

// UnblockReplay terminates the sessions on a standby that replay waits for at this moment, if there are any.
func (m *Manager) UnblockReplay(ctx context.Context) error { return m.server.UnblockReplay(ctx) }

// ErrNeedsRestart marks the refusal of a change of the upstream that only RestartStandby can make.
var ErrNeedsRestart = server.ErrNeedsRestart

// Repoint makes a standby stream from upstream by a reload, or stop streaming if upstream is nil. certain is for nil, and also
// ensures that no walreceiver can start later (S31). Repoint never restarts the server.
func (m *Manager) Repoint(ctx context.Context, upstream *events.Upstream, certain bool) error {
	return m.server.Follow(ctx, upstream, certain)
}

// RestartStandby stops a standby, and starts it with that upstream, or with none. If a pending parameter change prevents the
// start, the server gets the values that it ran with.
func (m *Manager) RestartStandby(ctx context.Context, upstream *events.Upstream) error {
	return m.server.RestartStandby(ctx, upstream)
}

// TimelineHistory reads the history of a timeline from this host's pg_wal, for the history key in the DCS. It returns one line per switch,
// and the last line has the file's modification time.
func (m *Manager) TimelineHistory(tl events.Timeline) ([]events.HistoryLine, error) {
	return m.server.TimelineHistory(tl)
}

// VerifyNames returns nil if even the first commit after a promotion will wait as HoldBefore has asked, and ErrRefused otherwise.
func (m *Manager) VerifyNames(ctx context.Context) error { return m.server.VerifyNames(ctx) }

// HoldBefore is the part of Promote that applies the names. It needs no grant, which could expire meanwhile on a slow host.
func (m *Manager) HoldBefore(ctx context.Context, names events.SyncNames) error {
	return m.server.HoldBefore(ctx, names)
}

// Promote makes a standby the primary, and returns its new timeline once it accepts writes.
func (m *Manager) Promote(ctx context.Context, grant keeper.Grant, names *events.SyncNames) (events.Timeline, error) {
	return m.server.Promote(ctx, grant, names)
}

// CatchUp waits until the standby has replayed all WAL that it has received, stops advancing, or does not answer.
func (m *Manager) CatchUp(ctx context.Context) { m.server.CatchUp(ctx) }

// PollsSlowly reports whether a standby waits PostgreSQL's default wal_retrieve_retry_interval before it retries its upstream.
func (m *Manager) PollsSlowly() bool { return m.server.PollsSlowly() }

// SlowRetries suspends the agent's short wal_retrieve_retry_interval on a running standby, or resumes it.
func (m *Manager) SlowRetries(slow bool) error { return m.conffile.SlowRetries(slow) }

// RetryUpstream has a standby that waits for wal_retrieve_retry_interval try its archive and its upstream now.
func (m *Manager) RetryUpstream() { m.server.RetryUpstream() }

// ReserveTimelines keeps the next promotion from reusing the number of a timeline that was begun elsewhere. lines is the cluster's history,
// starting with the server's own timeline.
func (m *Manager) ReserveTimelines(lines []events.HistoryLine) error {
	return m.server.ReserveTimelines(lines)
}

// Callback returns the command line for an event (on_start, …), or "" if there is none.
func (m *Manager) Callback(on string) string { return m.server.Callback(on) }

// MayPromote runs pre_promote, if there is one.
func (m *Manager) MayPromote(ctx context.Context, within time.Duration) error {
	return m.server.MayPromote(ctx, within)
}

// BeforeStop runs before_stop, if there is one.
func (m *Manager) BeforeStop(ctx context.Context, within time.Duration) {
	m.server.BeforeStop(ctx, within)
}

// KeepLogShort rotates the server's output until ctx ends, so that it cannot fill the disk.
func (m *Manager) KeepLogShort(ctx context.Context) { m.server.KeepLogShort(ctx) }

// Start writes the configuration, starts the server through the keeper, and returns nil once it accepts connections.
// If a standby already runs, and only a restart can change its upstream, the error is ErrNeedsRestart.
func (m *Manager) Start(ctx context.Context, o StartOptions) error {
	return m.server.Start(ctx, o)
}

// Stop stops the server, and returns nil only when no process of the data directory is left (S1).
func (m *Manager) Stop(ctx context.Context, o StopOptions) error { return m.server.Stop(ctx, o) }

// SetSyncNames applies synchronous_standby_names to the running primary.
func (m *Manager) SetSyncNames(ctx context.Context, want events.SyncNames) (events.LSN, error) {
	return m.server.SetSyncNames(ctx, want)
}

// WatchSilentClients keeps clients that never log in from holding up the recovery from a backend's crash, or a shutdown that Stop has not
// begun. It returns when that postmaster has exited or ctx ends.
func (m *Manager) WatchSilentClients(ctx context.Context, postmaster int) {
	m.server.WatchSilentClients(ctx, postmaster)
}

// CallbackLane returns the lane in which the callback for an event runs. Only on_reload has one of its own.
func (m *Manager) CallbackLane(on string) *script.Lane {
	if on == "on_reload" {
		return m.instance.Scripts.OnReload
	}
	return m.instance.Scripts.Callback
}
