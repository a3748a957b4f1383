package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/rejoin"
)

// StartFollowing returns these errors if the upstream answers.
var (
	ErrNoWAL   = rejoin.ErrNoWAL
	ErrWALGone = rejoin.ErrWALGone
)

// ErrUnusable marks a failure of Rewind or StartFollowing whose cause is known to be in the data.
var ErrUnusable = rejoin.ErrUnusable

// AcknowledgeGivenUp stops the reporting of the last discarded WAL, also for later agents.
func (m *Manager) AcknowledgeGivenUp() error { return m.rejoin.AcknowledgeGivenUp() }

// Judge checks whether this host has diverged from the upstream.
func (m *Manager) Judge(ctx context.Context, upstream events.Upstream) (events.Divergence, error) {
	return m.rejoin.Judge(ctx, upstream)
}

// AskPrimary asks another member's server directly, not through its agent, whether it is a primary of this cluster, and how far its WAL
// goes.
func (m *Manager) AskPrimary(ctx context.Context, of events.Upstream) (events.LSN, events.Timeline, error) {
	return m.rejoin.AskPrimary(ctx, of)
}

// OtherClusterName returns a server's cluster_name in quotes if that is known to differ from this member's scope, and otherwise "".
func (m *Manager) OtherClusterName(ctx context.Context, of events.Upstream) string {
	return m.instance.OtherClusterName(ctx, of)
}

// Rewind runs pg_rewind on a diverged data directory, so that it can follow upstream.
func (m *Manager) Rewind(ctx context.Context, upstream events.Upstream) error {
	return m.rejoin.Rewind(ctx, upstream, false)
}

// RewindAcknowledged is Rewind for diverged WAL that may have acknowledged commits. It saves their rows in synchronous mode too.
func (m *Manager) RewindAcknowledged(ctx context.Context, upstream events.Upstream) error {
	return m.rejoin.Rewind(ctx, upstream, true)
}

// RecoverAlone runs crash recovery in single-user mode, without network and archiving, and leaves the directory cleanly shut down on its
// newest timeline.
func (m *Manager) RecoverAlone(ctx context.Context) error { return m.rejoin.RecoverAlone(ctx) }

// StartFollowing is Start as a standby, without a limit on the recovery time.
func (m *Manager) StartFollowing(ctx context.Context, o StartOptions) error {
	return m.rejoin.StartFollowing(ctx, o)
}

// Namesake checks for a timeline collision: two different timelines with the same number.
func (m *Manager) Namesake(ctx context.Context, tl events.Timeline, upstream events.Upstream) (string, error) {
	return m.rejoin.Namesake(ctx, tl, upstream)
}

// ExamineRemote is AskRemote with all facts that bear on a promotion of this standby cluster (S58).
func (m *Manager) ExamineRemote(ctx context.Context, remote events.Upstream) ([]events.RemoteServer, error) {
	return m.rejoin.ExamineRemote(ctx, remote)
}

// ErrOrderlyStop, as the cause of a cancellation, ends Rewind only if pg_rewind has not begun to change the data.
var ErrOrderlyStop = rejoin.ErrOrderlyStop

// ReviewInterrupted finds out whether an earlier agent's interrupted operation has left usable data. No operation may be running.
func (m *Manager) ReviewInterrupted(ctx context.Context) error {
	return m.rejoin.ReviewInterrupted(ctx)
}
