package story

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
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
}

// BriefOf summarizes a state.
func BriefOf(s *fsm.State) Brief {
	if s.Phase == events.PhaseAside {
		return Brief{Code: health.Suspended, What: s.Last.Status, Why: s.Last.Reason.Text,
			Do: "Wait: it continues by itself. Run that command with `--resume` to watch it, or with `--revert` to undo it."}
	}
	b := Brief{What: string(s.Self) + " " + doing(s) + ".", Why: withUpstreamName(s, Plain(s.Last.Reason.Text))}
	if t := health.TroubleOf(s); t.Code != "" {
		if t.Code == health.OutOfConnections || t.Code == health.AgentLoginRefused { // the last decision has nothing to do with it
			b.Why = t.Cause
		} else if t.Cause != "" && !strings.Contains(b.Why, t.Cause) {
			b.Why = t.Cause + "; " + b.Why
		}
		b.Do, b.Trouble, b.Code = t.Remedy, true, t.Code
		return b
	}
	switch rests := s.Phase == fsm.Leading || s.Phase == fsm.Following || s.Phase == fsm.Relaying; {
	case s.Settings.Pause:
		b.Do = "Run `regent resume` when the work is done."
	case !rests, s.Postgres.State.Advancing, s.Prepare.Since != 0:
		b.Do = cmp.Or(health.Standstill(s), "Wait: it continues by itself.")
	case s.Postgres.State.Data.GivenUp != nil:
		b.Do = "Nothing urgent. It discarded diverged WAL when it rejoined: `regent list` says where the copy is."
	case s.Postgres.State.PendingRestart:
		b.Do = "Nothing urgent. Changed settings wait for `regent restart " + s.Scope + " --pending`."
	default:
		b.Do = "Nothing."
	}
	return b
}

// withUpstreamName adds the upstream member's name to a reason that has only its address.
func withUpstreamName(s *fsm.State, reason string) string {
	for _, m := range s.Store.View.Members {
		if up, ok := m.Upstream(); ok && up.Addr() == s.Postgres.State.Upstream {
			return strings.Replace(reason, "streaming from "+up.Addr(), fmt.Sprintf("streaming from %s (%s)", m.Name, up.Addr()), 1)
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
func Plain(reason string) string { return jargon.Replace(layers.ReplaceAllString(reason, "")) }

var jargon = strings.NewReplacer(
	"judge is under way", "its history is being compared with the leader's", "start-standby is under way", "PostgreSQL is starting",
	"switchover: to ", "a switchover was asked for, to ",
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

func doing(s *fsm.State) string {
	words, pg, leader := Doing(s.Phase), s.Postgres.State, s.Store.View.Leader.Name
	switch {
	case s.Store.Known && s.Store.DownSince == 0 && leader == "" && s.Phase != fsm.Bootstrapping:
		return words + "; nobody leads"
	case s.Phase == fsm.Following && !pg.Streaming && (s.Store.DownSince != 0 || leader == s.Self):
		return words + ", doesn't stream, and doesn't know who leads"
	case s.Phase == fsm.Following && !pg.Streaming:
		return fmt.Sprintf("%s, and doesn't stream; %s leads", words, leader)
	case leader != "" && leader != s.Self:
		return fmt.Sprintf("%s; %s leads", words, leader)
	default:
		return words
	}
}

// Within keeps a member's brief from saying that nothing needs to be done while the cluster has a problem.
func (b Brief) Within(a health.Assessment) Brief {
	if a.Severity >= health.Warning && strings.HasPrefix(b.Do, "Nothing") {
		b.Do = "See the cluster's problems."
	}
	return b
}

// beyond returns the assessment without the words that the brief of that member has already said.
func (b Brief) beyond(member events.NodeName, a health.Assessment) health.Assessment {
	a.Problems = slices.Clone(a.Problems)
	for i := range a.Problems {
		p := &a.Problems[i]
		// The brief may be newer than the assessment, so a passing state may be worded differently.
		same := strings.HasPrefix(b.What, strings.TrimSuffix(p.Title, ".")) && p.Title != ""
		if same || p.Member == member && p.Code == health.MemberNotReady && !b.Trouble {
			p.Title, p.Cause, p.Remedy = "See above.", "", ""
		}
		if strings.Contains(b.Why, p.Cause) {
			p.Cause = ""
		}
		if p.Remedy == b.Do {
			p.Remedy = ""
		}
	}
	return a
}
