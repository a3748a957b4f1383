package succession

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// checkEnding checks that the race's wait has an ending, and that this ends it.
func checkEnding(t *testing.T, name string, r *Race) {
	t.Helper()
	h := r.Holdup()
	if defers, _ := r.MustDefer(); defers != (h.Ends != "") || defers != (h.Advice != "") {
		t.Errorf("%s: b defers: %v, with the ending %+v", name, defers, h)
	}
	if h.Ends == ByItself {
		r.Now, r.FreeFor = r.Now.Add(time.Hour), time.Hour
	} else {
		r.failover("b")
	}
	if defers, why := r.MustDefer(); defers != (h.Ends == ByRemedy) {
		t.Errorf("%s ends by %s, and then b defers: %v, %q", name, h.Ends, defers, why)
	}
}

func TestNoDeadlineEndsAWaitForAcknowledgedCommits(t *testing.T) {
	for _, r := range commitsAtRisk {
		if r.ends.by != ByFailover {
			t.Errorf("%s ends by %s", r.name, r.ends.by)
		}
	}
}

func TestEveryBarHasAnEnding(t *testing.T) {
	for _, r := range bars {
		if r.ends.by == "" || r.ends.advice == "" {
			t.Errorf("%s has none", r.name)
		}
	}
	for _, c := range barCases() {
		member := candidate()
		c.change(member)
		advice := member.Holdup().Advice
		member.failover("b")
		if may, why := member.MayRace(); !may && strings.Contains(advice, "regent failover") {
			t.Errorf("%s advises a failover, which is refused: %s", c.row, why)
		}
	}
}

func TestNoFailoverIsAdvisedThatALaterRowRefuses(t *testing.T) {
	c := candidate()
	c.synchronous("c")
	c.StandbyUp = false
	if h := c.Holdup(); h.Ends != ByPostgres {
		t.Errorf("outside the sync key, without a server: %+v", h)
	}
	if h := changed(needsVotes, primary).Holdup(); h.Ends != ByRemedy {
		t.Errorf("without votes, beside a primary: %+v", h)
	}
}

func TestOnlyAMemberWithoutAnAgentHasToBeStarted(t *testing.T) {
	keyless := func(r *Race, _ *events.Peer) { r.Last.Members, r.View.Members = r.View.Members[1:], nil }
	for want, r := range map[string]*Race{
		"Start a. As a last resort, `regent failover --candidate b`": changed(plannedStop),
		"Start c. Otherwise wait":                                    changed(silent, keyless),
		"Check the network from b to the REST API of c":              changed(silent),
		"See what holds up c":                                        changed(ahead, keyless),
	} {
		if got := r.Holdup().Advice; !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestALivingPrimarysAgentIsToBeStartedOnlyIfItIsSilent(t *testing.T) {
	for _, answered := range []bool{false, true} {
		h := new(Race).holdup(primaryGone, events.Peer{Name: "b", Answered: answered}, "it is alive")
		if strings.Contains(h.Advice, "Start the agent") == answered {
			t.Errorf("answered: %t; the advice is %q", answered, h.Advice)
		}
	}
}

func TestAdviceNamesTheMembersThatMayHaveMoreWAL(t *testing.T) {
	for name, c := range map[string]struct {
		change raceChange
		want   bool
	}{
		"it has as much":      {func(r *Race, p *events.Peer) { p.Position = r.Position }, false},
		"it has more":         {func(r *Race, p *events.Peer) { p.Position = r.Position + 1 }, true},
		"it does not answer":  {func(_ *Race, p *events.Peer) { p.Reachable, p.Position = false, 0 }, true},
		"it has no data":      {func(_ *Race, p *events.Peer) { p.Reachable, p.NoData = false, true }, false},
		"it is not of theirs": {func(_ *Race, p *events.Peer) { p.Reachable, p.Name = false, "stranger" }, false},
	} {
		if names := maybeAhead(changed(c.change), events.Peer{}); (len(names) > 0) != c.want {
			t.Errorf("%s: %v", name, names)
		}
	}
}
