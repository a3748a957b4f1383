package story

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Sentence describes an event in a few words. It knows every kind. A nil event stands for one of a newer version.
func Sentence(e events.Event) string {
	for _, tell := range []func(events.Event) string{agentSentence, storeSentence, postgresSentence, requestSentence, failsafeSentence} {
		if s := tell(e); s != "" {
			return s
		}
	}
	return "an event that this version doesn't know"
}

func agentSentence(e events.Event) string {
	switch e := e.(type) {
	case events.AgentStarted:
		return fmt.Sprintf("agent %s started in cluster %s, version %s", e.Node, e.Scope, e.Version)
	case events.Tick:
		return "heartbeat"
	case events.TimerFired:
		return "timer " + e.Name + " fired"
	case events.Reconsider:
		return "and then"
	case events.TimeJumped:
		return "the agent or its host was frozen for " + short(e.By)
	case events.JournalDegraded:
		if e.Why == "" {
			return "the journal can be written again"
		}
		return "the journal can't be written: " + e.Why
	case events.ShutdownRequested:
		return "asked to end by " + e.By
	case events.ConfigChanged:
		if e.Unusable != "" {
			return "the dynamic configuration can't be applied here: " + e.Unusable + sourceOf(e)
		}
		return fmt.Sprintf("settings changed: ttl %s, loop_wait %s, retry_timeout %s",
			short(e.Settings.TTL), short(e.Settings.LoopWait), short(e.Settings.RetryTimeout)) + sourceOf(e)
	case events.PauseChanged:
		if e.Paused {
			return "maintenance mode switched on"
		}
		return "maintenance mode switched off"
	case events.ActionFinished:
		return finished(e)
	default:
		return ""
	}
}

func finished(e events.ActionFinished) string {
	s := e.Action + " " + string(e.Class)
	if e.Why != "" {
		s += ": " + e.Why
	}
	if d := e.Result.Divergence; d != nil {
		s += fmt.Sprintf(" (%s: %s)", d.Verdict, d.Why)
	}
	if g := e.Result.GivenUp; g != nil {
		s += "; lost: " + g.Loss()
	}
	if c := e.Result.Choices; c != nil {
		for _, p := range c.Pins {
			if p.Pin != 0 {
				s += fmt.Sprintf("; pinned to timeline %d", p.Pin)
			}
		}
		for _, h := range c.Holds {
			if h.Hold {
				s += "; the copy of slot " + h.Slot + " needs the primary to hold catalog rows"
			}
		}
	}
	return s
}

func storeSentence(e events.Event) string {
	switch e := e.(type) {
	case events.ClusterObserved:
		return clusterSentence(e.View)
	case events.DCSUnavailable:
		return "the store stopped answering: " + e.Why
	case events.DCSRestored:
		return "the store answers again"
	case events.DCSReplaced:
		return "the store has been replaced by a different one: " + e.Why
	case events.LeaseAcquired:
		return fmt.Sprintf("acquired the leader key at revision %d", e.Revision)
	case events.LeaseRenewed:
		return fmt.Sprintf("lease renewed for %s, keys %s", short(e.TTL), strings.Join(e.Keys, ", "))
	case events.RenewalFailed:
		return fmt.Sprintf("renewal got no answer (%s): %s", e.Class, e.Why)
	case events.LeaseLost:
		if e.By != "" {
			return fmt.Sprintf("%s says that version %d of the leader lock was replaced", e.By, e.Version)
		}
		return "lease lost: " + string(e.Cause)
	case events.PeerObserved:
		return peerSentence(e.Peer)
	default:
		return ""
	}
}

func clusterSentence(v events.ClusterView) string {
	leader := "nobody leads"
	if v.Leader.Locked() {
		leader = string(v.Leader.Name) + " leads"
	}
	s := fmt.Sprintf("store at revision %d: %s, %d member%s", v.Revision, leader, len(v.Members), Plural(len(v.Members)))
	if f := v.Failover; f.Pending() {
		s += fmt.Sprintf(", requested: %s to %s", orAnyone(f.Leader), target(f.Candidate, f.Site))
	}
	return s
}

