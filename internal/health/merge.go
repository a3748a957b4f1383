package health

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// In a template, these stand for the problem's own member, and for the one other member that its title names.
const self, peer = "\x00", "\x01"

var (
	nameLike = regexp.MustCompile(`[\pL\pN_]([\pL\pN_.-]*[\pL\pN_])?`)
	// endpoints are how the error of a login names its sender and its server.
	endpoints = regexp.MustCompile(`host "[^"]*"|\S+:\d+ \(\S+\):`)
)

// names reports whether the text has the member's name as a word.
func names(text string, member events.NodeName) bool {
	return slices.Contains(nameLike.FindAllString(text, -1), string(member))
}

func replaceName(text string, member events.NodeName, with string) string {
	return nameLike.ReplaceAllStringFunc(text, func(word string) string {
		if word == string(member) {
			return with
		}
		return word
	})
}

// peerOf returns the member at which a failed login was aimed, or "".
func (a *assessor) peerOf(p Problem) events.NodeName {
	peers := a.members(func(r Report) bool { return strings.Contains(p.Title, " log in to "+string(r.Member)+" as ") })
	if p.Code != LoginRefused || len(peers) != 1 {
		return ""
	}
	return peers[0]
}

func (a *assessor) template(p Problem, text string) string {
	return replaceName(replaceName(text, p.Member, self), a.peerOf(p), peer)
}

// equal reports whether two problems differ only in their members, and in the details of their causes.
func (a *assessor) equal(p, q Problem) bool {
	if a.isAbsence(p) || a.isAbsence(q) {
		return a.isAbsence(p) && a.isAbsence(q)
	}
	title := func(p Problem) string { return endpoints.ReplaceAllString(a.template(p, p.Title), "") }
	sameCode := p.Code == q.Code || a.report(p.Member).Misaddressed != "" && a.report(q.Member).Misaddressed != ""
	return p.Member != "" && q.Member != "" && sameCode && p.Subject == q.Subject && (p.Severity < Warning) == (q.Severity < Warning) &&
		title(p) == title(q) && a.template(p, p.Remedy) == a.template(q, q.Remedy)
}

// equalSets partitions problems, by their indexes, into sets that one sentence can stand for.
func (a *assessor) equalSets(indexes []int) (sets [][]int) {
	for _, set := range partition(indexes, func(i, j int) bool { return a.equal(a.Problems[i], a.Problems[j]) }) {
		members, peers := a.partiesOf(set)
		pairs := len(members) * len(peers)
		for _, m := range members {
			if slices.Contains(peers, m) {
				pairs--
			}
		}
		if len(peers) == 0 || pairs == len(set) {
			sets = append(sets, set)
		} else { // one sentence would name logins that work
			sets = append(sets, partition(set, func(i, j int) bool { return a.Problems[i].Member == a.Problems[j].Member })...)
		}
	}
	return sets
}

func partition(indexes []int, same func(i, j int) bool) (sets [][]int) {
	for _, i := range indexes {
		if at := slices.IndexFunc(sets, func(set []int) bool { return same(set[0], i) }); at >= 0 {
			sets[at] = append(sets[at], i)
		} else {
			sets = append(sets, []int{i})
		}
	}
	return sets
}

// partiesOf returns the members that have those problems, and those at which their logins were aimed.
func (a *assessor) partiesOf(set []int) (members, peers []events.NodeName) {
	for _, i := range set {
		members = append(members, a.Problems[i].Member)
		if other := a.peerOf(a.Problems[i]); other != "" {
			peers = append(peers, other)
		}
	}
	slices.Sort(members)
	slices.Sort(peers)
	return slices.Compact(members), slices.Compact(peers)
}

// merged words a set of equal problems as one. The remedy stays that of the first, so that its commands can be copied.
func (a *assessor) merged(set []int) Problem {
	p := a.Problems[set[0]]
	if len(set) == 1 {
		return p
	}
	members, peers := a.partiesOf(set)
	target := list(peers)
	if slices.Equal(members, peers) {
		target = "each other"
	} else if len(peers) == len(a.Reports) {
		target = "the other members"
	}
	title := strings.ReplaceAll(a.template(p, p.Title), peer, target)
	if slices.ContainsFunc(set, func(i int) bool { return a.Problems[i].Remedy != p.Remedy }) {
		p.Remedy += " Do the same for the others."
	} else if len(members) > 1 && ofOne.MatchString(p.Remedy) {
		p.Remedy = "For each of them, " + strings.ToLower(p.Remedy[:1]) + p.Remedy[1:]
	}
	p.Title, p.Cause = withMembers(title, members), a.mergedCause(set)
	if len(members) > 1 {
		p.Member = ""
	}
	return p
}

func (a *assessor) mergedCause(set []int) string {
	alike := partition(set, func(i, j int) bool { return a.Problems[i].Cause == a.Problems[j].Cause })
	var causes []string
	for _, same := range alike {
		members, _ := a.partiesOf(same)
		cause := a.Problems[same[0]].Cause
		if rest, is := strings.CutPrefix(cause, "it "); is && len(members) > 1 {
			cause = "each " + rest
		}
		if len(members) > 1 {
			cause = strings.Replace(cause, " at its address", " at their addresses", 1)
		}
		if len(alike) == 1 {
			return cause
		}
		if cause != "" {
			causes = append(causes, list(members)+": "+strings.TrimSuffix(cause, "."))
		}
	}
	return strings.Join(causes, "; ")
}

// plurals has the verbs that follow a member's name at the beginning of a title.
var plurals = map[string]string{
	"is": "are", "has": "have", "doesn't": "don't", "publishes": "publish", "cannot": "cannot", "can't": "can't", "could": "could",
	"would": "would", "lost": "lost",
}

// singular matches what else would have to change in a title.
var singular = regexp.MustCompile(`\b(it|its|and (is|has|doesn't))\b`)

// ofOne matches a remedy that speaks of one member.
var ofOne = regexp.MustCompile(`\b([Ii]ts|[Tt]hat (host|standby|member))\b`)

// withMembers fills the members into a title's template.
func withMembers(title string, members []events.NodeName) string {
	rest, isSubject := strings.CutPrefix(title, self+" ")
	verb, rest, _ := strings.Cut(rest, " ")
	ownWords, _, _ := strings.Cut(title, ": ") // the rest quotes a tool
	switch plain := strings.Count(title, self) == 1 && !singular.MatchString(ownWords); {
	case len(members) == 1 || !strings.Contains(title, self):
	case plain && isSubject && plurals[verb] != "":
		return list(members) + " " + plurals[verb] + " " + rest
	case plain && strings.HasPrefix(title, "The agent of "+self+" can"):
		return strings.Replace(title, "agent of "+self, "agents of "+list(members), 1)
	case plain && (strings.Contains(title, " on "+self) || strings.Contains(title, "settings of "+self)):
		return strings.Replace(title, self, list(members), 1)
	default:
		title += fmt.Sprintf(" The same goes for %s.", list(members[1:]))
	}
	return strings.ReplaceAll(title, self, string(members[0]))
}

// list returns "a, b and c".
func list(members []events.NodeName) string {
	if last := len(members) - 1; last > 0 {
		return join(members[:last]) + " and " + string(members[last])
	}
	return join(members)
}
