package story

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Brief is a member's situation in three sentences, for somebody who has just been woken.
type Brief struct {
	What string `json:"what"`
	Why  string `json:"why"`
	Do   string `json:"do"`
	// Trouble: it may not pass by itself.
	Trouble bool `json:"trouble,omitempty"`
}

// BriefOf tells a state.
func BriefOf(s *fsm.State) Brief {
	if s.Phase == events.PhaseAside {
		return Brief{What: s.Last.Status, Why: s.Last.Reason.Text, Do: "Wait: it goes on by itself. That command with `--resume` watches, and with `--revert` goes back."}
	}
	b := Brief{What: string(s.Self) + " " + doing(s) + ".", Why: Plain(s.Last.Reason.Text)}
	for _, of := range []func(*fsm.State) (string, string){clusterTrouble, memberTrouble, consumerTrouble} {
		if why, do := of(s); do != "" {
			if why != "" && !strings.Contains(b.Why, why) {
				b.Why = why + "; " + b.Why
			}
			b.Do, b.Trouble = do, true
			return b
		}
	}
	switch rests := s.Phase == fsm.Leading || s.Phase == fsm.Following || s.Phase == fsm.Relaying; {
	case s.Settings.Pause:
		b.Do = "Maintenance mode is on, so nothing fails over: `regent resume` when the work is done."
	case !rests, s.Postgres.State.Advancing, s.Prepare.Since != 0:
		b.Do = "Wait: it goes on by itself."
	case s.Postgres.State.Data.GivenUp != nil:
		b.Do = "Nothing urgent. It gave up WAL when it rejoined: `regent list` says where the copy is."
	case s.Postgres.State.PendingRestart:
		b.Do = "Nothing urgent. Changed settings wait for `regent restart " + s.Scope + " --pending`."
	default:
		b.Do = "Nothing."
	}
	return b
}

// layers are what each caller adds to a failed connection, before the address and the cause, and a member's own name.
var layers = regexp.MustCompile("judge divergence: unavailable: |failed to connect to `[^`]*`: \\S+ \\S+ dial error: dial tcp |, I am \\S+$")

// Plain is a reason without what only a developer reads.
func Plain(reason string) string { return jargon.Replace(layers.ReplaceAllString(reason, "")) }

var jargon = strings.NewReplacer(
	"judge is under way", "its history is being compared with the leader's", "start-standby is under way", "PostgreSQL is starting",
	"switchover: to ", "a switchover was asked for, to ",
)

var phaseWords = map[fsm.Phase]string{
	fsm.Init: "is looking at the store and at PostgreSQL", fsm.Joining: "is finding its place in the cluster",
	fsm.Bootstrapping: "is creating the cluster", fsm.Cloning: "is copying the data", fsm.Starting: "is starting as a replica",
	fsm.Following: "is a replica", fsm.Rejoining: "is finding its way back as a replica", fsm.Racing: "is comparing with the others who is to lead",
	fsm.Promoting: "is becoming the primary", fsm.Leading: "is the primary", fsm.Relaying: "leads a standby cluster",
	fsm.Reviving: "is starting its crashed primary again", fsm.Demoting: "is giving up the lead", fsm.Restarting: "is restarting PostgreSQL",
	fsm.Stopping: "is shutting down", fsm.Stopped: "has shut down",
}

// Doing says what a member does in a phase, to follow its name.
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

// consumerTrouble is a loss that no operator has acknowledged.
func consumerTrouble(s *fsm.State) (why, do string) {
	losses := s.SlotLosses()
	if len(losses) == 0 {
		return "", ""
	}
	return "the " + losses[0].Finding(), losses[0].Remedy() + ", then `regent slots --acknowledge " + losses[0].Name + "`."
}

