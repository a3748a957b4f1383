package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// relayingState is that of a standby leader that streams.
func relayingState(t *testing.T) State { return standbyWorld(t, 1, 1, true).nodes[0].s }

func TestTheRoleIsPublishedOnceTheLastSegmentIsArchived(t *testing.T) {
	relaying := relayingState(t)
	for name, c := range map[string]struct {
		change    func(*State, *events.PostgresState)
		published bool
	}{
		"it waits":                {func(*State, *events.PostgresState) {}, false},
		"it is archived":          {func(_ *State, p *events.PostgresState) { p.Archive.Last = 0 }, true},
		"the remote has a host":   {func(s *State, _ *events.PostgresState) { s.Settings.Standby = remoteAt("far") }, true},
		"the remote has moved on": {func(_ *State, p *events.PostgresState) { p.Timeline++ }, true},
		"the start is to come": {func(_ *State, p *events.PostgresState) {
			p.Ready, p.Streaming, p.Archive.Last, p.Data.ControlState = false, false, 0, "shut down"
		}, false},
		"another member has it": {func(s *State, p *events.PostgresState) {
			s.Store.View.Members, p.Archive = []events.Member{{Name: "former", Archive: p.Archive}}, events.Archiving{}
		}, false},
	} {
		s := relaying
		p := &s.Postgres.State
		s.Settings.Standby, s.Settings.Archive, p.Archive.Last, p.Streaming = remoteAt(""), true, p.Timeline, false
		c.change(&s, p)
		m := s.Member()
		if (m.Role == events.RoleStandbyLeader) != c.published || (m.State == "running") != c.published ||
			(m.ReplicationState != "") != c.published {
			t.Errorf("%s: %s, %s, %s", name, m.Role, m.State, m.ReplicationState)
		}
	}
}

func TestAKnownLossOutlastsTheRemote(t *testing.T) {
	s := relayingState(t)
	s.Relay.Verdict, s.Relay.Judgements, s.Postgres.State.Streaming = "", 1, false
	for _, s.Relay.Diverged = range []bool{false, true} {
		if _, objection := s.CheckRemote(nil); (objection != "") != s.Relay.Diverged {
			t.Errorf("diverged: %t, objection: %q", s.Relay.Diverged, objection)
		}
	}
}

func TestAPinnedStandbyLeaderRestartsForTheRemotesNextTimeline(t *testing.T) {
	s := relayingState(t)
	for pin, want := range map[events.Timeline]bool{s.Relay.Timeline: false, s.Relay.Timeline - 1: true} {
		s.Postgres.State.PinnedTo = pin
		if s.outlivedPin() != want {
			t.Errorf("pinned to %d: %t", pin, !want)
		}
	}
}

// Neither cluster accepts writes then, so demote-cluster must not wait for a rewind that no login would bring about.
func TestASwapWithADivergedClusterFailsAlsoWithoutALoginForRewinds(t *testing.T) {
	relaying := relayingState(t)
	for standby, want := range map[bool]events.Relay{true: events.RelayImpossible, false: events.RelayPending} {
		s := relaying
		s.Postgres.Wrote = true
		e := effects{State: &s}
		e.comparedWithRemote(events.ActionFinished{
			Class: events.Unavailable, Result: events.Result{Divergence: &events.Divergence{Why: "a fork", UpstreamRecovering: standby}},
		})
		if got := e.relayProgress(); got != want {
			t.Errorf("the remote is a standby: %t; got %q", standby, got)
		}
	}
}

// Only a readable config key without the section, and settings that were made of it, promote a standby cluster.
func TestAStandbyClusterStaysOneWhileItsConfigurationIsUnknown(t *testing.T) {
	relaying := relayingState(t)
	for name, change := range map[string]func(*State, *events.DynamicConfig){
		"":                       func(*State, *events.DynamicConfig) {},
		"the key is lost":        func(_ *State, c *events.DynamicConfig) { *c = events.DynamicConfig{} },
		"the key is no JSON":     func(_ *State, c *events.DynamicConfig) { *c = events.DynamicConfig{Broken: c.Version} },
		"the key is not seen":    func(_ *State, c *events.DynamicConfig) { *c = relaying.view().Config },
		"the key is not applied": func(s *State, _ *events.DynamicConfig) { s.Settings = relaying.Settings },
		"the section is invalid": func(s *State, c *events.DynamicConfig) {
			c.Raw, s.Configuration.Unusable = []byte(`{"standby_cluster":"far"}`), "standby_cluster is no section"
		},
	} {
		s := relaying
		c := &s.Store.View.Config
		c.Raw, c.Version, s.Settings.Standby = []byte(`{}`), c.Version+1, nil
		change(&s, c)
		s.remember(s.Store.View)
		if s.ReadOnly() != (name != "") {
			t.Errorf("%q: read-only: %t", name, s.ReadOnly())
		}
	}
}
