package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

const (
	// probeTimeout bounds the questions to the peers; a dead host must not be waited out (S16).
	probeTimeout = 300 * time.Millisecond
	// patientProbe is the same for a member that can't lead without the answers.
	patientProbe = time.Second
	// leftTimeout is the same where maintenance mode left a primary without its agent and without a
	// deadline: to take its silence for its end would make two.
	leftTimeout = 3 * time.Second
	// raceRetry is when a race that could not be decided is run again.
	raceRetry = 200 * time.Millisecond
	// keptRetry is the same while the living primary is followed: that may take hours.
	keptRetry = time.Second
	// headStart is what a peer of equal position and better rank is given.
	headStart = 300 * time.Millisecond
)

// racingRules: detach from the old primary, ask the peers, and take the key if
// nobody is better. Rank orders who starts first; the guarded write decides (S14, S16).
func racingRules() []rule {
	return []rule{
		shutdownRule(), foreignRule(), toleratedRule(), pausedForeignRule(), rogueRule(), postgresLostRule(), outgrownRule(), relayRule(), claimRule(needed),
		{
			id: "won", trigger: RaceWon,
			when: func(s *State) (bool, string) {
				if !s.believes() {
					return false, "the leader key is not confirmed as ours"
				}
				return true, "the leader key is ours"
			},
			do: func(e *effects) {
				e.answerWish()
				e.promote()
			},
			status: func(*State) string { return "promoted self to leader by acquiring session lock" },
		},
		{
			id: "lost", trigger: RaceLost,
			when: func(s *State) (bool, string) {
				dead, _ := s.leaderDead()
				return s.otherLeads() && !dead && !s.InFlight(SeizeLeader{}), "leader is " + orNone(string(s.leader().Name))
			},
			do:     func(e *effects) { e.endRace() },
			status: func(*State) string { return "following new leader after trying and failing to obtain lock" },
		},
		{
			id: "abandoned", trigger: RaceAbandoned,
			when: func(s *State) (bool, string) {
				ok, text := s.mayRace()
				if ok || s.busy() {
					return false, "this member may lead"
				}
				return true, text
			},
			do: func(e *effects) { e.endRace() },
		},
		voteRule(),
		{
			id: "asking", when: func(s *State) (bool, string) {
				switch {
				case s.busy() && s.Race.Kept:
					return true, "following the living primary again"
				case s.busy() && s.Race.Source != "":
					return true, "getting from " + string(s.Race.Source) + " what this member lacks"
				case s.busy():
					return true, "leaving the old upstream before voting"
				case s.InFlight(ProbePeers{}):
					return true, "asking the peers for their positions"
				case s.InFlight(AcquireLeader{}), s.InFlight(SeizeLeader{}):
					return true, "taking the leader key"
				case s.Store.Read < s.Race.Began && s.Race.Stage == raceJudge:
					return true, "reading the store once more"
				case s.Race.Stage == raceWait && s.Now < s.Race.RetryAt:
					return true, s.Race.Verdict
				default:
					return false, "all answers are in"
				}
			},
			do: func(e *effects) {
				if e.Race.Stage == raceJudge && e.Store.Read < e.Race.Began {
					e.refresh()
				}
			},
			status: raceStatus,
		},
		{
			id: "ask", when: func(s *State) (bool, string) {
				return told(s.Race.Stage == raceDetach || s.Race.Stage == raceWait, "asking everybody for positions of now", "everybody has been asked")
			},
			do:     func(e *effects) { e.probe() },
			status: raceStatus,
		},
		{
			id: "leave-again", when: func(s *State) (bool, string) {
				return told(s.Race.Kept && s.alivePrimary() == "", "the primary that was followed again is gone", "it isn't followed, or lives")
			},
			do:     func(e *effects) { e.beginRace() },
			status: raceStatus,
		},
		{
			id: "defer", when: func(s *State) (bool, string) {
				better, text := s.betterThanMe()
				return better, text
			},
			do: func(e *effects) {
				_, e.Race.Verdict = e.betterThanMe()
				e.Race.Waits = e.waitsForSilence() || e.awaitsPlannedEnd()
				e.noteAwaited()
				e.Race.Orphan = e.alivePrimary()
				e.Race.Stage, e.Race.RetryAt = raceWait, e.Now.Add(min(max(raceRetry, e.freeFor()/20), time.Second))
				if lacks, _ := e.lacksVotes(); lacks && e.phaseAge() < raceRetry {
					e.Race.RetryAt = e.Now.Add(voteRetry)
				}
				switch {
				case e.Race.Waits:
					e.Race.Ahead = 0
				case e.Race.Ahead == 0:
					e.Race.Ahead = e.Now
				}
				e.keepOrphan()
				e.catchUp()
			},
			status: raceStatus,
		},
		caughtUpRule(),
		{
			id: "head-start", when: func(s *State) (bool, string) {
				first, text := s.outranked()
				return first && !s.Race.Deferred, text
			},
			do: func(e *effects) {
				_, e.Race.Verdict = e.outranked()
				e.Race.Deferred = true
				e.Race.Stage, e.Race.RetryAt = raceWait, e.Now.Add(headStart)
			},
			status: raceStatus,
		},
		{
			id: "take", when: always("nobody who answered is better placed"),
			do: func(e *effects) {
				e.Race.Stage = raceAcquire
				if e.otherLeads() {
					e.seize()
				} else {
					e.acquire()
				}
			},
			status: raceStatus,
		},
	}
}

