package health

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// Group is one cause, as people are shown it: a problem, or several equal ones, with the problems that follow from it.
type Group struct {
	// Problem has the worst severity of the group. Its Member is empty if it stands for several.
	Problem
	// Also are the other codes that Problem stands for.
	Also []Code `json:"also,omitempty"`
	// Effects keep their cause and remedy only where those add something.
	Effects []Problem `json:"effects,omitempty"`
	// Covers are the indexes in Assessment.Problems of all that the group stands for. The first is that of the cause.
	Covers []int `json:"covers"`
}

// IsAt reports whether p is the problem with that index, which may come from another agent and be out of range.
func (a Assessment) IsAt(index int, p Problem) bool {
	return index >= 0 && index < len(a.Problems) && a.Problems[index] == p
}

// CauseOf returns the group in which a member's trouble is an effect without a remedy of its own.
func (a Assessment) CauseOf(code Code, member events.NodeName) (Group, bool) {
	for _, g := range a.Groups {
		covered := slices.ContainsFunc(g.Covers, func(i int) bool {
			return i >= 0 && i < len(a.Problems) && a.Problems[i].Code == code && (a.Problems[i].Member == member || a.Problems[i].Member == "")
		})
		if covered && slices.ContainsFunc(g.Effects, func(p Problem) bool { return p.Code == code && p.Remedy == "" }) {
			return g, true
		}
	}
	return Group{}, false
}

// Reworded returns a copy in which change has been applied to each problem that is shown.
func (a Assessment) Reworded(change func(*Problem)) Assessment {
	a.Groups = slices.Clone(a.Groups)
	for i := range a.Groups {
		g := &a.Groups[i]
		g.Effects = slices.Clone(g.Effects)
		change(&g.Problem)
		for j := range g.Effects {
			change(&g.Effects[j])
		}
	}
	return a
}

// group builds the groups from the sorted problems. Each problem is in exactly one.
func (a *assessor) group() {
	var causes []int
	effects := map[int][]int{}
	for i := range a.Problems {
		if root := a.rootIndex(i); root == i {
			causes = append(causes, i)
		} else {
			effects[root] = append(effects[root], i)
		}
	}
	for _, set := range a.equalSets(causes) {
		var follow []int
		for _, i := range set {
			follow = append(follow, effects[i]...)
		}
		slices.Sort(follow)
		a.Groups = append(a.Groups, a.groupOf(set, follow))
	}
	slices.SortStableFunc(a.Groups, func(x, y Group) int { return cmp.Compare(slices.Min(x.Covers), slices.Min(y.Covers)) })
}

// rootIndex follows a problem's causes to the first one.
func (a *assessor) rootIndex(i int) int {
	for seen := []int{i}; ; {
		next := a.causeOf(a.Problems[i])
		if next < 0 {
			return i
		}
		if at := slices.Index(seen, next); at >= 0 {
			return slices.Min(seen[at:])
		}
		i, seen = next, append(seen, next)
	}
}

func (a *assessor) groupOf(causes, effects []int) Group {
	g := Group{Problem: a.merged(causes), Covers: slices.Concat(causes, effects)}
	for _, set := range a.equalSets(effects) {
		g.Effects = append(g.Effects, a.merged(set))
	}
	g.Severity = a.Problems[slices.Min(g.Covers)].Severity
	final := g.Code == StoreUnreachable || a.report(a.Problems[causes[0]].Member).Misaddressed != ""
	switch first := a.Problems[causes[0]]; {
	case a.isPlanned(first):
		final = a.wordPlanned(&g)
	case a.isAbsence(first):
		final = a.wordAbsence(&g, causes)
	}
	for i := range g.Effects {
		g.Effects[i].trim(g.Problem, final)
	}
	return g
}

// onlySilence matches the obstacles to a failover if they only repeat that members are down.
var onlySilence = regexp.MustCompile(`^(\S+ doesn't answer(; |$))+$`)

// trim leaves an effect the words that add to those of its cause. With final, only the cause's remedy can help.
func (p *Problem) trim(cause Problem, final bool) {
	stopsWrites := p.Code == NoPrimary || p.Code == CommitsBlocked
	if final || !stopsWrites || strings.HasSuffix(strings.ToLower(cause.Remedy), strings.ToLower(p.Remedy)) {
		p.Remedy = ""
	}
	// These are the likely cause, but what a tool has said may show another.
	likely := slices.Contains([]Code{DiskFull, DiskReadOnly, WALSendersExhausted, ArchiveUnusable}, cause.Code)
	if final || !stopsWrites && !likely && p.Code != NoSuccessor || onlySilence.MatchString(p.Cause) {
		p.Cause = ""
	}
}

// first returns the index of the first warning or critical problem that matches, or -1.
func (a *assessor) first(matches func(Problem) bool) int {
	return slices.IndexFunc(a.Problems, func(p Problem) bool { return p.Severity >= Warning && matches(p) })
}

// firstOf is first for a member's problems. The codes are tried in their order.
func (a *assessor) firstOf(member events.NodeName, codes ...Code) int {
	for _, code := range codes {
		if i := a.first(func(p Problem) bool { return p.Code == code && p.Member == member }); i >= 0 {
			return i
		}
	}
	return -1
}

// found returns the first of the indexes that is not -1.
func found(indexes ...int) int {
	if i := slices.IndexFunc(indexes, func(i int) bool { return i >= 0 }); i >= 0 {
		return indexes[i]
	}
	return -1
}
