package health

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// PlanSwitchover describes which member would become the leader, why, and what clients would see, in one sentence per
// line. It uses the leader's own order of candidates. The error says why the switchover would be refused or fail.
func PlanSwitchover(c Cluster, candidate events.NodeName, dropSlots bool) ([]string, error) {
	return assess(c).planSwitchover(candidate, dropSlots)
}

// CheckSwitchover returns why a switchover to that member would be refused or fail, as far as that is known.
func CheckSwitchover(c Cluster, candidate events.NodeName) error {
	a := assess(c)
	r := a.report(candidate)
	switch {
	case a.leader.Trouble.Code == StoreUnreachable:
		return fmt.Errorf("the leader %s can't reach the store", a.Leader)
	case !a.leader.Partial:
		_, err := a.planSwitchover(candidate, false)
		return err
	case a.Rules.Synchronous && !a.inSync(candidate):
		return a.notSynchronous(candidate)
	case r.Key.Tags.NoFailover:
		return fmt.Errorf("%s is tagged nofailover", candidate)
	case !r.Answers:
		return fmt.Errorf("%s doesn't answer", candidate)
	}
	return nil
}

func (a *assessor) notSynchronous(candidate events.NodeName) error {
	return fmt.Errorf("%s; commits wait for %s%s", succession.NotSynchronous, cmp.Or(join(a.View.Sync.Standbys), "nobody"),
		quorum.HowToChoose(a.Rules.CrossSite, a.siteOf(a.Leader), a.siteOf(candidate)))
}

func (a *assessor) planSwitchover(candidate events.NodeName, dropSlots bool) ([]string, error) {
	l := a.leader
	switch {
	case l.Partial:
		return nil, errors.New("the leader runs Patroni or an older Regent, which doesn't say whom it would choose")
	case l.TLS != nil:
		return nil, fmt.Errorf("the leader %s can't be asked from here (%s)", l.Member, l.Unreachable)
	case len(a.Groups) > 0 && (!l.settled() || a.has(Suspended, "")):
		return nil, errors.New(a.Groups[0].Finding())
	}
	if len(l.LocalSlots) > 0 && !dropSlots {
		return nil, errors.New(succession.StaysBehind(l.LocalSlots))
	}
	request := events.FailoverRequest{Leader: a.Leader, Candidate: candidate}
	rules := succession.Rules{Sync: a.Rules.Synchronous && a.View.Sync.Leader != "", Paused: a.Rules.Paused}
	successors := l.Successors
	if slices.Contains(l.OnRequest, candidate) {
		rules.Sync, successors = false, append(slices.Clone(successors), candidate)
	}
	if _, no := succession.Judge(a.View, rules, request); no == succession.NotSynchronous {
		return nil, a.notSynchronous(candidate)
	} else if no != "" {
		return nil, errors.New(string(no))
	}
	able, passed := a.switchoverCandidates(successors, dropSlots)
	why := "it was asked for"
	switch {
	case candidate != "" && !slices.Contains(able, candidate):
		return nil, fmt.Errorf("%s %s", candidate, cmp.Or(passed[candidate], "is not known to the leader"))
	case len(able) == 0:
		return nil, fmt.Errorf("no member can take over: %s", describe(passed))
	case candidate == "" && len(able) == 1:
		candidate, why = able[0], "no other member can take over"
	case candidate == "" && a.siteOf(a.Leader) != "":
		candidate, why = able[0],
			fmt.Sprintf("it comes first of %s, by permanent slots, site, WAL left to replay, WAL received and failover_priority", join(able))
	case candidate == "":
		candidate, why = able[0],
			fmt.Sprintf("it comes first of %s, by permanent slots, WAL left to replay, WAL received and failover_priority", join(able))
	}
	next := a.report(candidate)
	plan := []string{fmt.Sprintf("%s would hand over to %s: %s.", a.Leader, candidate, why)}
	if len(passed) > 0 {
		plan = append(plan, "Not possible: "+describe(passed)+".")
	}
	plan = append(plan,
		fmt.Sprintf("Expected outage: the clean shutdown of %s, the replay of %s of WAL on %s, and its promotion. No commit would be lost.",
			a.Leader, events.Size(a.behind(next)+unreplayed(next)), candidate))
	if !a.Rules.Standby {
		plan = append(plan, "Unlogged tables, if there are any, would be emptied: standbys don't have their rows.")
	}
	if l.Key.Outage > 0 {
		plan = append(plan,
			fmt.Sprintf("The last change of primary, planned or not, stopped writes for %s.", l.Key.Outage.Round(10*time.Millisecond)))
	}
	if lost := succession.LostSlots(l.Key.Slots, next.Key); lost != "" {
		plan = append(plan, "These slots would be lost: "+lost+".")
	}
	if len(l.LocalSlots) > 0 {
		plan = append(plan, "These slots would stay behind: "+strings.Join(l.LocalSlots, ", ")+".")
	}
	for _, g := range a.Groups {
		if g.Severity >= Warning {
			plan = append(plan, g.Lines()...)
		}
	}
	return plan, nil
}

// switchoverCandidates returns those of the successors that have no other obstacle, and the reason why each other
// member is not a candidate.
func (a *assessor) switchoverCandidates(of []events.NodeName, dropSlots bool) (able []events.NodeName, passed map[events.NodeName]string) {
	passed = map[events.NodeName]string{}
	maps.Copy(passed, a.leader.Excluded)
	for _, name := range of {
		r := a.report(name)
		lost := succession.LostSlots(a.leader.Key.Slots, r.Key)
		_, blocked := r.finding(PromotionBlocked)
		switch {
		case r.TLS != nil:
			passed[name] = "can't be asked from here (" + r.Unreachable + ")"
		case !r.Answers:
			passed[name] = "doesn't answer"
		case !r.Streaming && !r.Partial && !r.Key.Tags.NoStream:
			passed[name] = "doesn't stream"
		case r.Trouble.Code == AgentLoginRefused:
			passed[name] = "has an agent that can't log in"
		case blocked:
			passed[name] = "can't run its pre_promote script"
		case lost != "" && !dropSlots:
			passed[name] = "lacks slots: " + lost
		default:
			able = append(able, name)
			delete(passed, name)
		}
	}
	return able, passed
}

func describe(passed map[events.NodeName]string) (text string) {
	for i, name := range slices.Sorted(maps.Keys(passed)) {
		if i > 0 {
			text += "; "
		}
		text += string(name) + " " + passed[name]
	}
	return text
}
