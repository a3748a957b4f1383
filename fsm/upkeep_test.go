package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// A standby that switches to the new leader's timeline first streams the end of the old one. If it is observed just
// then, it is polled again soon, because its published timeline decides whether it may lead.
func TestAStandbyIsPolledUntilItIsOnTheLeadersTimeline(t *testing.T) {
	for timeline, again := range map[events.Timeline]bool{1: true, 2: false, 3: false} {
		s := State{Now: events.Instant(time.Second), Self: "b"}
		s.Store.Known = true
		s.Store.View.Leader = events.Leader{Name: "a", Version: 5}
		s.Store.View.Members = []events.Member{{Name: "a", Timeline: 2}}
		s.Postgres.Known = true
		s.Postgres.State = events.PostgresState{Running: true, Ready: true, InRecovery: true, Streaming: true, Timeline: timeline}
		e := &effects{State: &s, entry: events.Entry{Seq: 1}}
		e.keepPolling()
		if got := s.Postgres.Look != 0; got != again {
			t.Errorf("on timeline %d beside a leader on 2: looked at again soon: %v", timeline, got)
		}
	}
}

// On an idle cluster nothing else would cause a write, and a member without a key can't become a synchronous standby.
func TestAMemberKeyThatTheStoreHasLostIsWrittenAgain(t *testing.T) {
	for name, c := range map[string]struct {
		keys  []string
		again bool
	}{
		"the lease has the key": {[]string{"leader", "members/a"}, false},
		"the lease has lost it": {[]string{"leader"}, true},
	} {
		e := leasedPrimary()
		e.Publish.wroteMember(e.Member(), "L")
		e.Now = e.Now.Add(time.Second)
		absorbRenewal(e, events.LeaseRenewed{Lease: "L", TTL: leasedTTL, SentAt: e.Now, Keys: c.keys})
		e.keepMember()
		if got := e.InFlight(PublishMember{}); got != c.again {
			t.Errorf("%s: written again: %v", name, got)
		}
	}
}
