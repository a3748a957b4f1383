package agent

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// configWatch remembers which configuration was last acted on.
type configWatch struct {
	// Owned by the loop.
	version events.Revision
	patroni bool
	known   bool
	// recalled is the remembered configuration that is used while the store has lost it; otherwise nil.
	recalled json.RawMessage
	// applied is set once a dynamic configuration has replaced the file's bootstrap.dcs in this run.
	applied bool
	// last is the last readable value of the config key.
	last events.DynamicConfig
	// used is the last dynamic configuration from which settings were made in this run.
	used json.RawMessage
	// conf is PostgreSQL's main configuration file as this run found it, and confDir is its directory.
	conf, confDir string
	// prepared counts the configurations that pgmgr has accepted.
	prepared int
	// requested is 0 unless an operator has asked for a reload. Then it is the number of the configuration that completes
	// that reload. on_reload runs even if that configuration changes nothing, because the operator may have edited other files.
	requested atomic.Int64
}

// configChanged reports whether the view has a new configuration, or the first Patroni member has joined, or the last one has
// left. Patroni members restrict the timings (S7).
func (c *configWatch) configChanged(v events.ClusterView) bool {
	patroni := slices.ContainsFunc(v.Members, func(m events.Member) bool { return m.Regent == "" })
	changed := !c.known || c.version != v.Config.Stored() || c.patroni != patroni
	c.known, c.version, c.patroni = true, v.Config.Stored(), patroni
	return changed
}

// recallFor applies the remembered dynamic configuration if the store has lost it, and the data directory belongs to that
// cluster. It runs before the state machine learns of the data directory, so that no decision uses the wrong settings.
func (a *Agent) recallFor(ctx context.Context, data events.DataDir) {
	s := a.state
	s.Postgres.Known, s.Postgres.State.Data = true, data
	if s.Store.Known && s.Recall(s.Store.View) != nil {
		a.noticeConfig(ctx, &s, s.Store.View)
	}
}

// noticeConfig applies the view's dynamic configuration if it has changed. If the store has lost it, the one that s remembers
// is applied. Only the loop may call noticeConfig, so that an older configuration is never applied after a newer one.
func (a *Agent) noticeConfig(ctx context.Context, s *fsm.State, v events.ClusterView) {
	switch raw := s.Recall(v); {
	case raw == nil && v.Config.Stored() != 0 && a.config.configChanged(v):
		a.config.recalled = nil
		if err := config.KeptByAll(v.Config.Raw, v.Members, a.opt.Name); err != nil {
			a.log.Error("acknowledged writes may be lost in a failover", "err", err)
		}
		a.applyConfig(ctx, v)
	case raw != nil && a.config.recalled == nil: // if there is neither, the file's bootstrap.dcs is used
		switch {
		case s.Cached(v) != nil:
			a.log.Info("the dynamic configuration in patroni.dynamic.json is used until the store has one")
		case s.Store.Read != 0 || v.Initialize.Version == 0: // otherwise it may be this node's own copy, which is catching up
			a.log.Error("the store has forgotten this cluster: its last known configuration stays in effect, and the leader writes it back",
				"config", string(raw))
		}
		a.config.recalled, a.config.known = raw, false
		a.applyConfig(ctx, v)
	}
}

// Reload reapplies the local configuration together with the current dynamic one. It returns at once.
func (a *Agent) Reload() {
	a.reload.Store(true)
	routines.Notify(a.mail.wake)
}

// resolve decides which configuration counts, and returns PostgreSQL's part of it too.
func (a *Agent) resolve(v events.ClusterView) (r config.Resolution, pg pgmgr.Config) {
	c, m := &a.config, &a.state.Memory
	k := config.Known{
		Stored: v.Config, LastRead: c.last, Recalled: c.recalled, InUse: c.used, Starting: !c.applied,
		Journal: m.Config, LastValid: m.Usable, Cache: m.Cache.Config, Bootstrap: json.RawMessage(a.state.Settings.BootstrapConfig),
		Conf: c.conf, ConfDir: c.confDir, Sync: v.Sync,
	}
	if a.state.Store.Read == 0 { // before the first linearizable read, all that this run has seen may be from a stale copy
		k.LastRead, k.Starting = events.DynamicConfig{}, true
	}
	r = a.opt.Preread.Resolve(k, func(raw json.RawMessage) (set events.Settings, err error) {
		a.opt.Secrets.Study(raw)
		set, pg, err = a.opt.Settings(raw, c.patroni)
		return set, err
	})
	if r.Wanted.Version == v.Config.Version {
		c.last = v.Config
	}
	if r.Raw != nil {
		c.used = r.Raw
	}
	if r.Invalid == nil {
		c.applied = r.Wanted.Raw != nil
	}
	return r, pg
}

