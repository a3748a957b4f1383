package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// streamWait is how long a request waits for its candidate to stream. After a restart of the primary standbys come back
// within wal_retrieve_retry_interval, which is 5 s under Patroni.
const streamWait = 6 * time.Second

// Refusal tells the operator why the request in that version of the failover key was refused.
type Refusal struct {
	Version events.Revision `json:"version"`
	Why     string          `json:"why"`
}

// switchoverRule accepts an operator's request for another leader.
func switchoverRule() rule {
	return rule{
		id: "switchover", trigger: SwitchoverAccepted,
		when: func(s *State) (bool, string) {
			ok, text, _ := s.checkSwitchover()
			return ok, text
		},
		do: func(e *effects) {
			_, text, to := e.checkSwitchover()
			f := e.view().Failover
			e.beginDemotion(DemoteWork{
				Why: text, Mode: "fast", HandOff: true, To: to, Asked: f.Candidate, Site: f.Site, Anyone: f.Leader == "", Planned: e.primaryUp(),
			})
		},
		status: func(s *State) string { return s.requestWord() + ": demoting myself" },
	}
}

// checkRequestRule observes PostgreSQL and reads the store before a request is refused. What the leader knows of its
// standbys may be a loop_wait old, and a candidate may have just connected.
func checkRequestRule() rule {
	return rule{
		id: "check-request", when: func(s *State) (bool, string) {
			f := s.view().Failover
			if wait, text := s.requestPostponed(); wait {
				return false, text
			}
			open := f.Pending() && s.whyRequestMissed() == "" && f.Version != s.Store.Answered
			checked := s.Postgres.At > s.Store.AskedAt && s.Store.Read > s.Store.AskedAt
			if !open || checked {
				return false, "the DCS and PostgreSQL have been read since the request"
			}
			return true, "an operator asked for another leader; checking which members can take over"
		},
		do: func(e *effects) {
			if e.Store.Read <= e.Store.AskedAt {
				e.readStore()
			}
			if e.Postgres.At <= e.Store.AskedAt {
				e.order(ObservePostgres{})
			}
		},
		status: leaderStatus,
	}
}

func refuseSwitchoverRule() rule {
	return rule{
		id: "refuse-switchover", when: func(s *State) (bool, string) {
			f := s.view().Failover
			_, text, to := s.checkSwitchover()
			if wait, text := s.requestPostponed(); wait {
				return false, text
			}
			if to != "" || !f.Pending() || f.Version == s.Store.Answered {
				return false, "nothing to refuse"
			}
			return true, text
		},
		do: func(e *effects) {
			_, why, _ := e.checkSwitchover()
			e.Store.Refusal = Refusal{Version: e.view().Failover.Version, Why: why}
			e.once(ClearFailover{Version: e.view().Failover.Version})
		},
		status: says("Cleaning up failover key"),
	}
}

