package walk

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// Verb is a kind of step.
type Verb struct {
	Word string
	// Takes is the kind of argument after the colon.
	Takes Argument
	Means string
	// Stores lists the stores that support the step. Nil means all.
	Stores []sandbox.StoreKind
	// quiet means that the walk neither waits for the cluster nor writes rows after the step.
	quiet bool
	do    func(p *play, who []*member, argument string) error
}

// Form returns the verb's syntax.
func (v Verb) Form() string {
	return v.Word + map[Argument]string{Members: ":X", Seconds: ":N"}[v.Takes]
}

// Explained returns the verb's meaning, with the stores that it is limited to.
func (v Verb) Explained() string {
	if v.Stores != nil {
		return v.Means + " (etcd3, consul)"
	}
	return v.Means
}

// Argument is what a verb takes.
type Argument int

// The arguments.
const (
	Nothing Argument = iota
	Members
	Seconds
)

// servers returns the stores that run as separate servers.
func servers() []sandbox.StoreKind {
	return []sandbox.StoreKind{sandbox.Etcd3Store, sandbox.ConsulStore}
}

// Verbs lists all steps, in the order of docs/dev/walk.md.
func Verbs() []Verb {
	return []Verb{
		{Word: "t", Takes: Members, Means: "stop the agent (SIGTERM) and wait for its end", do: stopAgents},
		{Word: "T", Takes: Members, Means: "the same without waiting", quiet: true, do: signalAgents},
		{Word: "s", Takes: Members, Means: "start the agent", do: startAgents},
		{Word: "S", Takes: Members, Means: "start the agent and go on at once", quiet: true, do: startAgents},
		{Word: "k", Takes: Members, Means: "kill the agent (SIGKILL); it stays down", do: killAgents},
		{Word: "K", Takes: Members, Means: "kill the node: agent, keeper and PostgreSQL; it stays down", do: killNodes},
		{Word: "p", Takes: Members, Means: "kill the postmaster (SIGKILL)", do: killPostmasters},
		{Word: "re", Takes: Members, Means: "restart PostgreSQL through the agent", do: restart},
		{Word: "ri", Takes: Members, Means: "reinitialize the member", do: reinitialize},
		{Word: "sw", Takes: Members, Means: "switch over to the member", do: switchover},
		{Word: "fo", Takes: Members, Means: "fail over to the member", do: failover},
		{Word: "pause", Means: "maintenance mode on", do: pauseCluster},
		{Word: "resume", Means: "maintenance mode off", do: resumeCluster},
		{Word: "par", Means: "change max_connections for the cluster", do: changeParameter},
		{Word: "big", Means: "write 20 MB", do: writeBulk},
		{Word: "ds", Means: "stop the store", Stores: servers(), do: stopStore},
		{Word: "du", Means: "start the store", Stores: servers(), do: startStore},
		{Word: "dx", Means: "delete every key of the store", Stores: servers(), do: emptyStore},
		{Word: "dn", Means: "replace the store by a new, empty one", Stores: servers(), do: renewStore},
		{Word: "do", Means: "replace the store by a copy from before the first step", Stores: servers(), do: restoreStore},
		{Word: "w", Takes: Seconds, Means: "wait so many seconds", quiet: true, do: wait},
		{Word: "hasty", Means: "from here on go on as soon as there is a leader, at the latest after 1.5 s", quiet: true, do: setHasty},
	}
}

// Step is one step of a sequence.
type Step struct {
	verb Verb
	// names holds the members' letters. A to E are fixed at the start. L and R depend on the current roles.
	names    []string
	argument string
}

// String formats the step as Parse reads it.
func (s Step) String() string {
	if s.verb.Takes == Nothing {
		return s.verb.Word
	}
	return s.verb.Word + ":" + s.argument
}

// Sequence is a series of steps.
type Sequence []Step

// String writes the sequence as Parse reads it.
func (s Sequence) String() string {
	words := make([]string, len(s))
	for i, step := range s {
		words[i] = step.String()
	}
	return strings.Join(words, " ")
}

// has reports whether the sequence has a step with that word.
func (s Sequence) has(word string) bool {
	return slices.ContainsFunc(s, func(step Step) bool { return step.verb.Word == word })
}

var errNoSteps = errors.New("it has no steps")

// longestWait is the largest argument of w:.
const longestWait = 10 * time.Minute

// Parse reads a sequence for a cluster of the given size and store.
func Parse(text string, members int, store sandbox.StoreKind) (Sequence, error) {
	var out Sequence
	for word := range strings.FieldsSeq(text) {
		step, err := parseStep(word, members)
		if err != nil {
			return nil, fmt.Errorf("read step %q of %q: %w", word, text, err)
		}
		if step.verb.Stores != nil && !slices.Contains(step.verb.Stores, store) {
			return nil, fmt.Errorf("read step %q of %q: the embedded store has no server to do that to", word, text)
		}
		out = append(out, step)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("read sequence %q: %w", text, errNoSteps)
	}
	return out, nil
}

func parseStep(word string, members int) (Step, error) {
	name, argument, colon := strings.Cut(word, ":")
	verbs := Verbs()
	i := slices.IndexFunc(verbs, func(v Verb) bool { return v.Word == name })
	if i < 0 {
		return Step{}, fmt.Errorf("there is no step %q; regent-chaos walk --steps lists them", name)
	}
	s := Step{verb: verbs[i], argument: argument}
	switch s.verb.Takes {
	case Nothing:
		if colon {
			return s, errors.New("it takes nothing behind a colon")
		}
	case Seconds:
		if seconds, err := strconv.ParseFloat(argument, 64); err != nil || !(seconds >= 0 && seconds <= longestWait.Seconds()) {
			return s, fmt.Errorf("it takes seconds, 0 to %.0f", longestWait.Seconds())
		}
	case Members:
		s.names = strings.Split(argument, "+")
		for at, m := range s.names {
			known := m == "L" || m == "R" || len(m) == 1 && m[0] >= 'A' && int(m[0]-'A') < members
			if !known || slices.Contains(s.names[:at], m) {
				return s, fmt.Errorf("it takes members, each once: A to %c, L, R, joined by +", 'A'+members-1)
			}
		}
	}
	return s, nil
}
