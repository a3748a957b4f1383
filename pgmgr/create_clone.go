package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// CloneOptions say what Clone may do.
type CloneOptions struct {
	// Replace allows wiping a cluster in the data directory. Without it Clone fills only an empty directory, or one left
	// by an interrupted operation.
	Replace bool
	// Cause is why. If it is a finding about the data, the data is wiped only if a new check confirms it.
	Cause events.ReplaceCause
	// Primary is the server that the old data is compared with before it is wiped, so that diverged WAL can be saved. If
	// it is nil, the upstream is used.
	Primary *events.Upstream
	// Direct copies upstream with pg_basebackup, whatever replica methods are configured.
	Direct bool
}

// Clone fills the data directory with a base backup of upstream, or by the configured replica methods. Nothing is wiped
// before upstream has answered and has proven to belong to the same cluster. The new directory must be started as a
// standby.
//
// If the call fails or is interrupted, nothing startable is left, and the next call starts over. It returns ErrRefused
// if a server runs, or if there is a cluster and Replace is not set. It returns ErrBroken if the local data belongs to
// another cluster than upstream, unless that is the Cause.
func (m *Manager) Clone(ctx context.Context, upstream events.Upstream, o CloneOptions) error {
	const op = "clone"
	defer m.pauseArchiving()()
	warrant := m.warrant(upstream, o)
	empty, err := m.mustBeFillable(ctx, op, warrant)
	if err != nil {
		return err
	}
	cfg, c, err := m.planClone(ctx, upstream, o)
	if err != nil {
		return err
	}
	upstream, c.warrant = c.Upstream, warrant
	k, marked := m.Marked()
	primary := cmp.Or(o.Primary, &upstream)
	if err := m.SaveBacklogFor(ctx, primary); err != nil {
		return err
	}
	if !empty && (!marked || k.Foreign || k.Verb == VerbRecover) {
		m.KeepBeforeClone(ctx, *primary)
	}
	keep := ^events.LSN(0)
	if c, err := m.Control(ctx); err == nil {
		keep = c.RedoLSN // the data must be able to start until it is marked
	}
	if err := m.moveQueueOut(ctx, keep); err != nil {
		return err
	}
	return m.Fill(ctx, cfg, c)
}

// Restore is Clone for when there is no member to copy from. A replica method creates the replica from a backup, which
// must be of this cluster. Only an empty data directory is filled, or one left by an interrupted operation.
func (m *Manager) Restore(ctx context.Context, cluster events.SystemID) error {
	const op = "restore"
	empty, err := m.mustBeFillable(ctx, op, Warrant{})
	if err != nil {
		return err
	}
	c := Copying{systemID: cluster}
	c.wal, c.noBasebackup = m.walOutside(empty)
	return m.Fill(ctx, m.Config(), c)
}

// Fill copies the data, and then removes the notes that were kept in case of an interruption.
func (m *Manager) Fill(ctx context.Context, cfg Config, c Copying) error {
	m.noteWALLink(c.wal)
	if LooksLikeCluster(cfg.DataDir) {
		if err := m.saveOwnFiles(false); err != nil {
			m.Log.Warn("cannot keep all of this member's certificates and keys", "err", err)
		}
	}
	err := m.copyByAnyMethod(ctx, cfg, c)
	if _, marked := m.Marked(); err == nil || !marked && LooksLikeCluster(cfg.DataDir) {
		m.restoreOwnFiles()
	}
	if err != nil {
		return err
	}
	if err := dropIdentity(cfg); err != nil { // a method may restore a snapshot of this member's stopped data
		return Unavailable("clone", err)
	}
	if note := WALLinkPath(cfg); disk.Exists(note) {
		if err := os.Remove(note); err != nil {
			m.Log.Warn("cannot remove the note of where pg_wal pointed", "err", err)
		}
	}
	return m.Unmark()
}

