package fsm

import (
	"cmp"
	"fmt"
	"strings"

	looplab "github.com/looplab/fsm"
)

// Mermaid draws the transition table as a Mermaid state diagram. looplab draws it, so it can't show an edge that the
// arbiter doesn't have. It draws a new arbiter: drawing one in use would be a data race, and would highlight its
// current phase.
func Mermaid() string {
	drawing, err := looplab.VisualizeForMermaidWithGraphType(newArbiter().m, looplab.StateDiagram)
	if err != nil {
		return "" // it fails only for an unknown kind of diagram
	}
	return drawing
}

// Dot draws the same for Graphviz.
func Dot() string { return looplab.Visualize(newArbiter().m) }

// about says what a phase is, for the generated document.
func about(p Phase) string {
	switch p {
	case Init:
		return "The agent has started. It decides nothing until it has observed the DCS, its keeper and PostgreSQL."
	case Joining:
		return "Everything has been observed. The member creates a cluster, copies one, or resumes its former role."
	case Bootstrapping:
		return "This member creates the cluster: initdb, leader lock, start under the lease, roles, record in the DCS."
	case Cloning:
		return "The data directory is being copied from the primary, or from a replica that is tagged clonefrom."
	case Starting:
		return "PostgreSQL is starting in recovery, which is safe whoever leads."
	case Following:
		return "PostgreSQL is a standby of the leader, or of the member that replicatefrom names."
	case Rejoining:
		return "PostgreSQL is down or doesn't stream. The member compares timeline histories, and then follows, rewinds or reinitializes (S23)."
	case Racing:
		return "The leader lock is free. The member detaches from its upstream, asks its peers, and takes the lock if none is a better candidate."
	case Promoting:
		return "The lease is held, the keeper is armed, and PostgreSQL is leaving recovery."
	case Leading:
		return "The lease is held and PostgreSQL accepts writes."
	case Relaying:
		return "The standby leader: the lease is held, and PostgreSQL follows a primary outside of the cluster."
	case Reviving:
		return "The lease is held, PostgreSQL crashed, and it is restarted in place within primary_start_timeout."
	case Demoting:
		return "The leader steps down. It stops PostgreSQL first, and then hands the leader lock over or releases it (S1, S15)."
	case Restarting:
		return "An operator's restart. A primary keeps its lease meanwhile."
	case Stopping:
		return "The agent is shutting down. It steps down as in demoting, and then revokes its lease."
	case Stopped:
		return "The agent has ended."
	default:
		return ""
	}
}

// Markdown returns the diagram, and for each phase what leads out of it,
// which rule chooses it, and why the edge exists.
func Markdown() string {
	var b strings.Builder
	b.WriteString(`# The machine's transitions

A *trigger* labels an edge. Each phase has one list of rules, checked from the top: the first that applies
decides. A rule without a trigger keeps the phase ("no action" is a decision too, and has its reason).
Stories that show the rules at work are the scripts in ` + "`fsm/testdata/scripts`" + `.

` + "```mermaid\n" + Mermaid() + "```\n")
	for _, p := range Phases() {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n", p, about(p))
		writeEdges(&b, p)
		writeRules(&b, p)
	}
	writeUpkeep(&b)
	return b.String()
}

func writeUpkeep(b *strings.Builder) {
	b.WriteString(`
## Upkeep

After the phase's rules, each step runs this table from the top, in every phase but stopped. Every row whose condition holds
is run. A row orders only what is due, and never changes the phase. The journal records the row and the reason for each such action.

| row | runs | does | orders, and why |
|---|---|---|---|
`)
	for _, r := range upkeepTable() {
		var orders []string
		for _, o := range r.orders {
			orders = append(orders, fmt.Sprintf("`%s`: %s", o.action.Kind(), o.why))
		}
		fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", r.id, r.when.text, r.does, cmp.Or(strings.Join(orders, "<br>"), "nothing"))
	}
}

func writeEdges(b *strings.Builder, p Phase) {
	var rows int
	for _, e := range Table() {
		for _, from := range e.From {
			if from != p {
				continue
			}
			if rows == 0 {
				b.WriteString("| trigger | leads to | why | chosen by |\n|---|---|---|---|\n")
			}
			rows++
			fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", e.Trigger, e.To, e.Why, strings.Join(choosers(p, e.Trigger), ", "))
		}
	}
	if rows == 0 {
		b.WriteString("Nothing leads out of it.\n")
	}
}

func writeRules(b *strings.Builder, p Phase) {
	b.WriteString("\nThe rules are checked in this order: ")
	for i, r := range phaseRules(p) {
		if i > 0 {
			b.WriteString(" · ")
		}
		fmt.Fprintf(b, "`%s`", r.id)
	}
	b.WriteString("\n")
}

// choosers are the rules of the phase that choose the trigger.
func choosers(p Phase, t Trigger) []string {
	var out []string
	for _, r := range phaseRules(p) {
		if r.trigger == t {
			out = append(out, "`"+r.id+"`")
		}
	}
	return out
}
