package live

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
)

// Verb is one form of step. Together the verbs define the scripts' language.
type Verb struct {
	// Form is the step's words. Words in capitals are arguments (see Arguments).
	Form string
	// Doc describes the step for `regent-chaos scenarios`.
	Doc string
	// Needs is the capability that the cluster must have.
	Needs Need
	// Ours marks a step that is specific to Regent. It is skipped for Patroni.
	Ours bool

	// Exactly one of these is set. holds returns nil if the condition is true, and otherwise describes the actual state.
	do, holds func(call) error
	bound     func(call) judge.Bound
	allow     func(r *run)
	// only restricts a condition to WaitFor or to Expect.
	only Kind
}

// follows reports whether that keyword may precede the form.
func (v Verb) follows(k Kind) bool {
	switch k {
	case Do:
		return v.do != nil
	case Allow:
		return v.allow != nil
	default:
		return v.holds != nil && cmp.Or(v.only, k) == k || v.bound != nil && k == Expect
	}
}

// call is one use of a verb, with its arguments resolved.
type call struct {
	*run
	ctx context.Context
	// args are all arguments as they were written. node and other are the first and the second NODE.
	args        []string
	node, other *sandbox.Node
	// These are the last argument of each kind.
	part  sandbox.Part
	span  time.Duration
	count int
}

// apply calls one of the step's functions. The parser has checked the arguments.
func (r *run) apply(ctx context.Context, s Step, f func(call) error) (err error) {
	c := call{run: r, ctx: ctx, args: s.args}
	kinds := slices.DeleteFunc(strings.Fields(s.verb.Form), func(word string) bool { return argument(word) == nil })
	for i, word := range s.args {
		switch kinds[i] {
		case "NODE":
			if c.node == nil {
				c.node, err = r.member(word)
			} else {
				c.other, err = r.member(word)
			}
		case "PART":
			c.part = sandbox.Part(word)
		case "SPAN":
			span, _ := parseSpan(word)
			c.span = span.Of(r.Cluster.TTL())
		case "COUNT":
			c.count, _ = strconv.Atoi(word)
		}
		if err != nil {
			return err
		}
	}
	return f(c)
}

// Need is what a verb needs of the cluster.
type Need string

// The needs.
const (
	NoNeed Need = ""
	// Cables means that every node is a simulated host with its own network link.
	Cables Need = "cables"
	// Servers means that the store has several servers that can fail separately.
	Servers Need = "servers"
	// SmallDisks means that some directories of each node are on small disks of their own.
	SmallDisks Need = "disks"
	// Volumes means that each data directory is on a file system that can hang. That needs root and excludes simulated
	// hosts.
	Volumes Need = "volumes"
	// Sites means that the script names layouts. Their links need simulated hosts.
	Sites Need = "sites"
	// Names means that the members know each other and the store by name. The name servers need simulated hosts.
	Names Need = "names"
	// TLS means that the REST APIs serve HTTPS.
	TLS Need = "TLS"
	// Profile means that the cluster is on the production profile.
	Profile Need = "the production profile"
)

// Argument is a word in capitals in a form.
type Argument struct {
	Name, Doc string
	check     func(word string) error
}