// checkSwitchover checks the request in the failover key. If it can be granted, to is the successor. If not, a
// non-empty to is the candidate that the request waits for.
func (s *State) checkSwitchover() (ok bool, text string, to events.NodeName) {
	f := s.view().Failover
	if !f.Pending() { // a leader calls this in every step
		return false, "no switchover or failover was requested", ""
	}
	word := s.requestWord()
	kind := strings.TrimPrefix(word, "manual ")
	able := s.handover(s.pg().Standbys).Candidates()
	if f.Leader == "" && f.Candidate != "" {
		able = s.handover(s.pg().Standbys).Able() // the operator knows that it isn't synchronous
	}
	later, until := s.requestPostponed()
	v := s.view()
	v.Leader.Name = s.Self // only the leader calls this, even if the view doesn't show it yet
	_, no := succession.Judge(v, succession.Rules{Sync: s.syncKeyBinds(), Paused: s.Settings.Pause}, f)
	switch {
	case f.Version == s.Store.Answered:
		return false, "the request has been answered", ""
	case later:
		return false, until, ""
	case s.whyRequestMissed() != "":
		return false, s.whyRequestMissed(), ""
	case no == succession.WrongLeader:
		return false, fmt.Sprintf("%s: leader name does not match: %s != %s", word, f.Leader, s.Self), ""
	case no == succession.LeadsAlready:
		return false, word + ": I am already the leader, no need to " + kind, ""
	case no == succession.Unnamed:
		return false, strings.ToUpper(word[:1]) + word[1:] + " is possible only to a specific candidate in a paused state", ""
	case f.Leader != "" && !f.DropSlots && len(s.LocalSlots()) > 0:
		return false, word + ": " + succession.StaysBehind(s.LocalSlots()), ""
	case no == succession.NotSynchronous && s.Now < s.requestedAt().Add(streamWait) && slices.Contains(s.SuccessorsOnRequest(), f.Candidate):
		return false, fmt.Sprintf("%s: waiting for %s to become a synchronous standby", word, f.Candidate), f.Candidate
	case no == succession.NotSynchronous:
		m, _ := v.Member(f.Candidate)
		return false, fmt.Sprintf("%s candidate=%s does not match with sync_standbys=%s%s",
			word, f.Candidate, quorum.Join(v.Sync.Standbys, ","), quorum.HowToChoose(s.Settings.CrossSite, s.Settings.Site, m.Site)), ""
	case no == succession.NobodySynchronousInSite:
		return false, fmt.Sprintf("%s to the site %s: %s%s",
			word, f.Site, no, quorum.HowToChoose(s.Settings.CrossSite, s.Settings.Site, f.Site)), ""
	case no == succession.NobodyInSite:
		return false, fmt.Sprintf("%s to the site %s: %s", word, f.Site, no), ""
	}
	able = slices.DeleteFunc(able, func(n events.NodeName) bool { return !s.requestAllows(n) })
	keeping := slices.DeleteFunc(slices.Clone(able), func(n events.NodeName) bool { return s.wouldLoseSlots(n) != "" })
	switch {
	case len(keeping) > 0 || len(able) == 0:
		return s.chooseSuccessor(keeping)
	case s.Now < s.requestedAt().Add(streamWait):
		return false, fmt.Sprintf("%s: waiting for %s to copy the slots", word, able[0]), able[0]
	}
	return false, fmt.Sprintf(
		"%s: %s lacks the slot %s, whose consumer would miss changes; `regent slots` shows who has it, and --drop-slots overrides this",
		word, able[0], s.wouldLoseSlots(able[0])), ""
}

// narrowsQuorum reports whether this leader may keep standbys out of the quorum only because a failover can't rely on their votes.
// That is so if a member runs Patroni (S31), or is a delayed replica.
func (s *State) narrowsQuorum() bool {
	leads := s.Phase == Leading && s.primaryUp()
	delayed := s.someMember(func(m events.Member) bool { return m.ApplyDelay > 0 })
	return s.Settings.SyncQuorum && leads && (s.besidePatroni() || delayed)
}

// requestedStandby returns the candidate of a due switchover, if a narrowed quorum has to include it.
func (s *State) requestedStandby() events.NodeName {
	f := s.view().Failover
	if f.Leader != s.Self || f.Version == s.Store.Answered || !s.narrowsQuorum() {
		return ""
	}
	if later, _ := s.requestPostponed(); later || s.whyRequestMissed() != "" ||
		!slices.Contains(s.handover(s.pg().Standbys).Able(), f.Candidate) {
		return ""
	}
	return f.Candidate
}

// SuccessorsOnRequest returns the members that this leader would first make synchronous, if a switchover named one of them.
func (s *State) SuccessorsOnRequest() []events.NodeName {
	if !s.narrowsQuorum() {
		return nil
	}
	q := s.quorum()
	return slices.DeleteFunc(s.handover(s.pg().Standbys).Able(), func(n events.NodeName) bool {
		q.Requested = n
		picked, _ := q.Pick()
		return s.inSyncKey(n) || !quorum.Has(picked.Names, n)
	})
}

// requestAllows reports whether the request allows that member as the successor.
func (s *State) requestAllows(n events.NodeName) bool {
	f := s.view().Failover
	m := s.memberKey(n)
	byName := f.Candidate == "" || f.Candidate == n
	bySite := f.Site == "" || f.Site.Same(m.Site)
	return byName && bySite
}

// wouldLoseSlots names the slots that the requested switchover would lose at a member. An operator accepts that by a flag, or by
// asking for a failover.
func (s *State) wouldLoseSlots(n events.NodeName) string {
	if f := s.view().Failover; f.DropSlots || f.Leader == "" {
		return ""
	}
	m := s.memberKey(n)
	originals := s.SlotReports()
	if !s.pg().Ready { // which slots it has is unknown, so each one counts that the member reports on
		originals = slices.Clone(m.Slots)
		for i := range originals {
			originals[i].Lacks = ""
		}
	}
	return succession.LostSlots(originals, m)
}

// requestWord is Patroni's word for the request.
func (s *State) requestWord() string {
	if s.view().Failover.Leader != "" {
		return "switchover"
	}
	return "manual failover"
}

