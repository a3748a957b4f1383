package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// CloneOptions say what Clone may do.
type CloneOptions struct {
	// Replace allows wiping a cluster in the data directory. Without it Clone fills only an empty directory, or one left
	// by an interrupted operation.
	Replace bool
	// Primary is the server that the old data is compared with before it is wiped, so that diverged WAL can be saved. If
	// it is nil, the upstream is used.
	Primary *events.Upstream
}

// Clone fills the data directory with a base backup of upstream, or by the configured replica methods. Nothing is wiped
// before upstream has answered and has proven to belong to the same cluster. The new directory must be started as a
// standby.
//
// If the call fails or is interrupted, nothing startable is left, and the next call starts over. It returns ErrRefused
// if a server runs, or if there is a cluster and Replace is not set. It returns ErrBroken if the local data belongs to
// another cluster than upstream. An operator must then remove the directory.
func (m *Manager) Clone(ctx context.Context, upstream events.Upstream, o CloneOptions) error {
	const op = "clone"
	defer m.pauseArchiving()()
	cfg := m.config()
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	empty, err := m.IsDataDirEmpty()
	if err != nil {
		return err
	}
	k, marked := m.marked()
	if !empty && !o.Replace && !(marked && k.disposable()) {
		return asRefused(op, fmt.Errorf("%s isn't empty", cfg.DataDir))
	}
	id, err := m.identifyUpstream(ctx, cfg, upstream)
	if err != nil {
		return asUnavailable(op, err)
	}
	if !empty && (!marked || k.foreign) {
		if c, err := m.Control(ctx); err == nil && c.SystemID != id.systemID {
			return asBroken(op, fmt.Errorf("system identifier is %s here and %s at %s", c.SystemID, id.systemID, upstream.Name))
		}
	}
	tablespaces, err := m.roomForTablespaces(ctx, cfg, upstream)
	if err != nil {
		return orUnavailable(op, err)
	}
	wal, err := m.walOutside(empty)
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	if err := m.saveBacklog(ctx, cmp.Or(o.Primary, &upstream)); err != nil {
		return err
	}
	if !empty && (!marked || k.foreign || k.Verb == verbRecover) {
		m.keepBeforeClone(ctx, cmp.Or(o.Primary, &upstream))
	}
	keep := ^events.LSN(0)
	if c, err := m.Control(ctx); err == nil {
		keep = c.RedoLSN // the data must be able to start until it is marked
	}
	if err := m.moveQueueOut(ctx, keep); err != nil {
		return err
	}
	return m.fill(ctx, cfg, copying{upstream: upstream, systemID: id.systemID, tablespaces: tablespaces, wal: wal, replace: o.Replace})
}

// Restore is Clone for when there is no member to copy from. A replica method creates the replica from a backup, which
// must be of this cluster. Only an empty data directory is filled, or one left by an interrupted operation.
func (m *Manager) Restore(ctx context.Context, cluster events.SystemID) error {
	const op = "restore"
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	empty, err := m.IsDataDirEmpty()
	if err != nil {
		return err
	}
	if k, marked := m.marked(); !empty && !(marked && k.disposable()) {
		return asRefused(op, fmt.Errorf("%s isn't empty", m.config().DataDir))
	}
	wal, err := m.walOutside(empty)
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return m.fill(ctx, m.config(), copying{systemID: cluster, wal: wal})
}

// fill copies the data, and then removes the notes that were kept in case of an interruption.
func (m *Manager) fill(ctx context.Context, cfg Config, c copying) error {
	if err := m.copyByAnyMethod(ctx, cfg, c); err != nil {
		return err
	}
	if err := os.Remove(cfg.walLinkPath()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return asUnavailable("clone", err)
	}
	return m.unmark()
}

// keepBeforeClone saves this directory's diverged WAL. If the comparison with the primary is inconclusive, nothing is
// saved.
func (m *Manager) keepBeforeClone(ctx context.Context, primary *events.Upstream) {
	d, _, _, err := m.compare(ctx, *primary)
	if err == nil && d.Verdict != "" {
		err = errors.New(d.Why)
	}
	switch {
	case err != nil:
		m.log.Warn("cannot tell whether reinitializing discards WAL that only this member has", "err", err)
	case d.Why != "":
		m.keepDiverged(ctx, d)
	}
}

// basebackup runs pg_basebackup. The checkpoint is fast unless an option says
// otherwise: a spread one makes a new member wait for minutes, on an idle cluster
// too.
func (m *Manager) basebackup(ctx context.Context, cfg Config, up events.Upstream, wal string) error {
	login, err := m.toolLogin(ctx, verbClone, up, cfg.Replication)
	if err != nil {
		return err
	}
	defer login.forget()
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	args := []string{"--pgdata=" + cfg.DataDir, "-X", "stream", "--no-password", "--dbname=" + login.conninfo}
	if !slices.ContainsFunc(cfg.Basebackup, func(o Option) bool { return o.Name == "checkpoint" }) {
		args = append(args, "--checkpoint=fast")
	}
	k, _ := m.marked()
	label := k.label()
	for _, o := range cfg.Basebackup {
		if o.Name == "waldir" {
			continue
		}
		if o.Name == "compress" && (version < 150000 || !strings.HasPrefix(o.Value, "server")) {
			m.log.Warn("ignoring an option of pg_basebackup: only server-side compression can be used for a data directory, "+
				"and it needs PostgreSQL 15",
				"option", o.arg())
			continue
		}
		if o.Name == "label" {
			label = o.Value + ", " + label // the end of the label identifies the copy
			continue
		}
		args = append(args, o.arg())
	}
	if wal != "" {
		args = append(args, "--waldir="+wal)
	}
	args = append(args, "--label="+label)
	if !slices.Contains(args, "--no-estimate-size") {
		args = append(args, "--progress")
	}
	_, err = m.runCopy(ctx, tool{name: "pg_basebackup", args: args, env: login.env, writes: true, reports: "clone"}, up)
	return err
}

// identifyUpstream runs IDENTIFY_SYSTEM on the upstream.
func (m *Manager) identifyUpstream(ctx context.Context, cfg Config, up events.Upstream) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.stallTimeout())
	defer cancel()
	conn, err := cfg.upstreamSession(up, cfg.Replication, true).connect(ctx)
	if err != nil {
		return identity{}, fmt.Errorf("connect to %s for replication: %w", up.Name, err)
	}
	defer hangUp(conn)
	return identifySystem(ctx, conn)
}

// upstreamSession is a session on another member.
func (c Config) upstreamSession(up events.Upstream, who Credentials, replication bool) session {
	return session{
		host: up.Host, port: up.Port, database: c.database(), app: appVerb, as: who, replication: replication,
		version: c.dataVersion(), superuser: !replication && who.Username == c.Superuser.Username,
	}
}
