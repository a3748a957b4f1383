package fsm

import (
	"cmp"
	"fmt"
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

// reasonFor returns applies, with the reason why the rule applies or why it doesn't.
func reasonFor(applies bool, why, whyNot string) (bool, string) {
	if applies {
		return true, why
	}
	return false, whyNot
}

// always is a when for the last rule of a list.
func always(text string) func(*State) (bool, string) {
	return func(*State) (bool, string) { return true, text }
}

// says is a status that is always the same.
func says(text string) func(*State) string { return func(*State) string { return text } }

func orNone(s string) string { return cmp.Or(s, "none") }

func leaderStatus(s *State) string {
	if s.Phase == Relaying {
		return fmt.Sprintf("no action. I am (%s), the standby leader with the lock", s.Self)
	}
	return fmt.Sprintf("no action. I am (%s), the leader with the lock", s.Self)
}

func secondaryStatus(s *State) string {
	if s.storeDown() {
		return "DCS is not accessible"
	}
	if s.inStandbyCluster() && s.otherLeads() {
		return fmt.Sprintf("no action. I am (%s), a secondary, and following a standby leader (%s)", s.Self, s.leader().Name)
	}
	if l := s.leader().Name; l != "" && l != s.Self {
		return fmt.Sprintf("no action. I am (%s), a secondary, and following a leader (%s)", s.Self, l)
	}
	if p := s.Failsafe.Promise; s.Now < p.Until {
		return fmt.Sprintf("no action. I am (%s), a secondary, and following a leader (%s)", s.Self, p.To)
	}
	return fmt.Sprintf("no action. I am (%s)", s.Self)
}
