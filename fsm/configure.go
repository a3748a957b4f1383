package fsm

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// Configure applies the agent's latest PostgreSQL configuration to the running server. It queues with the PostgreSQL
// operations, and any of them cancels it: they apply the configuration too, or don't need it.
type Configure struct {
	Number int `json:"number"`
	// StandbyLeader selects the configuration for that role from now on.
	StandbyLeader bool `json:"standby_leader,omitempty"`
}

func (Configure) Kind() string   { return "configure" }
func (Configure) traits() traits { return traits{laneFree, anyMember, noStore} }

// ConfigureWork tracks which configuration PostgreSQL has. The agent numbers the configurations of each run.
type ConfigureWork struct {
	Ready  int            `json:"ready,omitempty"` // the latest
	Sent   int            `json:"sent,omitempty"`  // with the last action
	Done   int            `json:"done,omitempty"`  // written and reloaded
	Again  events.Instant `json:"again,omitempty"` // not before this, after a failure
	Failed string         `json:"failed,omitempty"`
	// PID is the server that has the configuration for Role, or 0 if none is known to have it.
	PID  int    `json:"pid,omitempty"`
	Role string `json:"role,omitempty"`
	// StandbyLeader is the value that was sent with the last action.
	StandbyLeader bool `json:"standby_leader,omitempty"`
	// Unusable is why this member can't apply the dynamic configuration. It does not take over then.
	Unusable string `json:"unusable,omitempty"`
	// Willing is set if this member has the tag nofailover only because of Unusable, and not by its own file.
	Willing bool `json:"willing,omitempty"`
}

// absorbConfig puts new settings into effect. If this member can't apply them, it keeps its current settings, except for
// maintenance mode, and becomes ineligible to lead.
func (e *effects) absorbConfig(ev events.ConfigChanged) {
	set := ev.Settings
	w := &e.Configuration
	if ev.Unusable == "" {
		w.Willing = false
	} else {
		if !ev.Fallback {
			set = e.Settings
		}
		if ev.Fallback || w.Unusable == "" {
			w.Willing = !set.Tags.NoFailover
		}
		set.Tags, set.ConfigVersion = ineligibleTags(set.Tags), ev.Settings.ConfigVersion
		if !ev.Unread {
			set.Pause = ev.Settings.Pause
		}
		if ev.Settings.BootstrapConfig != "" { // it is written back for members that can apply it
			set.BootstrapConfig = ev.Settings.BootstrapConfig
		}
	}
	if set.ConfigVersion == 0 { // only the config key tells that maintenance mode is over
		set.Pause = set.Pause || e.Settings.Pause
	}
	w.Ready, w.Unusable = max(w.Ready, ev.Server), ev.Unusable
	e.applySettings(set)
}

// resumesUnderInvalidConfig reports whether this member may race although it can't apply the dynamic configuration. The
// last leader may: the cluster is then as it would be had that leader never stopped.
func (s *State) resumesUnderInvalidConfig() bool {
	v, k := s.view(), s.syncKey()
	// If another member has led since, this one may lack commits, and gets no exception.
	keyAgrees := k.Leader == "" || k.Leader == s.Self && s.Settings.Sync
	last := cmp.Or(s.Memory.Leader, k.Leader) == s.Self && keyAgrees
	latest := max(v.History.Timeline(), 1)
	for _, m := range v.Members { // they may not lead, so the race doesn't compare timelines with them
		latest = max(latest, m.Timeline)
	}
	noLaterLeader := last && s.pg().Timeline >= latest
	return s.Configuration.Willing && noLaterLeader && !s.clusterKindUnreadable(v.Config)
}

// ineligibleTags adds nofailover for a member that can't apply the dynamic configuration. Both Regent and Patroni obey
// the tag, and prefer other members as synchronous standbys. With nosync too, an invalid configuration would leave
// commits without any synchronous standby.
func ineligibleTags(tags events.Tags) events.Tags {
	tags.NoFailover = true
	return withTag(tags, "nofailover", true)
}

// roleChanged reports whether the server has changed its role, and still runs with the configuration for the old one.
func (w *ConfigureWork) roleChanged(p events.PostgresState) bool {
	if !p.Ready {
		return false
	}
	if w.PID != p.PID { // it was started with the right one
		w.PID, w.Role = p.PID, servedRole(p)
	}
	return w.Role != servedRole(p)
}

// keepConfigured has a changed configuration written and reloaded. A server that refuses the agent or doesn't answer
// gets it too, because the change may be the fix. A server that is down gets it at its next start.
func (e *effects) keepConfigured() {
	w := &e.Configuration
	otherRole := w.roleChanged(e.pg()) && e.Settings.ByRole || w.StandbyLeader != e.isStandbyLeader()
	outdated := w.Ready != w.Done || otherRole || w.Failed != ""
	switch {
	case !outdated || !e.pg().Running:
		return
	case e.operationRuns() || e.Now < w.Again || e.InFlight(Configure{}):
		return
	case e.Phase == Stopping || e.keepsRecovery():
		return
	}
	w.Sent, w.StandbyLeader = w.Ready, e.isStandbyLeader()
	e.order(Configure{Number: w.Ready, StandbyLeader: w.StandbyLeader})
}

// outcomeConfigure schedules a retry after any outcome but Done. Repeating the action is harmless.
func (e *effects) outcomeConfigure(ev events.ActionFinished) {
	w := &e.Configuration
	if ev.Class == events.Done {
		w.Done, w.Again, w.Failed, w.PID = w.Sent, 0, "", 0
		if ev.Result.Reloaded {
			e.callReloaded()
		}
	} else {
		w.Again, w.Failed = e.Now.Add(e.Settings.LoopWait/4), ev.Why
	}
	e.order(ObservePostgres{})
}
