package migration

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	now = events.Instant(time.Hour)
	ttl = 30 * time.Second
)

// ready is the leader a, which has copied the keys and holds the target's leader key. Only the switch is left.
func ready() (*Work, Situation) {
	v := &events.ClusterView{
		Move:    &events.StoreMove{Phase: events.MoveBoth, Epoch: "e", By: "a", Run: "r", Members: []events.NodeName{"a", "b"}},
		Members: []events.Member{{Name: "a", Regent: "1", Move: "e"}, {Name: "b", Regent: "1", Move: "e"}},
	}
	v.Config.Version, v.Sync.Version = 5, 6
	m := &Work{Epoch: "e", Reached: true, Lease: "T", TTL: ttl, Sent: now, Tried: now, Copied: 2, Config: 5, Sync: 6, Leads: true}
	return m, Situation{Self: "a", Run: "r", Now: now, Settings: &events.Settings{TTL: ttl, LoopWait: 2 * time.Second}, View: v, Holds: true}
}

func TestTheLeadersNextStep(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Work, *Situation)
		want   string
	}{
		"all is ready":                      {func(*Work, *Situation) {}, Switch},
		"another member began":              {func(_ *Work, s *Situation) { s.View.Move.By = "b" }, Claim},
		"an earlier run began":              {func(_ *Work, s *Situation) { s.Run = "next" }, Claim},
		"a sent switch waits for nothing":   {func(m *Work, s *Situation) { m.Switch, s.Settings.Pause = 5, true }, Switch},
		"maintenance mode":                  {func(_ *Work, s *Situation) { s.Settings.Pause = true }, ""},
		"a failover is requested":           {func(_ *Work, s *Situation) { s.View.Failover.Version, s.View.Failover.Candidate = 7, "b" }, ""},
		"the ttl is being changed":          {func(_ *Work, s *Situation) { s.ChangesTTL = true }, ""},
		"a member is missing":               {func(_ *Work, s *Situation) { s.View.Members = s.View.Members[:1] }, ""},
		"a member is a Patroni":             {func(_ *Work, s *Situation) { s.View.Members[1].Regent = "" }, ""},
		"a member lacks the target":         {func(_ *Work, s *Situation) { s.View.Members[1].Move = "" }, ""},
		"no lease in the target":            {func(m *Work, _ *Situation) { m.Lease = "" }, Grant},
		"nothing is copied":                 {func(m *Work, _ *Situation) { m.Copied = 0 }, Copy},
		"the config key has changed":        {func(_ *Work, s *Situation) { s.View.Config.Version++ }, Copy},
		"the sync key has changed":          {func(_ *Work, s *Situation) { s.View.Sync.Version++ }, Copy},
		"no copy while the key is taken":    {func(m *Work, s *Situation) { m.Copied, s.Acquiring = 0, true }, ""},
		"the target has no leader":          {func(m *Work, _ *Situation) { m.Leads = false }, Acquire},
		"the lease there is about to end":   {func(m *Work, s *Situation) { s.Now = m.FreshUntil() }, ""},
		"a copy is under way":               {func(_ *Work, s *Situation) { s.Copying = true }, ""},
		"the keeper's deadline fits":        {func(m *Work, s *Situation) { s.KeeperUntil = m.end() }, Switch},
		"the keeper's deadline is too late": {func(m *Work, s *Situation) { s.KeeperUntil = m.end() + 1 }, ""},
	} {
		m, s := ready()
		c.change(m, &s)
		if m.Next(s) != c.want {
			t.Errorf("%s: got %q, want %q", name, m.Next(s), c.want)
		}
	}
}

// M2.
func TestWhenTheLeaseInTheTargetLimitsTheDeadline(t *testing.T) {
	aged := func(m *Work) { m.Sent = now.Add(-ttl + time.Second) }
	for name, c := range map[string]struct {
		change            func(*Work)
		limits, abandoned bool
	}{
		"it carries the leader key":      {func(*Work) {}, true, false},
		"it doesn't yet":                 {func(m *Work) { m.Leads = false }, false, false},
		"it is about to end":             {aged, false, true},
		"the same, with the switch sent": {func(m *Work) { aged(m); m.Switch = 5 }, true, false},
		"the same, after the switch":     {func(m *Work) { aged(m); m.Switched = true }, true, false},
	} {
		m, _ := ready()
		c.change(m)
		if limits, abandoned := m.Limit(now, now.Add(2*ttl)) == m.end(), m.Abandon(now); limits != c.limits || abandoned != c.abandoned {
			t.Errorf("%s: it limits the deadline: %v, and is abandoned: %v", name, limits, abandoned)
		}
	}
}

func TestWhatShowsThatASwitchHasNotHappened(t *testing.T) {
	for name, c := range map[string]struct {
		outcomes     []events.Class
		config, sync events.Revision
		may          bool
	}{
		"a refusal does":                  {[]events.Class{events.Refused}, 5, 6, false},
		"a success does not":              {[]events.Class{events.Done}, 7, 6, true},
		"nor an unknown outcome":          {[]events.Class{events.Unknown}, 5, 6, true},
		"nor a refusal after that":        {[]events.Class{events.Unknown, events.Refused}, 5, 6, true},
		"a later config key settles that": {[]events.Class{events.Unknown}, 7, 6, false},
		"so does another sync key":        {[]events.Class{events.Unknown}, 5, 7, false},
	} {
		m, s := ready()
		m.Switch = 5
		for _, class := range c.outcomes {
			if reread, _ := m.Finish(s, events.ActionFinished{Action: Switch, Class: class}); reread == (class == events.Done) {
				t.Errorf("%s: the store is read after %q: %v", name, class, reread)
			}
		}
		s.View.Config.Version, s.View.Sync.Version = c.config, c.sync
		m.Review(s.View)
		if m.MayHaveSwitched() != c.may {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

func TestALostLeaseInTheTargetEndsTheLeadershipOnlyAfterASwitch(t *testing.T) {
	for _, sent := range []events.Revision{0, 5} {
		m, s := ready()
		m.Switch = sent
		_, freed := m.Finish(s, events.ActionFinished{Action: Renew, Class: events.Refused})
		if leads := m.Limit(now, now.Add(ttl)) > now; freed != (sent == 0) || leads != freed {
			t.Errorf("with a switch at %d it is freed: %v, and leads: %v", sent, freed, leads)
		}
	}
}
