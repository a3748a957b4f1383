package live

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
)

const (
	// outputsTimeout limits one check of all outputs. It is longer than probeTimeout, because each output waits for
	// unreachable members.
	outputsTimeout = 15 * time.Second
	// problemsClearWithin is how long a recovered cluster may still report a problem.
	problemsClearWithin = 40 * time.Second
)

// healthVerbs check what an operator is told.
func healthVerbs() []Verb {
	return []Verb{
		{Form: "health reports CODE", Ours: true,
			Doc: "On one agent, the assessment, the metrics, the web page, `list` and `why` all name the problem. Every agent's assessment is " +
				"at least a warning.",
			holds: func(c call) error { return c.reports(health.Code(c.args[0]), "") }},
		{Form: "health reports CODE on NODE", Ours: true, Doc: "The same, for a problem of that member.",
			holds: func(c call) error { return c.reports(health.Code(c.args[0]), c.node.Name()) }},
	}
}

// assessments fetches the assessment of every agent that runs and is not frozen.
func (r *run) assessments(ctx context.Context) (map[*sandbox.Node]health.Assessment, error) {
	found := map[*sandbox.Node]health.Assessment{}
	var failed error
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, n := range r.names {
		if _, runs := n.AgentPID(); !runs || r.isFrozen(n) {
			continue
		}
		asking.Go(func() {
			var a health.Assessment
			_, body, err := n.Get(ctx, "/assessment")
			if err == nil {
				err = json.Unmarshal(body, &a)
			}
			mu.Lock()
			defer mu.Unlock()
			found[n], failed = a, errors.Join(failed, err)
		})
	}
	asking.Wait()
	return found, failed
}

func (r *run) reports(code health.Code, member string) error {
	ctx, cancel := context.WithTimeout(r.over, outputsTimeout)
	defer cancel()
	all, err := r.assessments(ctx)
	if err != nil {
		return err
	}
	var said []string
	for n, a := range all {
		said = append(said, told(n, a))
		if a.Severity < health.Warning {
			return errors.New(told(n, a))
		}
	}
	for _, name := range memberNames(r.script.Members) {
		problems := all[r.names[name]].Problems
		if i := slices.IndexFunc(problems, func(p health.Problem) bool {
			return p.Code == code && (member == "" || string(p.Member) == member)
		}); i >= 0 {
			return r.outputsName(ctx, r.names[name], problems[i])
		}
	}
	return fmt.Errorf("nobody reports it: %s", strings.Join(said, " "))
}

func told(n *sandbox.Node, a health.Assessment) string {
	return n.Name() + " says: " + strings.Join(a.Lines(func(health.Problem) bool { return true }), " ")
}

// outputsName checks that one member's metrics, web page, list and why all name the problem. Two members may word a
// problem differently.
func (r *run) outputsName(ctx context.Context, n *sandbox.Node, p health.Problem) error {
	served := func(path string) func() string {
		return func() string {
			_, body, err := n.Get(ctx, path)
			return fmt.Sprint(string(body), err)
		}
	}
	printed := func(args ...string) func() string {
		return func() string {
			// In a partition, what can be seen depends on the host. With the store down, list prints what it can and fails.
			out, err := r.runRegent(ctx, n, n.Machine().Start, args...)
			return fmt.Sprint(out, " ", err)
		}
	}
	code := "[" + string(p.Code) + "]"
	inList := code
	if footer, has := footers[p.Code]; has {
		inList = footer
	}
	type output struct {
		name, want string
		read       func() string
	}
	outputs := []output{
		{"the metrics", fmt.Sprintf("code=%q", p.Code), served("/metrics")},
		{"the page", fmt.Sprintf("data-code=%q", p.Code), served("/ui")},
		{"list", inList, printed("list", scope)},
		{"why", code, printed("why")},
	}
	return together(outputs, func(o output) error {
		text := o.read()
		if !strings.Contains(text, o.want) || strings.Contains(text, "all is well") || strings.Contains(text, "Do:   Nothing.") {
			return fmt.Errorf("%s of %s: it lacks %s, or reassures: %.1500s", o.name, n.Name(), o.want, text)
		}
		return nil
	})
}

// footers holds the text that list prints for some problems instead of their code.
var footers = map[health.Code]string{health.FencingOff: "Fencing off"}

// checkNoFalseProblems checks that a recovered cluster reports no problem that it does not have.
func (r *run) checkNoFalseProblems(ctx context.Context) {
	if r.key.program == sandbox.Patroni {
		return
	}
	var genuine []health.Code
	if r.script.Fencing == "off" {
		genuine = append(genuine, health.FencingOff)
	}
	if r.Profile != nil { // the profile's own checks compare these alarms with the archive and the subscriber
		genuine = append(genuine, health.ArchiveGap, health.SlotLostChanges)
	}
	began, limit := time.Now(), problemsClearWithin+r.slack()
	ctx, cancel := context.WithTimeout(ctx, limit+r.o.grace)
	defer cancel()
	var last error
	err := await(ctx, func(ctx context.Context) error {
		all, err := r.assessments(ctx)
		for n, a := range all {
			untrue := slices.ContainsFunc(a.Problems, func(p health.Problem) bool {
				return p.Severity >= health.Warning && !slices.Contains(genuine, p.Code)
			})
			if err == nil && (untrue || a.Writable != health.Yes || a.Failover.Successor == "") {
				last = errors.New(told(n, a))
				return last
			}
		}
		return err
	})
	if err != nil {
		r.broken = append(r.broken, fmt.Sprintf("%s after it was whole again: %v", limit+r.o.grace, errors.Join(last, err)))
	} else {
		r.noteIfLate("healthy after it was whole again", began, limit)
	}
}