// clusterTrouble is what keeps the cluster from having a primary, and its remedy. No why: the decision's own reason says it.
func clusterTrouble(s *fsm.State) (why, do string) {
	const force = "If it is gone for good, `regent failover --candidate NAME` gives up what only it has."
	switch free := s.Store.Known && !s.Store.View.Leader.Locked() && !s.Settings.Pause; {
	case s.Phase == fsm.Stopped:
		return "", "Start the agent."
	case s.Store.DownSince != 0:
		return "the store doesn't answer: " + s.Store.Why,
			"Bring back a majority of the store's servers, or the network to them. Without it a primary stops when its lease ends, unless failsafe mode holds it."
	case s.Race.Orphan != "":
		return "", fmt.Sprintf("Start the agent of %s, or stop its PostgreSQL.", s.Race.Orphan)
	case free && (s.Race.Waits || strings.HasPrefix(s.Last.Status, "not promoting yet")):
		return s.Race.Verdict, "Start the member that is waited for. " + force
	case free && s.Store.View.Initialize.SystemID != "" && s.Memory.FreeWall != 0 && s.Wall-s.Memory.FreeWall > int64(s.Settings.LoopWait):
		return s.Race.Verdict, "Start the member that led last. " + force
	}
	return "", ""
}

// memberTrouble is the same for what ails this member.
func memberTrouble(s *fsm.State) (why, do string) {
	pg, me := s.Postgres.State, s.Member()
	reinit := fmt.Sprintf("`regent reinit %s %s`", s.Scope, s.Self)
	switch _, rule, _ := strings.Cut(s.Last.Reason.Rule, "/"); {
	case rule == "stuck" || rule == "data-broken":
		return "", "Save what you need of its data, then have it copied anew: " + reinit + "."
	case s.Stall.Cause == events.StallVolume:
		return s.Stall.Why, "Check that volume and the kernel's log. A primary is replaced after regent.stall_timeout if a replica can take over."
	case s.Stall.Cause == events.StallSessions:
		return s.Stall.Why, "Check PostgreSQL's log and its limits on processes, files and memory. " +
			"A primary is replaced after regent.stall_timeout if a replica can take over."
	case s.Stall.Cause == events.StallFull, strings.HasPrefix(pg.Why, "out of connections"):
		return "max_connections is used up", "End idle sessions, or raise max_connections. This causes no failover."
	case pg.Advancing:
		return "", ""
	case pg.Refused:
		return pg.Why, fmt.Sprintf("Make postgresql.authentication.superuser and pg_hba fit each other, then `regent reload %s %s`.", s.Scope, s.Self)
	case rule == "unresponsive" || pg.Hung:
		return pg.Why, "PostgreSQL hangs: look at the machine's disks and memory."
	case rule == "pause-after-failure" || rule == "again":
		return "", "Mend what the reason names; PostgreSQL's log says more. It is tried again by itself."
	case me.Stranded != "":
		return me.Stranded, "Bring back what it needs, or have it copied anew: " + reinit + "."
	case s.Phase == fsm.Leading && pg.SyncNames != "" && len(pg.Standbys) == 0:
		return "commits wait for a standby, and none is connected", "Bring a standby back, or switch synchronous_mode_strict off."
	case pg.ReplayBlockedBy != "":
		return "replay waits for the query of " + pg.ReplayBlockedBy,
			"Let the query finish, or end it with pg_terminate_backend. It is terminated if a change of primary needs this member."
	case pg.ReplayDelayed && !pg.Streaming:
		return "replay waits for recovery_min_apply_delay", "Nothing. PostgreSQL streams again when it has replayed the WAL that it has."
	case pg.ReplayPaused && !pg.Streaming && pg.Outgrown == "":
		return "replay is paused, and PostgreSQL asks for no stream meanwhile", "Resume it with pg_wal_replay_resume()."
	case rule == "judge-later", s.Phase == fsm.Following && pg.Ready && s.Store.View.Leader.Locked() && me.ReplicationState == "" && !s.Settings.Pause:
		return "", "If the leader is dead, wait: another one takes over when its lease ends. Else look at the network to it, and at PostgreSQL's log here."
	case me.Barred != "":
		return me.Barred, "Mend the watchdog: until then this member can't become the primary."
	case s.Journal != "":
		return "the journal can't be written: " + s.Journal, "Make room on the journal's disk."
	}
	return "", ""
}
