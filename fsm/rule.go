package fsm

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// rule is one line of a phase's decision list. The rules are checked from the top. The first that applies decides, and
// those before it become the decision's rejected alternatives. The last rule of each list always applies.
type rule struct {
	id string
	// trigger that the rule chooses; empty: the phase is kept.
	trigger Trigger
	// only, if set, says whether the rule is checked at all. A rule that isn't is not listed as rejected either.
	only func(s *State) bool
	// when says whether the rule applies, and why (or why not) in a few words.
	when func(s *State) (bool, string)
	// do emits the actions and changes the work in progress, after the edge was fired.
	do func(e *effects)
	// status returns the Patroni-compatible log line. If it is nil, the reason is used.
	status func(s *State) string
}

// effects collects what a step changes: the state and the actions.
type effects struct {
	*State
	entry events.Entry
	out   []Ordered
	// from is the phase whose rule has applied. When the rule's effects run, Phase is already the next one.
	from Phase
}

// order emits an action and notes it as in flight if an outcome is to come.
func (e *effects) order(a Action) events.ActionID {
	id := events.ActionID{Seq: e.entry.Seq, Index: len(e.out)}
	o := Ordered{ID: id, Action: a}
	if a.traits().lease != anyMember {
		o.Needs, o.Until = e.Lease.ID, e.leaseDeadline()
	}
	e.out = append(e.out, o)
	if !Silent(a) {
		e.Flight = append(slices.Clone(e.Flight), Flight{ID: id, Kind: a.Kind(), Since: e.Now})
	}
	return id
}

// once emits the action, unless one of its kind is in flight or a call to the store has just failed without an answer.
// The write of a shared key also waits, for up to a loop_wait, for a view that shows the previous write. It reports
// whether the action was emitted.
func (e *effects) once(a Action) bool {
	if e.InFlight(a) || (Stored(a) && e.Now < e.Store.RetryAt) {
		return false
	}
	old := e.Store.At <= e.Store.TendedAt || e.Store.View.Revision < e.Store.Tended
	if a.traits().store == maintainsKey && old && e.Now < e.Store.TendedAt.Add(e.Settings.LoopWait) {
		return false
	}
	e.order(a)
	return true
}

// operate emits a PostgreSQL operation. One that is under way is superseded: it is
// cancelled, its outcome won't count, and the executor starts the new one only
// after the old one has returned.
func (e *effects) operate(a Action) {
	if e.Op != nil {
		e.drop(e.Op.ID)
		e.order(Cancel{ID: e.Op.ID})
	}
	id := e.order(a)
	e.Op = &Flight{ID: id, Kind: a.Kind(), Since: e.Now}
}

// abandon cancels the current operation, and has PostgreSQL observed.
func (e *effects) abandon() {
	e.drop(e.Op.ID)
	e.order(Cancel{ID: e.Op.ID})
	e.order(ObservePostgres{})
	e.Op = nil
}

// drop forgets an action in flight, so that its outcome is stale.
func (e *effects) drop(id events.ActionID) {
	e.Flight = slices.DeleteFunc(slices.Clone(e.Flight), func(f Flight) bool { return f.ID == id })
}

func phaseRules(p Phase) []rule {
	switch p {
	case Init:
		return initRules()
	case Joining:
		return joiningRules()
	case Bootstrapping:
		return bootstrappingRules()
	case Cloning:
		return cloningRules()
	case Starting:
		return startingRules()
	case Following:
		return followingRules()
	case Rejoining:
		return rejoiningRules()
	case Racing:
		return racingRules()
	case Promoting:
		return promotingRules()
	case Leading:
		return leadingRules()
	case Relaying:
		return relayingRules()
	case Reviving:
		return revivingRules()
	case Demoting:
		return demotingRules()
	case Restarting:
		return restartingRules()
	case Stopping:
		return stoppingRules()
	default:
		return stoppedRules()
	}
}

// shutdownRule is at the top of every phase that a shutdown of the agent interrupts.
func shutdownRule() rule {
	return rule{
		id: "shutdown-asked", trigger: ShutdownAsked,
		when: func(s *State) (bool, string) {
			if s.Shutdown == "" {
				return false, "the agent was not asked to shut down"
			}
			return true, "the agent was asked to shut down by " + s.Shutdown
		},
		do: func(e *effects) { e.beginStop(0, "") },
	}
}

// reasonFor returns applies, with the reason why the rule applies or why it doesn't.
func reasonFor(applies bool, why, whyNot string) (bool, string) {
	if applies {
		return true, why
	}
	return false, whyNot
}

// postgresUnresponsive reports whether the server runs and has not answered the monitoring query.
func (s *State) postgresUnresponsive() (bool, string) {
	return reasonFor(s.pg().Running && !s.pg().Ready, "PostgreSQL is running but does not answer: "+orNone(s.pg().Why),
		"PostgreSQL answers, or is down")
}

// postgresHangs is like unresponsive, but false if the server refuses the agent, for example for a wrong password. Such a
// server may be serving all other clients, and another member's server would refuse its agent too.
func (s *State) postgresHangs() (bool, string) {
	if s.postgresRefusesAgent() {
		return false, "PostgreSQL is running but refuses the agent: " + s.pg().Why
	}
	return s.postgresUnresponsive()
}

func (s *State) postgresRefusesAgent() bool { return s.pg().Running && s.pg().Refused }

// unresponsiveStatus returns the log line for a server that runs and doesn't answer: the cause if it is known, and
// otherwise Patroni's words.
func unresponsiveStatus(words string) func(*State) string {
	return func(s *State) string {
		if s.postgresRefusesAgent() {
			return "PostgreSQL refuses the agent: " + s.pg().Why
		}
		return words
	}
}

// always is a when for the last rule of a list.
func always(text string) func(*State) (bool, string) {
	return func(*State) (bool, string) { return true, text }
}

// says is a status that is always the same.
func says(text string) func(*State) string { return func(*State) string { return text } }

func unresponsiveRule() rule {
	status := unresponsiveStatus("Error communicating with PostgreSQL. Will try again later")
	return rule{id: "unresponsive", when: (*State).postgresUnresponsive, status: status}
}

func (s *State) downText() string {
	if d := s.Postgres.Down; d != nil {
		return fmt.Sprintf("PostgreSQL is down (exit code %d, signal %d)", d.Code, d.Signal)
	}
	return "PostgreSQL is down"
}

func (s *State) pausesAfterFailure() (bool, string) {
	return reasonFor(s.Now < s.Rejoin.NotBefore, "pausing after a failed attempt: "+s.Rejoin.Why, "no attempt has just failed")
}