func orAnyone(n events.NodeName) string { return cmp.Or(string(n), "anyone") }

// target says whom a switchover request asks for.
func target(candidate events.NodeName, site events.Site) string {
	if candidate == "" && site != "" {
		return "anyone in site " + string(site)
	}
	return orAnyone(candidate)
}

func peerSentence(p events.Peer) string {
	if !p.Reachable {
		return fmt.Sprintf("%s doesn't answer: %s", p.Name, p.Why)
	}
	role := "a replica"
	if p.Primary {
		role = "a primary"
	}
	return fmt.Sprintf("%s answers: %s, %s, timeline %d, at %s", p.Name, p.State, role, p.Timeline, p.Position)
}

func postgresSentence(e events.Event) string {
	switch e := e.(type) {
	case events.PostgresObserved:
		return observedSentence(e.State)
	case events.PostgresUp:
		return fmt.Sprintf("PostgreSQL accepts connections (pid %d)", e.PID)
	case events.PostgresDown:
		return downSentence(e)
	case events.PrimaryStartTimeout:
		return "primary_start_timeout is over"
	case events.FenceBegun:
		return "the keeper stops PostgreSQL by itself: " + e.Why
	case events.KeeperLost:
		return keeperLoss(e)
	case events.KeeperFound:
		s := "found the keeper"
		if e.PID != 0 {
			s += fmt.Sprintf(", PostgreSQL runs (pid %d)", e.PID)
		}
		if e.Armed {
			s += ", armed"
		}
		if e.Adopted {
			s += ", adopted"
		}
		return s
	case events.UnexpectedPrimary:
		return fmt.Sprintf("PostgreSQL was promoted outside the agent, timeline %d", e.Timeline)
	case events.CleanShutdown:
		return fmt.Sprintf("PostgreSQL has written its last checkpoint, which ends at %s", e.End)
	case events.StopAdvanced:
		if e.Killed {
			return "PostgreSQL is killed; its processes hang in the kernel and will not run again"
		}
		return "the shutdown is making progress"
	case events.StallChanged:
		return stallSentence(e)
	case events.WalReceiverEnded:
		return "streaming ended from " + orNowhere(e.Upstream)
	case events.PulseChanged:
		return heartbeatSentence(e)
	case events.OutageMeasured:
		return "takes writes after an outage of " + short(e.Length())
	case events.SyncLost:
		return fmt.Sprintf("lost the %s standby %s", e.Mode, e.Standby)
	default:
		return ""
	}
}

func sourceOf(e events.ConfigChanged) (text string) {
	if e.Source != "" {
		text = "; using " + e.Source
	}
	if len(e.Kept) > 0 {
		text += "; malformed, and kept as before: " + strings.Join(e.Kept, ", ")
	}
	return text
}

func stallSentence(e events.StallChanged) string {
	switch {
	case e.Cause == "" && e.Hangs != "":
		return "health checks fail: " + e.Hangs
	case e.Cause == "":
		return "PostgreSQL is no longer stalled"
	case e.Failed:
		return e.Why + ", for regent.stall_timeout"
	default:
		return e.Why
	}
}

func downSentence(e events.PostgresDown) string {
	how := fmt.Sprintf("exit code %d", e.Code)
	if e.Signal != 0 {
		how = fmt.Sprintf("signal %d", e.Signal)
	}
	whose := "unexpectedly"
	switch {
	case e.Fenced:
		whose = "fenced"
	case e.Ours:
		whose = "as asked"
	}
	return fmt.Sprintf("PostgreSQL is down %s (pid %d, %s)", whose, e.PID, how)
}

