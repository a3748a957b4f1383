package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Callbacks are the operator's scripts. They are told when PostgreSQL starts, stops or changes its role, for example to
// move a virtual IP. They run in parallel with everything else: no renewal and no promotion waits for them.

// The callbacks, by the names that they have in the configuration.
const (
	OnStart      = "on_start"
	OnStop       = "on_stop"
	OnRestart    = "on_restart"
	OnReload     = "on_reload"
	OnRoleChange = "on_role_change"
)

// The roles that are passed to callbacks.
const (
	rolePrimary = "primary"
	roleReplica = "replica"
	roleDemoted = "demoted" // a primary that was stopped, so that another can lead
)

// Call runs a callback. A newer call ends one that is still running.
type Call struct {
	On   string `json:"on"`
	Role string `json:"role"`
	// After is the previous leader. The call waits until that member's callback has ended, for at most Patience.
	After    *PeerAddr     `json:"after,omitempty"`
	Patience time.Duration `json:"patience,omitempty"`
}

func (Call) Kind() string   { return "call" }
func (Call) traits() traits { return traits{laneFree, anyMember, noStore} }

// CallWork is what the callbacks have been told.
type CallWork struct {
	// Role is the last role that they were told, or empty if this run has made no call yet.
	Role string `json:"role,omitempty"`
	// PID is the server that they know as running, or 0.
	PID int `json:"pid,omitempty"`
	// Restarts is set if the next server is a restart of the same one.
	Restarts bool `json:"restarts,omitempty"`
	// Failed is set while on_role_change is still due for a leader whose server has failed. It may never run as a replica.
	Failed bool `json:"failed,omitempty"`
	// Leader is another member that leads, or has led last.
	Leader PeerAddr `json:"leader,omitzero"`
}

func (e *effects) keepCalls() {
	w, p := &e.Calls, e.pg()
	if l := e.leader().Name; e.otherLeads() && w.Leader.Name != l {
		m := e.memberKey(l)
		w.Leader = PeerAddr{Name: l, APIURL: m.APIURL}
	}
	w.Restarts = w.Restarts || e.Phase == Restarting && e.Restart.Stage == restartStop
	switch {
	case !e.Postgres.Known || e.Phase == Init || e.Phase == Bootstrapping:
	case w.PID != 0 && e.serverStopped():
		e.callStopped()
	case w.Failed && !p.Ready && !e.Calling():
		w.Role, w.Failed = roleDemoted, false
		e.call(OnRoleChange, roleDemoted)
	case !p.Running || !p.Ready:
	case e.Demote.Shut || e.Demote.CutOff: // no client can write any more, so the callbacks have been told that it stopped
	case p.PID == w.PID && w.Role == e.toldRole(): // they have been told
	case p.PID == 0 && w.PID != 0: // the postmaster is dead, and a leftover backend has answered
	case !p.InRecovery && !e.Postgres.Promoted && !e.Settings.Pause: // promoted by hand, about to be stopped
	default:
		e.callServing(e.toldRole())
	}
}

func servedRole(p events.PostgresState) string {
	if p.InRecovery {
		return roleReplica
	}
	return rolePrimary
}

// serverStopped reports whether the server that the callbacks know as running has stopped, and is not about to return
// in the same role. A primary counts as stopped as soon as no client can write.
func (s *State) serverStopped() bool {
	switch s.Phase {
	case Restarting, Reviving, Leading, Promoting:
		return false
	case Demoting, Stopping:
		return s.Demote.Shut || s.Demote.CutOff || !s.pg().Running
	default:
		crashed := s.Postgres.Down != nil && !s.Postgres.Down.Ours
		return !s.pg().Running && (s.Calls.Role == rolePrimary || !crashed)
	}
}

// callStopped reports a stop. If there is no on_stop script, a former primary calls on_role_change at once: a virtual
// IP must not stay until the server is back as a replica.
func (e *effects) callStopped() {
	w, on, role := &e.Calls, OnStop, e.Calls.Role
	if role == rolePrimary && e.Phase != Stopping {
		role = roleDemoted
	}
	if w.Role == rolePrimary && !e.hasCallback(OnStop) {
		on, role = OnRoleChange, roleDemoted
	}
	w.Failed = on == OnStop && w.Role != roleReplica && e.Demote.Mode == "kill"
	w.PID, w.Role, w.Restarts = 0, role, false
	e.call(on, role)
}

// callServing reports a server that answers in that role.
func (e *effects) callServing(role string) {
	w, on := &e.Calls, OnStart
	switch {
	case w.Role != "" && w.Role != role:
		on = OnRoleChange
	case w.Restarts && w.PID != 0:
		on = OnRestart
	}
	w.PID, w.Role, w.Restarts, w.Failed = e.pg().PID, role, false, false
	e.call(on, role)
}

func (e *effects) callReloaded() {
	if e.Calls.PID != 0 && e.Calls.PID == e.pg().PID && e.Calls.Role == e.toldRole() {
		e.call(OnReload, e.Calls.Role)
	}
}

func (s *State) hasCallback(on string) bool { return slices.Contains(s.Settings.Callbacks, on) }

func (e *effects) call(on, role string) {
	if !e.hasCallback(on) {
		return
	}
	c := Call{On: on, Role: role}
	if l := &e.Calls.Leader; role == rolePrimary && l.APIURL != "" && on != OnReload {
		c.After, c.Patience = &PeerAddr{Name: l.Name, APIURL: l.APIURL}, e.Settings.StopWait
		*l = PeerAddr{}
	}
	e.order(c)
}

// Calling reports whether a callback runs, or is about to.
func (s *State) Calling() bool { return s.InFlight(Call{}) }

// callingRule delays the agent's exit until its last callback has ended.
func callingRule() rule {
	return rule{
		id: "calling", when: func(s *State) (bool, string) {
			return reasonFor(s.Calling() && s.Now < s.callsEnd(), "PostgreSQL is down; a callback is still running",
				"no callback is running, or stop_wait is over")
		},
	}
}

func (s *State) callsEnd() events.Instant { return s.Demote.StageAt.Add(s.Settings.StopWait) }
