package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// What a member may conclude from silence (S25 to S29). A peer that doesn't answer, or can't say yet what it
// has, may have more than anybody who does. Who streamed until the leader's end leads without
// waiting for the silent: that is what a node's death costs anyway. Everybody else waits, for a time that
// is counted from when the leader key became free, whatever happens meanwhile.

// comebackWait is W: how long a race waits for members that may have more.
func (s *State) comebackWait() time.Duration { return max(s.Settings.TTL, 5*time.Second) }

// recoveryWait is the same for a member that is known to have more, or for whoever may be it.
func (s *State) recoveryWait() time.Duration {
	return max(s.Settings.PrimaryStartTimeout, s.comebackWait())
}

// lasted reports whether this member's server streamed until its leader's end, as far as is known: what is
// missing here then was on its way when the leader died. A stream that broke before shows by what the leader
// went on to publish.
func (s *State) lasted() bool {
	m, end := s.Memory, s.Postgres.StreamEnd
	// Without a word from the leader in this run its position is from before, and it may have written on since.
	if s.Store.HeardAt != 0 && s.pg().Received != 0 && m.Position <= s.position() {
		return true
	}
	late := min(s.Settings.LoopWait/2, time.Second) // what the leader wrote last may be heard after its end
	return end != 0 && end >= m.Since && s.Store.HeardAt <= end.Add(late)
}

// replaying: this member can't say yet how far its own WAL goes. A replay that stands still has to be ended by a
// promotion, so it is waited for only while it goes on.
func (s *State) replaying() bool {
	return s.pg().Replaying && s.Now < s.replayPatience()
}

func (s *State) replayPatience() events.Instant {
	up := s.Postgres.UpAt
	return min(max(s.Postgres.ReplayedAt, up).Add(s.comebackWait()), up.Add(s.recoveryWait()))
}

// complete reports whether nobody can have more that was acknowledged: this member has all that the last
// leader wrote before it stopped in order, or all that its commits waited for.
func (s *State) complete() bool {
	return s.hasFinal() || s.syncActive() && s.elected() && !s.keyDoubted()
}

// hasFinal: a position says that only on the leader's history. A server that somebody promoted gets beyond it on WAL of its own.
func (s *State) hasFinal() bool {
	f, timeline := s.view().Status.Final, s.pg().Timeline
	if f == nil || s.position() < f.LSN || timeline < f.Timeline || f.Open {
		return false
	}
	return quorum.Has(f.Holders, s.Self) || !s.Postgres.Wrote && timeline <= max(f.Timeline, s.view().History.Timeline())
}

// awaits tells whether the peer is waited for because it hasn't said all that it has, and until when.
func (s *State) awaits(p events.Peer) (bool, string) {
	limit, why := s.patienceWith(p)
	if limit == 0 || s.freeFor() >= limit {
		return false, ""
	}
	until := time.Unix(0, s.Memory.FreeWall).Add(limit).UTC().Format("15:04:05")
	return true, fmt.Sprintf("%s %s: it is waited for until %s UTC, or until an operator fails over to a member by name", p.Name, why, until)
}

// noteAwaited remembers who is waited for by its own answer. A host that is busy starting PostgreSQL may miss the next probe.
func (s *State) noteAwaited() {
	for _, p := range s.Race.Peers {
		if waits, _ := s.awaits(p); waits && p.Answered && !slices.Contains(s.Race.Awaited, p.Name) {
			s.Race.Awaited = append(slices.Clone(s.Race.Awaited), p.Name)
		}
	}
}

// waitsForSilence: it isn't what others have that keeps this member from leading, but what isn't known of them.
func (s *State) waitsForSilence() bool {
	few, _ := s.bereft()
	stray, _ := s.stray()
	return few || stray || slices.ContainsFunc(s.Race.Peers, s.unheardOf) || slices.ContainsFunc(s.Race.Peers, func(p events.Peer) bool {
		waits, _ := s.awaits(p)
		unproven, _ := s.unproven(p)
		return waits || unproven
	})
}