func observedSentence(p events.PostgresState) string {
	switch {
	case !p.Running && p.Data.Content != events.DataCluster:
		return "PostgreSQL is down, the data directory is " + p.Data.Content
	case !p.Running:
		return "PostgreSQL is down (" + p.Data.ControlState + ")"
	case !p.Ready:
		return "PostgreSQL runs and doesn't answer: " + p.Why
	case !p.InRecovery:
		return fmt.Sprintf("PostgreSQL is a primary, timeline %d, at %s, %d standbys", p.Timeline, p.Position, len(p.Standbys))
	}
	how := "not streaming"
	if p.Streaming {
		how = "streaming from " + orNowhere(p.Upstream)
	}
	return fmt.Sprintf("PostgreSQL is a standby, timeline %d, at %s, %s", p.Timeline, max(p.Received, p.Replayed), how)
}

func orNowhere(s string) string {
	return cmp.Or(s, "an unknown upstream")
}

func askedBy(client string) string {
	if client == "" {
		return ""
	}
	return ", by the client " + client
}

func requestSentence(e events.Event) string {
	switch e := e.(type) {
	case events.SwitchoverRequested:
		return fmt.Sprintf("switchover requested from %s to %s", orAnyone(e.From), target(e.To, e.Site)) + askedBy(e.By)
	case events.FailoverRequested:
		return "failover requested to " + orAnyone(e.To) + askedBy(e.By)
	case events.RestartRequested:
		if e.Schedule != nil {
			return "restart requested for " + e.Schedule.At
		}
		return "restart requested"
	case events.LeaderRequestRefused:
		if e.Command != "" {
			return e.Why + askedBy(e.By)
		}
		return "rejected a switchover or failover request: " + e.Why
	case events.RemovalRequested:
		return "removal of member " + string(e.Member) + " requested"
	case events.RestartWithdrawn:
		return "scheduled restart withdrawn"
	case events.ReinitRequested:
		return "reinitialization requested"
	default:
		return ""
	}
}

func failsafeSentence(e events.Event) string {
	switch e := e.(type) {
	case events.FailsafeAsked:
		return failsafeRequest(e)
	case events.FailsafeAnswered:
		if e.Accepted {
			return fmt.Sprintf("%s promised not to lead", e.Member)
		}
		return fmt.Sprintf("%s didn't promise not to lead: %s", e.Member, e.Why)
	default:
		return ""
	}
}

// short rounds a duration for display.
func short(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	default:
		return d.Round(time.Millisecond).String()
	}
}

func heartbeatSentence(e events.PulseChanged) string {
	switch {
	case e.Pulse == events.PulseGone:
		return fmt.Sprintf("%s's agent and PostgreSQL refuse connections", e.Member)
	case e.Pulse == events.PulseSilent:
		return fmt.Sprintf("%s is unreachable", e.Member)
	case e.Pulse == events.PulseServes:
		return fmt.Sprintf("%s's agent sends no heartbeats, and its PostgreSQL answers", e.Member)
	case e.Elects != 0:
		return fmt.Sprintf("%s reports that the leader lock is free, and asks for votes", e.Member)
	case e.Misses != "":
		return fmt.Sprintf("%s reports that %s is unreachable", e.Member, e.Misses)
	default:
		return fmt.Sprintf("%s sends heartbeats", e.Member)
	}
}

func keeperLoss(e events.KeeperLost) string {
	if e.Hung == nil {
		return "lost the keeper: " + e.Why
	}
	return fmt.Sprintf("gave up the keeper, which had not answered for %s: %s", short(e.Hung.For), fsm.ReplacesKeeper(*e.Hung))
}

func failsafeRequest(e events.FailsafeAsked) string {
	text := fmt.Sprintf("%s, which cannot reach the store, asks for a promise not to lead", e.From)
	if refusal := fsm.ReplacedSender(e); refusal != "" {
		return text + ", but " + refusal
	}
	return text
}
