package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// shortWait is how long a member may show no progress on its way to a role, unless the ttl is longer.
const shortWait = 30 * time.Second

// longOperations may take hours, and report their own progress or failure.
var longOperations = []string{
	fsm.Clone{}.Kind(), fsm.Rewind{}.Kind(), fsm.Stop{}.Kind(), fsm.Bootstrap{}.Kind(), fsm.PostBootstrap{}.Kind(),
}

// Standstill returns the advice for a member that has no role yet and has long made no progress. It is "" while waiting is right.
func Standstill(s *fsm.State) string {
	pg := s.Postgres.State
	still := s.Now.Sub(max(s.Since, s.Postgres.After, s.Postgres.ReplayedAt))
	if s.Phase == fsm.Leading || s.Phase == fsm.Following || s.Phase == fsm.Relaying || pg.Advancing ||
		s.Op != nil && slices.Contains(longOperations, s.Op.Kind) || still <= max(shortWait, s.Settings.TTL) {
		return ""
	}
	advice := fmt.Sprintf("It has made no progress for %s. ", still.Round(time.Second))
	if pg.Running && !pg.Ready {
		return advice + fmt.Sprintf("Its PostgreSQL is not ready (%s): see that server's log.", pg.Why)
	}
	return advice + fmt.Sprintf("Check what it waits for: `regent why --member %s`.", s.Self)
}

// waitForBootstrap can't tell a first attempt from a later one, because an agent exits after each failure.
const waitForBootstrap = "The cluster is being created. If that keeps starting over, look for `Failed to bootstrap` in the agents' logs."

func waitRemedy(r Report) string {
	switch {
	case r.Partial:
		return "Look at its log."
	case r.Standstill != "":
		return r.Standstill
	case r.Phase == fsm.Bootstrapping:
		return waitForBootstrap
	}
	return fmt.Sprintf("Wait: it continues by itself. `regent why --member %s` shows its progress.", r.Member)
}

// awaitsFounders reports whether the store's error is that of an embedded store that has not been created.
func awaitsFounders(why string) bool {
	return strings.Contains(why, events.WhyNotFounded)
}

const startFounders = "Start every member and witness in raft.partner_addrs, with the same addresses and raft.password. " +
	"A majority is not enough for the first start."