// applyConfig passes a configuration to the state machine, or reports that it is unusable. Only the loop may call it.
func (a *Agent) applyConfig(ctx context.Context, v events.ClusterView) {
	r, pg := a.resolve(v)
	changed := events.ConfigChanged{Settings: r.Settings, Kept: r.Kept[:min(len(r.Kept), mostKeptNamed)]}
	if r.Source != config.FromStore {
		changed.Source = string(r.Source)
	}
	if r.Wanted.Version != v.Config.Version {
		a.log.Error("the dynamic configuration can't be applied; the former one stays, and a member that is restarted is not promoted",
			"err", config.ErrNoMapping)
	}
	if len(r.Kept) > 0 {
		a.log.Warn("the dynamic configuration has malformed values; their former values stay until `regent edit-config` has repaired them",
			"settings", strings.Join(changed.Kept, ", "))
	}
	if r.Invalid == nil {
		changed.Server = a.prepareConfig(pg)
	} else {
		a.log.Error("the dynamic configuration can't be applied; the last valid one stays, and this member is not promoted until `regent "+
			"edit-config` has repaired it", "err", r.Invalid, "using", changed.Source)
		changed.Unusable, changed.Fallback = r.Invalid.Error(), r.Source != config.FromBefore
		if changed.Fallback {
			a.prepareConfig(pg) // for the next start; a running server is not reloaded
		}
		on, unread := r.Pauses()
		changed.Unread = unread
		if !unread {
			changed.Settings.Pause = on
		}
	}
	changed.Settings.ConfigVersion = r.Wanted.Version
	if r.Wanted.Version == 0 && r.Wanted.Raw != nil {
		changed.Settings.BootstrapConfig = string(r.Wanted.Raw)
	}
	before := a.state.Settings.Pause
	a.step(ctx, changed)
	if now := a.state.Settings.Pause; before != now {
		a.step(ctx, events.PauseChanged{Paused: now, Revision: r.Wanted.Version})
	}
}

// mostKeptNamed limits how many malformed values the log and the journal name.
const mostKeptNamed = 20

// prepareConfig sets PostgreSQL's configuration for the next operation. It returns the number by which the state
// machine orders a reload of the running server, or 0 if the configuration can't be applied.
func (a *Agent) prepareConfig(cfg pgmgr.Config) int {
	if err := a.opt.Postgres.Reconfigure(cfg); err != nil {
		a.log.Error("PostgreSQL's configuration can't be applied; the current one stays", "err", err)
		return 0
	}
	a.config.prepared++
	return a.config.prepared
}

// configureLimit limits how long a reload may delay other operations.
const configureLimit = 5 * time.Second

// configure applies the configuration to the running server, between operations.
func (a *Agent) configure(ctx context.Context, o fsm.Ordered) {
	ctx, cancel := a.configureTimeout.Begin(ctx, configureLimit)
	defer cancel()
	act, _ := o.Action.(fsm.Configure)
	a.opt.Postgres.SetStandbyLeader(act.StandbyLeader)
	changed, err := a.opt.Postgres.Configure(ctx)
	if n := a.config.requested.Load(); err == nil && n != 0 && n <= int64(act.Number) {
		a.config.requested.CompareAndSwap(n, 0)
		changed = true
	}
	if changed {
		a.log.Info("Reloading PostgreSQL configuration.")
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) { // being cancelled for another operation is normal
		a.log.Warn("PostgreSQL's configuration could not be reloaded; trying again", "err", err)
	}
	a.finished(o, pgmgr.ClassOf(err), err, events.Result{Reloaded: changed})
}