// basebackup runs pg_basebackup. The checkpoint is fast unless an option says otherwise: a spread one makes a new member
// wait for minutes, on an idle cluster too.
func (m *Manager) basebackup(ctx context.Context, cfg Config, up events.Upstream, wal string) error {
	login, err := m.ToolLogin(ctx, VerbClone, up, cfg.Replication)
	if err != nil {
		return err
	}
	defer login.Forget()
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	args := []string{"-X", "stream", "--no-password", "--dbname=" + login.Conninfo}
	if !slices.ContainsFunc(cfg.Basebackup, func(o Option) bool { return o.Name == "checkpoint" }) {
		args = append(args, "--checkpoint=fast")
	}
	k, _ := m.Marked()
	label := k.Label()
	for _, o := range cfg.Basebackup {
		if o.Name == "waldir" {
			continue
		}
		if o.Name == "compress" && (version < 150000 || !strings.HasPrefix(o.Value, "server")) {
			m.Log.Warn("ignoring an option of pg_basebackup: only server-side compression can be used for a data directory, "+
				"and it needs PostgreSQL 15", "option", o.arg())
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
	return m.copyInPlace(ctx, Tool{Name: "pg_basebackup", Args: args, Env: login.Env, Writes: true, Reports: "clone"}, up)
}

// copyInPlace runs pg_basebackup in the data directory, and gives it no path to it. It would otherwise overwrite a volume
// that is mounted there during the copy, and empty it after a failure.
func (m *Manager) copyInPlace(ctx context.Context, t Tool, up events.Upstream) error {
	t.Dir, t.Args = m.Config().DataDir, append(t.Args, "--pgdata=.")
	existed := disk.Exists(t.Dir)
	if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Clean(t.Dir)), 0o750), os.MkdirAll(t.Dir, 0o700)); err != nil {
		return err
	}
	before, err := os.Stat(t.Dir)
	if err != nil {
		return err
	}
	if _, err := m.runCopy(ctx, t, up); err != nil {
		return err
	}
	if after, err := os.Stat(t.Dir); err != nil || !os.SameFile(before, after) {
		return fmt.Errorf("%s was mounted over or replaced during the copy", t.Dir)
	}
	if base, err := os.Stat(filepath.Join(t.Dir, "base")); err == nil && !existed {
		return os.Chmod(t.Dir, base.Mode().Perm()&0o750) // the source may allow group access
	}
	return nil
}

// Seed fills an empty data directory from the remote, with the standby cluster's methods. Custom methods are tried even if the
// remote does not answer, because they may restore a backup. If it has no address, only those with no_leader are. The data must
// have the system identifier cluster, unless that is empty.
func (m *Manager) Seed(ctx context.Context, remote events.Upstream, cluster events.SystemID) error {
	const op = "copy the remote"
	cfg := m.Config()
	if cfg.Standby == nil {
		return Refused(op, errors.New("this is not a standby cluster"))
	}
	empty, err := m.mustBeFillable(ctx, op, Warrant{})
	if err != nil {
		return err
	}
	cfg.Copies = cfg.Standby.Copies
	c, err := Copying{}, errors.New("standby_cluster names no host, so the copy needs a method with no_leader")
	if remote.Host != "" {
		c, err = m.askCopySource(ctx, cfg, remote)
	}
	if cluster != "" && c.systemID != "" && c.systemID != cluster {
		return Broken(op, fmt.Errorf("its system identifier is %s, and this cluster's is %s", c.systemID, cluster))
	}
	c.systemID = cmp.Or(c.systemID, cluster)
	err = cmp.Or(err, c.noBasebackup)
	c.wal, c.noBasebackup = m.walOutside(empty)
	if err != nil {
		c.noBasebackup = OrUnavailable(op, err)
		mayWork := func(way Method) bool { return way.Command != "" && (way.NoLeader || remote.Host != "") }
		if !slices.ContainsFunc(cfg.Copies, mayWork) {
			return c.noBasebackup
		}
		m.Log.Info("pg_basebackup can't copy the remote, so only the custom methods are tried", "reason", err)
	}
	return m.Fill(ctx, cfg, c)
}
