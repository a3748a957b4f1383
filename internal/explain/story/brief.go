package story

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

// Brief is a member's situation in three sentences, for an operator who has just been paged.
type Brief struct {
	What string `json:"what"`
	Why  string `json:"why"`
	Do   string `json:"do"`
	// Trouble is set if the situation may not resolve itself.
	Trouble bool `json:"trouble,omitempty"`
	// Code names the trouble.
	Code health.Code `json:"code,omitempty"`
	// Urgency is set if Do says that nothing needs to be done, or nothing soon.
	Urgency Urgency `json:"urgency,omitempty"`
	// whoLeads is the remark on the leader that ends What, if any. It is not sent to other members.
	whoLeads string
}

// Urgency says how little a brief without a trouble asks of the operator.
type Urgency string

// The urgencies.
const (
	// NoAction means that nothing needs to be done.
	NoAction Urgency = "none"
	// NotUrgent means that something should be done at a convenient time.
	NotUrgent Urgency = "low"
)

// NeedsNoAction reports whether Do says that nothing needs to be done.
func (b Brief) NeedsNoAction() bool {
	return b.Urgency == NoAction && !b.Trouble || b.Code == health.ReplayDelayed
}

// Activity is What without the remark on who leads.
func (b Brief) Activity() string {
	if what, remarked := strings.CutSuffix(b.What, b.whoLeads+"."); remarked {
		return what + "."
	}
	return b.What
}

// BriefOf summarizes a state.
func BriefOf(s *fsm.State) Brief {
	if s.Phase == events.PhaseAside {
		return Brief{Code: health.Suspended, What: s.Last.Status, Why: s.Last.Reason.Text,
			Do: "Wait: it continues by itself. Run that command with `--resume` to watch it, or with `--revert` to undo it."}
	}
	activity, whoLeads := doing(s)
	b := Brief{What: string(s.Self) + " " + activity + whoLeads + ".", Why: withUpstreamName(s, Plain(s.Last.Reason.Text)), whoLeads: whoLeads}
	if t := health.TroubleOf(s); t.Code != "" {
		if t.Code == health.OutOfConnections || t.Code == health.AgentLoginRefused { // the last decision has nothing to do with it
			b.Why = t.Cause
		} else if t.Cause != "" && !strings.Contains(b.Why, t.Cause) {
			b.Why = t.Cause + "; " + b.Why
		}
		b.Do, b.Trouble, b.Code = t.Remedy, true, t.Code
		return b
	}
	lost := s.Postgres.State.Data.GivenUp
	switch rests := s.Phase == fsm.Leading || s.Phase == fsm.Following || s.Phase == fsm.Relaying; {
	case s.Settings.Pause:
		b.Do = "Run `regent resume` when the work is done."
	case !rests, s.Postgres.State.Advancing, s.Prepare.Since != 0:
		b.Do = cmp.Or(health.Standstill(s), "Wait: it continues by itself.")
	case lost != nil && (!lost.Commits.None() || lost.Earlier > 0):
		b.Do = "Review the commits that it lost when it rejoined. " + recovery(*lost) +
			" Then run `regent list --acknowledge " + string(s.Self) + "`."
	case lost != nil:
		b.Urgency, b.Do = NotUrgent, "Nothing urgent. It discarded WAL without commits when it rejoined: `regent list` says where the copy is."
	case s.Postgres.State.PendingRestart:
		b.Urgency, b.Do = NotUrgent, "Nothing urgent. Changed settings wait for `regent restart "+s.Scope+" --pending`."
	default:
		b.Urgency, b.Do = NoAction, "Nothing."
	}
	return b
}

// recovery says where to find what was lost.
func recovery(g events.GivenUp) string {
	if g.Rows.Folder == "" {
		return "`regent incident` says what is left of them."
	}
	return "Their rows are in " + g.Rows.Folder + " on its host: load them as lost-rows.md in the manual says."
}

// withHang adds that the member failed its health checks. No rule reads that, so the decision doesn't say it.
func (b Brief) withHang(s *fsm.State) Brief {
	if s.Stall.Hangs == "" {
		return b
	}
	b.What, b.whoLeads = b.What+" Its health checks fail.", ""
	b.Why = s.Stall.Hangs + "; " + b.Why
	if !b.Trouble {
		b.Urgency, b.Trouble, b.Code = "", true, health.PostgresStalled
		b.Do = "Check that host's load, disks and memory, and PostgreSQL's log."
	}
	return b
}

// withUpstreamName adds the upstream member's name to the reason of a streaming standby, which has only its address.
func withUpstreamName(s *fsm.State, reason string) string {
	if rule := s.Last.Reason.Rule; !s.Postgres.State.Streaming || rule != "following/following" && rule != "relaying/relaying" {
		return reason
	}
	for _, m := range s.Store.View.Members {
		if up, ok := m.Upstream(); ok && up.Addr() == s.Postgres.State.Upstream {
			return strings.Replace(reason, up.Addr(), fmt.Sprintf("%s (%s)", m.Name, up.Addr()), 1)
		}
	}
	return reason
}