// Arguments lists all kinds of argument.
func Arguments() []Argument {
	parts := make([]string, 0, len(sandbox.Parts()))
	for _, p := range sandbox.Parts() {
		parts = append(parts, string(p))
	}
	return []Argument{
		{"NODE", "`primary`, `replica` or `other`: the member's role when the script began. In synchronous mode, `replica` is the " +
			"synchronous standby. Five members add `fourth` and `fifth`. In the layout `2+2+witness`, `fourth` shares the site of " +
			"`primary`, and `other` that of `replica`. `leader` is the current primary",
			oneOf(append(memberNames(maxMembers), "leader")...)},
		{"PART", "`" + strings.Join(parts, "`, `") + "`; `node` means all processes of the member", oneOf(parts...)},
		{"ROLE", "`primary`, `replica` or `down`, as PostgreSQL itself answers", oneOf("primary", "replica", "down")},
		{"STORE", "`store`, `peers` (the other members' PostgreSQL, REST and raft), or `everything`", oneOf("store", "peers", "everything")},
		{"DISK", "`data` (the data directory), `pg_wal`, `journal` (the agent's) or `raft` (the embedded store's directory)",
			oneOf("data", "pg_wal", "journal", "raft")},
		{"SHARE", "`minority` or `majority`", oneOf("minority", "majority")},
		{"SPAN", "a length of time: `300ms`, `2s`, `ttl`, `2ttl+5s`", func(w string) error { _, err := parseSpan(w); return err }},
		{"COUNT", "a whole number", isCount},
		{"NAME=VALUE", "a setting of the dynamic configuration; `NAME=null` removes it", func(w string) error {
			if name, value, ok := strings.Cut(w, "="); !ok || name == "" || value == "" {
				return fmt.Errorf("%q isn't NAME=VALUE", w)
			}
			return nil
		}},
		{"PATH", "a path of the REST API: `/replica`", func(w string) error {
			if !strings.HasPrefix(w, "/") {
				return fmt.Errorf("%q is no path; it begins with /", w)
			}
			return nil
		}},
		{"CODE", "the code of a problem, as in [the manual](../reference/problems.md)", func(string) error { return nil }},
		{"TEXT", "text in double quotes; a single word needs none", func(string) error { return nil }},
	}
}

func oneOf(words ...string) func(string) error {
	return func(w string) error {
		if !slices.Contains(words, w) {
			return fmt.Errorf("%q is none of %s", w, strings.Join(words, ", "))
		}
		return nil
	}
}

func isCount(w string) error {
	if n, err := strconv.Atoi(w); err != nil || n < 0 {
		return fmt.Errorf("%q is no whole number", w)
	}
	return nil
}

// arguments are looked up for each word of each verb, for each line of a script.
var arguments = sync.OnceValue(func() map[string]*Argument {
	byName := map[string]*Argument{}
	for _, a := range Arguments() {
		byName[a.Name] = &a
	}
	return byName
})

// argument returns the argument that a word of a form names, or nil if the word is a literal.
func argument(word string) *Argument { return arguments()[word] }

// Verbs lists all verbs of the language.
func Verbs() []Verb {
	return slices.Concat(processVerbs(), dataVerbs(), trapVerbs(), operatorVerbs(), hostVerbs(), conditionVerbs(), reportVerbs(),
		productionVerbs(), siteVerbs(), disturbanceVerbs(), linkVerbs(), calmVerbs(), healthVerbs(), kubernetesVerbs(),
		serviceVerbs(), applicationVerbs(), walkVerbs(), figureVerbs())
}

// match finds the verb of a line, with its arguments in order.
func match(k Kind, words []string) (*Verb, []string, error) {
	best, most, why := "", 0, error(nil)
	for _, v := range Verbs() {
		if !v.follows(k) {
			continue
		}
		args, fits, err := v.take(words)
		if err == nil && fits == len(words) && fits == len(strings.Fields(v.Form)) {
			return &v, args, nil
		}
		if fits > most {
			best, most, why = v.Form, fits, err
		}
	}
	switch {
	case why != nil:
		return nil, nil, fmt.Errorf("%s %s: %w", k, best, why)
	case best != "":
		return nil, nil, fmt.Errorf("\"%s %s\" is no step; the nearest is: %s %s", k, strings.Join(words, " "), k, best)
	}
	return nil, nil, fmt.Errorf("\"%s %s\" is no step", k, strings.Join(words, " "))
}

// take matches words against the form. It returns the arguments and how many words matched.
func (v Verb) take(words []string) (args []string, fits int, err error) {
	form := strings.Fields(v.Form)
	for i, w := range words {
		if i >= len(form) {
			return nil, fits, nil
		}
		a := argument(form[i])
		switch {
		case a != nil:
			if err := a.check(w); err != nil {
				return nil, fits, err
			}
			args = append(args, w)
		case w != form[i]:
			return nil, fits, nil
		}
		fits++
	}
	return args, fits, nil
}