// patienceWith is how long the peer is waited for, counted from when the leader key became free, and why.
func (s *State) patienceWith(p events.Peer) (time.Duration, string) {
	f := s.view().Status.Final
	known := s.known(p.Name)
	switch {
	case p.Reachable && !p.AtLeast, s.complete(), !p.MayLead(), s.barredByTags(p.Name):
		return 0, ""
	case f != nil && quorum.Has(f.Holders, p.Name):
		return s.recoveryWait(), fmt.Sprintf("has all that the last leader wrote, up to %s, and this member doesn't", f.LSN)
	case known && s.forgotten():
		return s.recoveryWait(), "doesn't say what it has, and the store has forgotten the cluster"
	case !p.Reachable && !p.Answered && s.lasted() && s.registered(p.Name) && slices.Contains(s.Race.Awaited, p.Name):
		return s.comebackWait(), "was on its way back a moment ago, and is alive by its key in the store"
	case !p.Reachable && !p.Answered && (!known || s.lasted()):
		return 0, ""
	case !p.Reachable && !p.Answered && s.registered(p.Name):
		return s.recoveryWait(), "doesn't answer, though its agent is alive by its key in the store, and may have what this member lacks"
	case !p.Reachable && !p.Answered:
		return s.comebackWait(), "doesn't answer, and may have what this member lacks"
	case !s.behind(p) && (p.Yields != "" || s.lasted() && !p.AtLeast):
		return 0, ""
	case s.behind(p) && (p.Yields != "" || s.lasted()):
		return s.comebackWait(), fmt.Sprintf("has WAL up to %s on timeline %d, and its PostgreSQL is not up", p.Position, p.Timeline)
	case s.lasted() && !s.ranUntilTheEnd(p.Name):
		return 0, ""
	case s.lasted():
		return s.comebackWait(), "is recovering, and can't say yet how far its WAL goes"
	case s.behind(p) || s.Memory.Position > s.position():
		return s.recoveryWait(), "is recovering, and may have what this member is known to lack"
	case s.ranUntilTheEnd(p.Name): // also one that serves reads while it replays its own WAL
		return s.recoveryWait(), "ran until the last leader's end, and can't say yet how far its WAL goes"
	default:
		return s.comebackWait(), "can't say yet how far its WAL goes"
	}
}

// ranUntilTheEnd: the member led last, or its server ran while that leader did, as far as it published. One that had been
// down before has nothing that a replica lacks which streamed on.
func (s *State) ranUntilTheEnd(n events.NodeName) bool {
	return n == s.Memory.Leader || slices.ContainsFunc(s.Memory.Members, func(m events.Member) bool { return m.Name == n && m.State == "running" })
}

// known: the member is one now, or was when the cluster last had a leader.
func (s *State) known(n events.NodeName) bool {
	return s.registered(n) || slices.ContainsFunc(s.Memory.Members, func(m events.Member) bool { return m.Name == n })
}

// registered: the member's key is in the store, so its agent lives, or has died within the ttl. On a busy machine it
// may be slower to answer than anybody's patience.
func (s *State) registered(n events.NodeName) bool {
	_, there := s.view().Member(n)
	return there
}

// barredByTags: the member doesn't lead whatever it has, by what it last published.
func (s *State) barredByTags(n events.NodeName) bool {
	m, _ := s.peer(n)
	return m.Tags.NoFailover || m.Tags.FailoverPriority < 0
}

// final is where this leader's WAL has ended, for whoever comes next; nil: it didn't end in order.
func (s *State) final() *events.FinalPosition {
	d := s.Demote
	if d.End == 0 || s.Postgres.Led == 0 {
		return nil
	}
	f := &events.FinalPosition{LSN: d.End, End: d.End, Timeline: s.Postgres.Led, Holders: []events.NodeName{s.Self}, Planned: d.Planned, Open: d.Open}
	if d.Checkpoint != 0 {
		f.LSN, f.Timeline = d.Checkpoint, s.timelineAt(d.Checkpoint)
	}
	for _, st := range d.Standbys {
		if st.Flushed >= f.LSN && st.Name != s.Self && !d.Open {
			f.Holders = append(f.Holders, st.Name)
		}
	}
	return f
}

// timelineAt is the timeline that this leader's history was on at a position, as far as the store knows: a leader that was
// told to end right after its promotion has written nothing, and whoever has its parent's WAL has everything.
func (s *State) timelineAt(at events.LSN) events.Timeline {
	if h := s.view().History; h.Timeline() == s.Postgres.Led {
		for _, l := range h.Lines {
			if at <= l.LSN {
				return l.Timeline
			}
		}
	}
	return s.Postgres.Led
}

// racesBlind: this agent ends, and a Patroni could lead. It doesn't read where this leader's WAL has ended, so what
// holds it back is a leader key that is left to expire; this member may be back before.
func (s *State) racesBlind() bool {
	return s.Phase == Stopping && !s.syncActive() && slices.ContainsFunc(s.view().Members, func(m events.Member) bool {
		return m.Name != s.Self && m.Regent == "" && m.APIURL != "" && !m.Tags.NoFailover
	})
}

// waitDeadlines are the ends of the waits of this file, of a leader's stay, of a standby leader's pauses, and of the time
// in which others may lead a cluster that the store has forgotten.
func (s *State) waitDeadlines() []SetTimer {
	d := []SetTimer{{"remote", s.Relay.JudgeAt}, {"relay", s.Relay.RetryAt}}
	if s.Phase == Leading && s.Shutdown != "" {
		d = append(d, SetTimer{"stay", s.stayEnd()})
	}
	if s.pg().Replaying {
		d = append(d, SetTimer{"replay", s.replayPatience()})
	}
	if s.Store.ReplacedAt != 0 {
		d = append(d, SetTimer{"replaced", s.replacedUntil()})
	}
	if s.Phase == Rejoining && len(s.Requests) > 0 {
		d = append(d, SetTimer{"asked", s.Requests[0].At.Add(rejoinedWithin)})
	}
	if s.Phase == Joining && s.Memory.Free != 0 {
		d = append(d, SetTimer{"claim", s.Memory.Free.Add(s.comebackWait())})
	}
	return d
}