// journaledBrief summarizes a decision whose state can't be recomputed, as in the journal of another release.
func journaledBrief(member events.NodeName, d fsm.Derived) Brief {
	return Brief{
		What: cmp.Or(string(member), "The agent") + " " + Doing(d.To) + ".", Why: Plain(d.Text),
		Do: "The journal doesn't say. `regent list` shows the cluster's current state.",
	}
}

// layers matches the prefixes that callers add to a connection error, and the suffix with the member's own name.
var layers = regexp.MustCompile(
	"(?:judge|check for) divergence: unavailable: |failed to connect to `[^`]*`: \\S+ \\S+ dial error: dial tcp |, I am \\S+$")

// Plain removes the parts of a reason that only a developer needs.
func Plain(reason string) string {
	return strings.TrimSuffix(jargon.Replace(layers.ReplaceAllString(reason, "")), ": ")
}

var jargon = strings.NewReplacer(
	"judge is under way", "its history is being compared with the leader's", "start-standby is under way", "PostgreSQL is starting",
	"restart-standby is under way", "PostgreSQL is being restarted to change its upstream",
	"follow is under way", "it is changing its upstream", "verdict: follow", "its history fits the leader's",
	"rewind is under way", "pg_rewind is running", "shut down by terminated", "shut down by SIGTERM",
	"shut down by interrupt", "shut down by SIGINT", "switchover: to ", "a switchover was asked for, to ",
)

var phaseWords = map[fsm.Phase]string{
	fsm.Init: "is reading the state of the store and of PostgreSQL", fsm.Joining: "is joining the cluster",
	fsm.Bootstrapping: "is creating the cluster", fsm.Cloning: "is copying the data", fsm.Starting: "is starting as a replica",
	fsm.Following: "is a replica", fsm.Rejoining: "is rejoining as a replica", fsm.Racing: "is taking part in the leader race",
	fsm.Promoting: "is becoming the primary", fsm.Leading: "is the primary", fsm.Relaying: "leads a standby cluster",
	fsm.Reviving: "is starting its crashed primary again", fsm.Demoting: "is being demoted", fsm.Restarting: "is restarting PostgreSQL",
	fsm.Stopping: "is shutting down", fsm.Stopped: "has shut down",
}

// Doing describes what a member does in a phase. The result follows the member's name in a sentence.
func Doing(p fsm.Phase) string {
	if words, ok := phaseWords[p]; ok {
		return words
	}
	return "is " + string(p)
}

// doing returns what the member does, and the remark on who leads that follows it, if any.
func doing(s *fsm.State) (activity, whoLeads string) {
	words, pg, leader := Doing(s.Phase), s.Postgres.State, s.Store.View.Leader.Name
	switch {
	case s.Store.Known && s.Store.DownSince == 0 && leader == "" && s.Phase != fsm.Bootstrapping:
		return words, "; nobody leads"
	case s.Phase == fsm.Following && !pg.Streaming && (s.Store.DownSince != 0 || leader == s.Self):
		return words + ", doesn't stream, and doesn't know who leads", ""
	case s.Phase == fsm.Following && !pg.Streaming:
		return words + ", and doesn't stream", fmt.Sprintf("; %s leads", leader)
	case leader != "" && leader != s.Self:
		return words, fmt.Sprintf("; %s leads", leader)
	default:
		return words, ""
	}
}

// Within fits a member's advice to what is known of the whole cluster. It doesn't say that nothing needs to be done while the
// cluster has a problem, and for a trouble that follows from another it gives the remedy of that one.
func (b Brief) Within(member events.NodeName, a health.Assessment) Brief {
	if g, follows := a.CauseOf(b.Code, member); follows && g.Code == health.PlannedChange {
		b.Do = g.Remedy
	} else if follows {
		b.Do = g.Title + " " + g.Remedy
	}
	if a.Severity >= health.Warning && (b.NeedsNoAction() || b.Urgency == NotUrgent && !b.Trouble) {
		b.Urgency, b.Do = "", "See the cluster's problems."
	}
	return b
}

// withoutWhat removes from the first line of an assessment what the brief has said.
func (b Brief) withoutWhat(line string) string {
	return strings.Replace(line, " "+strings.TrimSuffix(b.What, ".")+", and ", " ", 1)
}

// beyond returns the assessment without the words that the brief of that member has already said.
func (b Brief) beyond(member events.NodeName, a health.Assessment) health.Assessment {
	return a.Reworded(func(p *health.Problem) {
		// The brief may be newer than the assessment, so a passing state may be worded differently.
		same := strings.HasPrefix(b.What, strings.TrimSuffix(p.Title, ".")) && p.Title != ""
		if same || p.Member == member && p.Code == health.MemberNotReady && !b.Trouble {
			p.Title, p.Cause, p.Remedy = "See above.", "", ""
		}
		if strings.Contains(b.Why, p.Cause) {
			p.Cause = ""
		}
		if strings.HasSuffix(b.Do, p.Remedy) {
			p.Remedy = ""
		}
	})
}