// chooseSuccessor picks checkSwitchover's result from the members that could take over. A member that doesn't stream
// when the primary stops never gets the end of its WAL. That would cause an outage, and then another leader than the
// requested one.
func (s *State) chooseSuccessor(able []events.NodeName) (ok bool, text string, to events.NodeName) {
	f, word := s.view().Failover, s.requestWord()
	i := slices.IndexFunc(able, s.receivesWAL)
	if i < 0 && len(able) > 0 {
		if s.Now < s.requestedAt().Add(streamWait) {
			return false, fmt.Sprintf("%s: waiting for %s to stream", word, able[0]), able[0]
		}
		// A failover may lose commits. An archive may supply the remaining WAL, and not every Patroni publishes that it uses
		// one.
		i = slices.IndexFunc(able, func(n events.NodeName) bool {
			m := s.memberKey(n)
			return f.Leader == "" || m.ReplicationState != "" || m.Regent == ""
		})
	}
	if i >= 0 {
		return true, fmt.Sprintf("%s: to %s, I am %s", word, able[i], s.Self), able[i]
	}
	text = word + ": no healthy members found, " + strings.TrimPrefix(word, "manual ") + " is not possible"
	for _, m := range s.view().Members {
		if m.Name == s.Self || !s.requestAllows(m.Name) {
			continue
		}
		// Standbys lag behind a busy primary while they reconnect, and for moments during a long checkpoint.
		h := s.handover(s.pg().Standbys)
		if s.primaryUp() && s.Now < s.steadySince().Add(streamWait) && h.TooFarBehind(m.Name, h.Flushed(m)) {
			return false, fmt.Sprintf("%s: waiting for %s to catch up", word, m.Name), m.Name
		}
		text += "; " + string(m.Name) + " " + s.obstacle(m)
	}
	return false, text, ""
}

// receivesWAL reports whether the member streams from this primary, directly or through a cascade. It is also true if
// there is no such stream to wait for.
func (s *State) receivesWAL(n events.NodeName) bool {
	if !s.primaryUp() {
		return true
	}
	for range s.view().Members { // replicatefrom tags may form a cycle
		m := s.memberKey(n)
		if m.Tags.NoStream || slices.ContainsFunc(s.pg().Standbys, func(st events.StandbyState) bool {
			return quorum.Same(st.Name, n) && (st.State == "streaming" || st.State == "catchup")
		}) {
			return true
		}
		if n = m.Tags.ReplicateFrom; n == "" || m.Regent != "" && m.ReplicationState == "" {
			break
		}
	}
	return false
}

// steadySince is when the primary was started, or ended the checkpoint before its stop.
func (s *State) steadySince() events.Instant {
	if s.InFlight(PrepareStop{}) {
		return s.Now
	}
	return max(s.Postgres.UpAt, s.Prepare.Done)
}

// requestedAt returns the earliest time at which the request could have been granted.
func (s *State) requestedAt() events.Instant {
	at := max(s.Store.AskedAt, s.steadySince())
	if t, err := time.Parse(time.RFC3339, s.view().Failover.ScheduledAt); err == nil {
		return max(at, s.instantOf(t.UnixNano()))
	}
	return at
}

// awaitsSuccessor reports whether the request is waiting for its candidate, and is neither granted nor refused yet.
func (s *State) awaitsSuccessor() bool {
	if s.Phase != Leading || !s.view().Failover.Pending() {
		return false
	}
	ok, _, to := s.checkSwitchover()
	return !ok && to != ""
}

// obstacle returns why the leader key can't be handed to the member.
func (s *State) obstacle(m events.Member) string {
	if why := s.handover(s.pg().Standbys).Obstacle(m); why != "" {
		return why
	}
	if s.situation().Outsider(m.Name) {
		return "is not a synchronous standby"
	}
	return "does not stream from " + string(s.Self)
}

// request returns the switchover or failover request that is due now. A scheduled one doesn't count.
func (s *State) request() events.FailoverRequest {
	f := s.view().Failover
	if !f.Pending() || f.ScheduledAt != "" || f.Version == s.Store.Answered {
		return events.FailoverRequest{}
	}
	return f
}

// answerRequest empties the failover key after a race, whichever candidate it names. Otherwise the request would demote
// the winner as soon as it leads.
func (e *effects) answerRequest() {
	f := e.view().Failover
	if !f.Pending() || f.ScheduledAt != "" {
		return
	}
	e.Store.Answered = f.Version
	e.once(ClearFailover{Version: f.Version})
}