// beginRace detaches from the old primary first: what it might still send must not
// change our position after the vote.
func (e *effects) beginRace() {
	former, ahead := e.pg().ConfiguredUpstream, e.Race.Ahead
	if e.Race.Kept || e.Race.Source != "" {
		former = e.Race.Former
	}
	e.Race = RaceWork{Stage: raceDetach, Began: e.Now, Former: former, Ahead: ahead}
	if e.called() {
		e.leaveForVote()
	} else {
		e.operate(Follow{})
	}
}

// keepOrphan follows a primary again that maintenance mode has left without its agent and without
// a deadline. It serves on, and nobody can take over, for as long as it lives: what it
// acknowledges would be lost with it. This member was its standby until the race began, so no
// history is to be judged.
func (e *effects) keepOrphan() {
	left := e.Pause.Left
	if left == nil || left.Name != e.Race.Orphan {
		return
	}
	up, ok := left.Upstream()
	switch {
	case !ok || e.Race.Former != up.Addr():
	case e.abstains() && e.Vote.Stage != voteAssumed: // only another version of the sync key ends a vote (S31)
	case e.Race.Kept:
		e.Race.RetryAt = e.Now.Add(keptRetry)
	default:
		e.Race.Kept, e.Vote = true, Vote{} // a standby that had an upstream had given none
		e.operate(Follow{Upstream: &up})
	}
}

// staleRace forgets the answers of a race after a freeze: while this member stood
// still, a primary may have come and gone (S16, S24).
func (e *effects) staleRace() {
	if e.Phase == Racing && e.Race.Stage != raceDetach {
		e.Race.Stage, e.Race.RetryAt, e.Race.Probe, e.Race.Peers = raceWait, e.Now, events.ActionID{}, nil
		e.Race.Verdict = "time has jumped, so what the peers said is old"
	}
}

// probe asks everybody, and reads the store linearizably beside it (S17).
func (e *effects) probe() {
	e.Race.Stage, e.Race.Peers, e.Race.Began = raceJudge, nil, e.Now
	e.Race.Sync = e.view().Sync.Version
	e.refresh()
	left, timeout := e.Pause.Left, probeTimeout
	if !e.lasted() && !e.complete() {
		timeout = patientProbe // it will not lead without an answer, or a longer wait
	}
	peers := slices.DeleteFunc(addresses(e.Peers()), func(p PeerAddr) bool { return left != nil && p.Name == left.Name })
	if left != nil {
		addr := PeerAddr{Name: left.Name, APIURL: left.APIURL}
		if up, ok := left.Upstream(); ok {
			addr.Postgres, timeout = &up, leftTimeout
		}
		peers = append(peers, addr)
	}
	if o := e.Store.Ousted; o != nil && o.APIURL != "" && !slices.ContainsFunc(peers, func(p PeerAddr) bool { return p.Name == o.Name }) {
		peers = append(peers, PeerAddr{Name: o.Name, APIURL: o.APIURL})
	}
	if e.otherLeads() { // a takeover doesn't wait for those who are known to be silent
		peers = slices.DeleteFunc(peers, func(p PeerAddr) bool { return e.Hears(p.Name).Since != 0 || !e.registered(p.Name) })
	}
	if e.Race.Source != "" {
		e.order(ObservePostgres{}) // our own position grows
	}
	e.Race.Probe = e.order(ProbePeers{Peers: peers, Timeout: timeout})
}

