package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// isAbsence reports whether the problem is that of a member that seems to be down.
func (a *assessor) isAbsence(p Problem) bool {
	r := a.report(p.Member)
	return (p.Code == MemberUnreachable || p.Code == LeaderUnreachable) && r.down() && !r.Foreign
}

// wordAbsence words the group of the members that don't answer. It reports whether nothing helps but to start them.
func (a *assessor) wordAbsence(g *Group, causes []int) bool {
	down, _ := a.partiesOf(causes)
	first := a.Problems[causes[0]]
	if len(down) > 1 && first.Code == LeaderUnreachable {
		g.Also = []Code{MemberUnreachable}
	}
	effect := func(code Code) int {
		return slices.IndexFunc(g.Effects, func(p Problem) bool { return p.Code == code })
	}
	voters, needed := a.lostVoters()
	storeLost := needed > 0 && effect(StoreUnreachable) >= 0
	switch {
	case storeLost:
		g.Remedy = fmt.Sprintf("Start %s, or repair the network: the store needs a majority of its voters. "+
			"Only if that is impossible, follow disaster.md in the manual.", someOf(voters, needed, len(down) <= len(voters)))
		down = slices.Compact(slices.Sorted(slices.Values(append(down, voters...))))
	case first.Code == LeaderUnreachable:
		g.Remedy = first.Remedy
	case effect(NoPrimary) >= 0:
		g.Remedy = g.Effects[effect(NoPrimary)].Remedy
	case len(down) > 1:
		g.Remedy = "Start their agents, or repair the network to them: they rejoin by themselves. " +
			"For one that is gone for good: `regent remove --member NAME`."
	}
	switch {
	case len(down) > 1:
		g.Title = list(down) + " are down or cut off."
	case g.Severity == Critical && first.Code != LeaderUnreachable:
		g.Title = list(down) + " is down or cut off."
	}
	return storeLost
}

// someOf names n of the voters. named is set if the sentence before names just those.
func someOf(voters []events.NodeName, n int, named bool) string {
	of := list(voters)
	if named && len(voters) > 1 {
		of = "them"
	}
	switch {
	case n >= len(voters):
		return of
	case n == 1:
		return "one of " + of
	}
	return fmt.Sprintf("%d of %s", n, of)
}

// voters returns the store's voters, as the leader or any other member knows them.
func (a *assessor) voters() []StoreVoter {
	for _, r := range append([]Report{a.leader}, a.Reports...) {
		if len(r.StoreVoters) > 0 {
			return r.StoreVoters
		}
	}
	return nil
}

// hostedBy returns the one member on whose host a voter runs, or "".
func (a *assessor) hostedBy(v StoreVoter) events.NodeName {
	if v.Embedded {
		return a.report(events.NodeName(v.Name)).Member
	}
	if beside := a.membersBeside(v); len(beside) == 1 {
		return beside[0].Name
	}
	return ""
}

// lostVoters returns the voters that are down, by their members' names, and how many of them the store needs for a majority.
// That is 0 if they don't explain why no member reaches the store.
func (a *assessor) lostVoters() (down []events.NodeName, needed int) {
	var witnesses []events.NodeName
	voters := a.voters()
	for _, v := range voters {
		switch on := a.hostedBy(v); {
		case a.report(on).down():
			down = append(down, on)
		case on == "" && v.Embedded:
			witnesses = append(witnesses, events.NodeName(v.Name))
		}
	}
	needed = len(voters)/2 + 1 - (len(voters) - len(down))
	if needed+len(witnesses) == 1 && a.allLackStore() { // nobody asks a witness, but any of them would have made a majority
		down, needed = append(down, witnesses...), 1
	}
	if len(voters) == 0 || needed < 0 {
		return nil, 0
	}
	return down, needed
}

// storeElects reports whether a voter of the embedded store is down, and the members that answer are still a majority. The store
// then doesn't answer for a moment, if that voter was its leader.
func (a *assessor) storeElects() bool {
	voters, up, down := a.voters(), 0, 0
	for _, v := range voters {
		if r := a.report(a.hostedBy(v)); v.Embedded && r.down() {
			down++
		} else if v.Embedded && r.Member != "" {
			up++
		}
	}
	return down > 0 && up > len(voters)/2 && a.leader.down()
}

// allLackStore reports whether some members answer, and none of them reaches the store.
func (a *assessor) allLackStore() bool {
	cut := a.members(func(r Report) bool { return r.Trouble.Code == StoreUnreachable })
	return len(cut) > 0 && len(cut) == len(a.members(func(r Report) bool { return r.Unreachable == "" }))
}

const wouldLoseMajority = "the store would lose its majority together with "

func lacksMajority(p Problem) bool {
	return p.Code == NoSuccessor && strings.HasPrefix(p.Cause, wouldLoseMajority)
}
