package agent

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// watchStore turns the store's views into events. It restarts a watch that ends.
func (a *Agent) watchStore(ctx context.Context) {
	pause := 20 * time.Millisecond
	for ctx.Err() == nil {
		views, err := a.opt.Store.Watch(ctx)
		if err != nil {
			a.health.note(err)
			routines.Pause(ctx, pause)
			pause = min(2*pause, time.Second)
			continue
		}
		for v := range views {
			pause = 20 * time.Millisecond
			if kv, ok := v.Get(dcs.KeyStatus); ok {
				a.config.keepStatus(kv.Value)
			}
			if a.opt.Passes(v) {
				a.mail.put(events.ClusterObserved{View: a.decode(v)})
			}
		}
		routines.Pause(ctx, pause)
	}
}

// decode prepares a view for the loop. It does the work that takes long for a large configuration, and the loop then
// finds that done.
func (a *Agent) decode(v dcs.View) events.ClusterView {
	view := dcs.Decode(v)
	a.opt.Secrets.Study(view.Config.Raw)
	a.opt.Preread.Read(view.Config.Raw)
	return view
}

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

	mu     sync.Mutex // guards status, the key's last value
	status []byte
}

func (c *configWatch) lastStatus() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

func (c *configWatch) keepStatus(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = b
}

// changed reports whether the view has a new configuration, or the first Patroni member has joined, or the last one has
// left. Patroni members restrict the timings (S7).
func (c *configWatch) changed(v events.ClusterView) bool {
	patroni := slices.ContainsFunc(v.Members, func(m events.Member) bool { return m.Regent == "" })
	changed := !c.known || c.version != v.Config.Stored() || c.patroni != patroni
	c.known, c.version, c.patroni = true, v.Config.Stored(), patroni
	return changed
}

// recallFor applies the remembered configuration if the store has lost it and the data is that cluster's. It comes
// before the state machine learns of the data, so that no decision is made under the wrong settings.
func (a *Agent) recallFor(ctx context.Context, data events.DataDir) {
	s := a.state
	s.Postgres.Known, s.Postgres.State.Data = true, data
	if s.Store.Known && s.Recall(s.Store.View) != nil {
		a.noticeConfig(ctx, &s, s.Store.View)
	}
}