// betterThanMe tells whether this member must leave the key to another, or to nobody.
func (s *State) betterThanMe() (bool, string) {
	for _, bars := range []func() (bool, string){s.lacksVotes, s.lacksPlannedEnd, s.outdatedKey} {
		if barred, why := bars(); barred {
			return true, why
		}
	}
	f, mine := s.wish(), s.position()
	// A failover may cost what the candidate doesn't have: the operator said so. A
	// switchover promises that nothing is lost, so positions count above its wish.
	word := f.Leader == ""
	for _, p := range s.Race.Peers {
		complete := p.Position >= mine && p.Timeline >= s.pg().Timeline
		if !word && (s.excluded(p.Name) || s.outvoted(p) || s.peerReplaced(p)) || s.unfit(p.Name) {
			continue // it can't have what it was asked for
		}
		if f.Candidate == p.Name && p.Name != s.Self && p.Reachable && p.MayLead() && (word || complete) {
			return true, fmt.Sprintf("an operator asked for %s, which is healthy", p.Name)
		}
	}
	for _, p := range s.Race.Peers {
		waits, until := s.awaits(p)
		spares, why := s.sparesFirst(p)
		unproven, what := s.unproven(p)
		switch {
		case spares && s.chosen() && s.syncActive():
			return true, why
		case !p.Primary && (s.excluded(p.Name) || s.peerReplaced(p) || s.formerLeader(p) || s.outvoted(p)):
			// It can't lead, or what it has beyond ours was never acknowledged.
		case waits && !(word && f.Candidate == s.Self):
			return true, until
		case unproven && !(word && f.Candidate == s.Self):
			return true, what
		case !p.Reachable:
		case p.Primary:
			return true, fmt.Sprintf("Primary (%s) is still alive", p.Name)
		case f.Candidate == s.Self && word:
		case spares:
			return true, why
		case !p.MayLead():
		case f.Leader == s.Self && f.Candidate == "" && !s.unfit(p.Name) && p.Position >= mine && p.Timeline >= s.pg().Timeline:
			return true, fmt.Sprintf("an operator asked for another leader than %s, and %s can take over", s.Self, p.Name)
		case s.outwaited(p):
			// What it has is given up, within the bound that the operator set.
		case s.lagging(p.Position):
			// Its own rule keeps it from leading, whatever its timeline: waiting for it would be for ever.
			// In synchronous mode it may lead, but has nothing more that was acknowledged.
		case p.Timeline > s.pg().Timeline && s.pg().Timeline != 0:
			return true, fmt.Sprintf("%s is on timeline %d, this member on %d", p.Name, p.Timeline, s.pg().Timeline)
		case p.Position > mine && p.Timeline >= s.pg().Timeline:
			return true, fmt.Sprintf("Wal position of %s is ahead of my wal position (%s, %s)", p.Name, p.Position, mine)
		}
	}
	if f.Candidate == s.Self {
		return false, "an operator asked for this member"
	}
	if few, text := s.bereft(); few {
		return true, text
	}
	if stray, text := s.stray(); stray {
		return true, text
	}
	if s.tooFarBehind(s.Self, mine) {
		return true, fmt.Sprintf("My wal position exceeds maximum replication lag (%d bytes behind)", int64(s.view().Status.Optime)-int64(mine))
	}
	if known := s.view().History.Timeline(); s.Settings.CheckTimeline && !s.standby() && s.pg().Timeline != 0 && s.pg().Timeline < known {
		return true, fmt.Sprintf("My timeline %d is behind last known cluster timeline %d", s.pg().Timeline, known)
	}
	return false, "nobody who answered is ahead"
}

