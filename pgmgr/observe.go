package pgmgr

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/observe"
	"github.com/pgregent/regent/pgmgr/internal/readiness"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// Admission is the result of an attempt to open a new session.
type Admission = observe.Admission

// Standstill describes a postmaster that is blocked.
type Standstill = observe.Standstill

// Serves reports whether the server shows a sign of work that doesn't depend on the agent's database.
func (m *Manager) Serves(ctx context.Context) bool { return m.observe.Serves(ctx) }

// TryLogin logs in as an operation would. It returns why the login is wrong, or "" if it is not known to be.
func (m *Manager) TryLogin(ctx context.Context) string { return m.observe.TryLogin(ctx) }

// Observe checks the data directory and the keeper.
func (m *Manager) Observe(ctx context.Context) (events.PostgresState, error) {
	st, err := m.observe.Observe(ctx)
	if st.Ready {
		m.server.KeepSession(ctx)
	}
	return st, err
}

// ProbeSession opens a new session.
func (m *Manager) ProbeSession(ctx context.Context) Admission { return m.observe.ProbeSession(ctx) }

// Progress returns the progress of the running operation, or nil if no long operation is running.
func (m *Manager) Progress() *Progress { return m.observe.Progress() }

// StandstillOf asks the kernel whether a postmaster is blocked.
func StandstillOf(pid int) Standstill { return observe.StandstillOf(pid) }

// Standstill is StandstillOf, together with how long that standstill is known to have lasted.
func (m *Manager) Standstill(pid int) (Standstill, time.Duration) { return m.observe.Standstill(pid) }

// Writes measures the write outage on a server that has just become a primary. last is the time of the last commit that it replayed. first
// is when its own first write completed, including the wait for synchronous standbys, to within 10 ms or 2%. Writes waits for that until
// ctx ends, but only if last is after since.
func (m *Manager) Writes(ctx context.Context, since time.Time) (last, first time.Time, err error) {
	return m.observe.Writes(ctx, since)
}

// AgesSQL returns events.Ages as JSON. It needs pg_catalog as its search_path.
const AgesSQL = readiness.AgesSQL

// FlawKind is a kind of problem that would cause a failure during or after a failover.
type FlawKind = readiness.FlawKind

// The kinds of flaws.
const (
	FlawUnchecked  = readiness.FlawUnchecked
	FlawLogin      = readiness.FlawLogin
	FlawStart      = readiness.FlawStart
	FlawLibrary    = readiness.FlawLibrary
	FlawScript     = readiness.FlawScript
	FlawPrePromote = readiness.FlawPrePromote
	FlawArchive    = readiness.FlawArchive
	FlawOverride   = readiness.FlawOverride
	FlawReadOnly   = readiness.FlawReadOnly
)

// Flaw is one result of CheckReady.
type Flaw = readiness.Flaw

// Peer is another running member that this one may have to follow.
type Peer = readiness.Peer

// Inspect returns the first value of a query, for a tool that runs beside the agent.
func Inspect(ctx context.Context, cfg Config, at *events.Upstream, query string) (string, error) {
	return readiness.Inspect(ctx, spec.Config(cfg), at, query)
}

// CheckLogins tries the configured logins on the running server, and changes nothing.
func CheckLogins(ctx context.Context, cfg Config, self events.Upstream, reads bool) (wrong, doubts []error) {
	return readiness.CheckLogins(ctx, spec.Config(cfg), self, reads)
}

// CheckReady finds what would keep this member from leading, or from following one of the peers.
func (m *Manager) CheckReady(ctx context.Context, peers []Peer) []Flaw {
	return m.readiness.CheckReady(ctx, peers)
}

// Ages asks the running server how far it is from wraparound, and what holds vacuum back.
func (m *Manager) Ages(ctx context.Context) (events.Ages, error) { return m.readiness.Ages(ctx) }

// ServedTLS is the TLS of the running server.
type ServedTLS = readiness.ServedTLS

// ServedTLS asks the running server for the certificates that it shows to clients.
func (m *Manager) ServedTLS(ctx context.Context) (ServedTLS, error) {
	return m.readiness.ServedTLS(ctx)
}

// FilesStamp changes when one of the main configuration files does, by ALTER SYSTEM for example.
func (m *Manager) FilesStamp() string { return m.readiness.FilesStamp() }

// Passwords returns the passwords of the configured roles, for a caller that must redact them.
func (m *Manager) Passwords() (all []string) { return m.readiness.Passwords() }

// AlterSystemWins is false for the parameters that the agent gives on the command line or removes from postgresql.auto.conf.
func AlterSystemWins(name string) bool { return readiness.AlterSystemWins(name) }

// AlteredValue is the value that ALTER SYSTEM has given a parameter in a data directory.
func AlteredValue(dataDir, name string) (value string, set bool, err error) {
	return readiness.AlteredValue(dataDir, name)
}