// noticeConfig applies a changed dynamic configuration: that of the view, or the one that s remembers in its place. Only
// the loop may call it, so that an older one is never applied after a newer one.
func (a *Agent) noticeConfig(ctx context.Context, s *fsm.State, v events.ClusterView) {
	switch raw := s.Recall(v); {
	case raw == nil && v.Config.Stored() != 0 && a.config.changed(v):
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

// applyConfig passes a configuration to the state machine, or reports that it is unusable. Only the loop may call it.
func (a *Agent) applyConfig(ctx context.Context, v events.ClusterView) {
	shared := a.readable(v.Config)
	if a.config.recalled != nil {
		shared.Raw = a.config.recalled
	}
	a.opt.Secrets.Study(shared.Raw)
	set, pg, err := a.translate(shared, v.Sync)
	changed := events.ConfigChanged{Settings: set}
	if err != nil {
		a.log.Error("the dynamic configuration can't be applied; the last valid one stays, and this member is not promoted until `regent "+
			"edit-config` has repaired it",
			"err", err)
		changed.Unusable = err.Error()
		if !a.config.applied || a.state.Store.Read == 0 { // before the first linearizable read, it may have come from a stale copy
			if changed.Settings, pg, changed.Fallback = a.fallBack(shared.Raw, v.Sync); changed.Fallback {
				a.prepareConfig(pg) // for the next start; a running server is not reloaded
			}
		}
		if on, unread := pauses(shared.Raw); unread {
			changed.Unread = true
		} else {
			changed.Settings.Pause = on
		}
	} else {
		a.config.applied = shared.Raw != nil
		changed.Server = a.prepareConfig(pg)
	}
	changed.Settings.ConfigVersion = shared.Version
	if shared.Version == 0 && shared.Raw != nil {
		changed.Settings.BootstrapConfig = string(shared.Raw)
	}
	before := a.state.Settings.Pause
	a.step(ctx, changed)
	if now := a.state.Settings.Pause; before != now {
		a.step(ctx, events.PauseChanged{Paused: now, Revision: shared.Version})
	}
}

var errNoMapping = errors.New("the config key in the store is not a JSON mapping: replace it with `regent edit-config --replace FILE`")

// readable returns the config key's previous value if the new one is not a JSON mapping. It does so only if this run
// has seen the previous value.
func (a *Agent) readable(shared events.DynamicConfig) events.DynamicConfig {
	if shared.Broken == 0 || a.config.last.Version == 0 || a.state.Store.Read == 0 {
		a.config.last = shared
		return shared
	}
	a.log.Error("the dynamic configuration can't be applied; the former one stays, and a member that is restarted is not promoted", "err",
		errNoMapping)
	return a.config.last
}

// translate returns the settings for a config key. An unreadable key is an error. It must not be treated like a missing
// one, for which bootstrap.dcs is used.
func (a *Agent) translate(shared events.DynamicConfig, key events.Sync) (events.Settings, pgmgr.Config, error) {
	if shared.Broken != 0 && shared.Raw == nil {
		return events.Settings{}, pgmgr.Config{}, errNoMapping
	}
	raw, kept := a.opt.Preread.KeepFormerValues(shared.Raw, func() json.RawMessage {
		if a.config.used != nil {
			return a.config.used
		}
		return config.Running(a.config.conf, a.config.confDir, key)
	})
	set, pg, err := a.opt.Settings(raw, a.config.patroni)
	if err == nil && raw != nil {
		a.config.used = raw
	}
	if err == nil && len(kept) > 0 {
		a.log.Warn("the dynamic configuration has malformed values; their former values stay until `regent edit-config` has repaired them",
			"settings", strings.Join(kept[:min(len(kept), 20)], ", "))
	}
	return set, pg, err
}

// fallBack finds settings for an agent that starts under an invalid dynamic configuration. It uses the last valid one
// that this member remembers, or else what PostgreSQL runs with and the valid parts of the stored one. A remembered one
// without synchronous mode is outdated if the sync key exists: it would make a leader turn that mode off.
func (a *Agent) fallBack(stored json.RawMessage, key events.Sync) (events.Settings, pgmgr.Config, bool) {
	if stored == nil {
		stored = json.RawMessage(a.state.Settings.BootstrapConfig)
	}
	m := a.state.Memory
	salvaged := config.Salvage(stored, config.Running(a.config.conf, a.config.confDir, key))
	for _, raw := range []json.RawMessage{m.Config, m.Usable, m.Cache.Config, salvaged} {
		if raw == nil {
			continue
		}
		a.opt.Secrets.Study(raw)
		set, pg, err := a.translate(events.DynamicConfig{Raw: raw}, key)
		if err == nil && (set.Sync || key.Leader == "" || set.Standby != nil) {
			return set, pg, true
		}
	}
	return events.Settings{}, pgmgr.Config{}, false
}

// pauses reports whether a configuration turns maintenance mode on. An operator can request that even if the rest of
// the configuration is invalid.
func pauses(shared json.RawMessage) (on, unread bool) {
	var mapping map[string]json.RawMessage
	if json.Unmarshal(shared, &mapping) != nil {
		return false, true
	}
	d, _ := config.ParseDynamic(shared) // its problems have already been logged
	return d.Pause, false
}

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
	if changed {
		a.log.Info("Reloading PostgreSQL configuration.")
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) { // being cancelled for another operation is normal
		a.log.Warn("PostgreSQL's configuration could not be reloaded; trying again", "err", err)
	}
	a.finished(o, pgmgr.ClassOf(err), err, events.Result{Reloaded: changed})
}