// lagging: a member at that position misses more than maximum_lag_on_failover allows.
func (s *State) lagging(at events.LSN) bool {
	// In a standby cluster nothing is lost by that: the remote sends it again.
	return !s.standby() && int64(s.view().Status.Optime)-int64(at) > s.Settings.MaximumLagOnFailover
}

// tooFarBehind: the lag keeps the member from leading. Whom the sync key names has all that was
// acknowledged, however much more the primary had written.
func (s *State) tooFarBehind(n events.NodeName, at events.LSN) bool {
	return s.lagging(at) && (!s.syncActive() || !s.inSync(n))
}

// alivePrimary is a peer that answered as a primary while nobody leads; empty: none did.
func (s *State) alivePrimary() events.NodeName {
	for _, p := range s.Race.Peers {
		if p.Reachable && p.Primary {
			return p.Name
		}
	}
	return ""
}

// outsider: synchronous mode keeps the member from leading.
func (s *State) outsider(n events.NodeName) bool { return s.syncActive() && !s.inSync(n) }

// excluded: a key keeps the member from taking the lead, so nobody waits for it.
func (s *State) excluded(n events.NodeName) bool { return s.outsider(n) || s.leftOut(n) }

// formerLeader: the peer was the leader that this synchronous standby had everything from.
// Being ahead means that it has what no client was told of.
func (s *State) formerLeader(p events.Peer) bool {
	k := s.view().Sync
	return s.syncActive() && quorum.Same(k.Leader, p.Name) && quorum.Has(k.Standbys, s.Self) && s.behind(p)
}

// behind reports whether the peer has WAL that this member lacks.
func (s *State) behind(p events.Peer) bool {
	return p.Position > s.position() && p.Timeline >= s.pg().Timeline
}

// outranked tells whether a peer with the same position goes first: whoever lacks fewer logical slots, then whoever has much
// less to replay, then by failover_priority, then whose replay no query blocks, then by name.
func (s *State) outranked() (bool, string) {
	for _, p := range s.Race.Peers {
		if !p.Reachable || p.Primary || !p.MayLead() || s.excluded(p.Name) || s.peerReplaced(p) || p.Position != s.position() || p.Timeline != s.pg().Timeline {
			continue
		}
		if s.unfit(p.Name) && s.Unfit.Count == 0 {
			continue
		}
		order := cmp.Or(
			cmp.Compare(s.Unfit.Count, 0), // whoever failed lets the others go first
			cmp.Compare(s.missingSlots(s.Self), s.missingSlots(p.Name)),
			servesSooner(p.Replayed, s.pg().Replayed),
			cmp.Compare(p.Tags.FailoverPriority, s.Settings.Tags.FailoverPriority),
			compareFlags(s.pg().ReplayBlockedBy != "", p.ReplayBlocked),
			cmp.Compare(s.Self, p.Name),
		)
		if order > 0 && s.wish().Candidate != s.Self {
			return true, fmt.Sprintf("%s has the same position and goes first", p.Name)
		}
	}
	return false, "no peer of equal position goes first"
}

// answerWish empties the request key after a race, whoever was wished for: left
// standing, it would depose the winner as soon as it leads.
func (e *effects) answerWish() {
	f := e.view().Failover
	if !f.Pending() || f.ScheduledAt != "" {
		return
	}
	e.Store.Answered = f.Version
	e.once(ClearFailover{Version: f.Version})
}

func raceStatus(s *State) string {
	lacks, _ := s.lacksVotes()
	switch {
	case s.Race.Waits, lacks && s.Race.Verdict != "" && !slices.ContainsFunc(s.Race.Peers, s.behind):
		return "not promoting yet: " + s.Race.Verdict
	case s.Race.Verdict != "":
		return "following a different leader because i am not the healthiest node"
	}
	return "comparing with the other members"
}
