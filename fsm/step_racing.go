package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/succession"
)

// racingRules detach from the old primary, ask the peers, and take the leader key if no peer is better. Rank decides
// who tries first, and the guarded write decides who wins (S14, S16).
func racingRules() []rule {
	return []rule{
		shutdownRule(), foreignRule(), displacedRule(), toleratedRule(), pausedForeignRule(), rogueRule(),
		postgresLostRule(), outgrownRule(), relayRule(), claimRule(fromTheStart),
		{
			id: "won", trigger: RaceWon,
			when: func(s *State) (bool, string) {
				if !s.mayActAsLeader() {
					return false, "this member does not hold a confirmed leader lock"
				}
				return true, "this member holds the leader lock"
			},
			do: func(e *effects) {
				e.promote() // first, because an operator's request may be what admits this member
				e.answerRequest()
			},
			status: says("promoted self to leader by acquiring session lock"),
		},
		{
			id: "lost", trigger: RaceLost,
			when: func(s *State) (bool, string) {
				dead, _ := s.takeover().LeaderDead()
				return s.otherLeads() && !dead && !s.InFlight(SeizeLeader{}), "leader is " + orNone(s.leaderName())
			},
			do:     (*effects).endRace,
			status: says("following new leader after trying and failing to obtain lock"),
		},
		{
			id: "abandoned", trigger: RaceAbandoned,
			when: func(s *State) (bool, string) {
				ok, text := s.mayRace()
				if ok || s.operationRuns() {
					return false, "this member may lead"
				}
				return true, text
			},
			do: (*effects).endRace,
		},
		voteRule(),
		{
			id: "asking", when: func(s *State) (bool, string) {
				switch {
				case s.operationRuns() && s.Race.Kept:
					return true, "following the former primary again, which is still running"
				case s.operationRuns() && s.Race.Source != "":
					return true, "connecting to " + string(s.Race.Source) + " for the WAL that this member lacks"
				case s.operationRuns():
					return true, "detaching from the old upstream before voting"
				case s.InFlight(ProbePeers{}):
					return true, "asking the peers for their positions"
				case s.InFlight(AcquireLeader{}), s.InFlight(SeizeLeader{}):
					return true, "taking the leader lock"
				case s.Store.Read < s.Race.Began && s.Race.Stage == raceCompare:
					return true, "reading the DCS once more"
				case s.Race.Stage == raceWait && s.Now < s.Race.RetryAt:
					return true, s.Race.Verdict
				default:
					return false, "all answers are in"
				}
			},
			do: func(e *effects) {
				if e.Race.Stage == raceCompare && e.Store.Read < e.Race.Began {
					e.readStore()
				}
			},
			status: raceStatus,
		},
		{
			id: "ask", when: func(s *State) (bool, string) {
				return reasonFor(s.Race.Stage == raceDetach || s.Race.Stage == raceWait, "asking all members for their current WAL positions",
					"all members have been asked")
			},
			do:     (*effects).probe,
			status: raceStatus,
		},
		{
			id: "leave-again", when: func(s *State) (bool, string) {
				return reasonFor(s.Race.Kept && succession.LivingPrimary(s.Race.Peers) == "",
					"the former primary that this member was following is gone", "no former primary is being followed, or it is still running")
			},
			do:     (*effects).beginRace,
			status: raceStatus,
		},
		{
			id: "defer", when: func(s *State) (bool, string) { return s.race().MustDefer() },
			do:     (*effects).deferRace,
			status: raceStatus,
		},
		caughtUpRule(),
		{
			id: "head-start", when: func(s *State) (bool, string) {
				first, text := s.race().Outranked()
				return first && !s.Race.Deferred, text
			},
			do: func(e *effects) {
				_, why := e.race().Outranked()
				e.Race.giveHeadStart(why, e.Now.Add(e.headStart()))
			},
			status: raceStatus,
		},
		{
			id: "take", when: always("no member that answered is a better candidate"),
			do: func(e *effects) {
				e.Race.acquire()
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

// headStart returns how long a better peer gets to take the leader key. A distant one needs several round trips to learn
// that it is free, to ask the others, and to take it.
func (s *State) headStart() time.Duration {
	var far time.Duration
	for _, p := range s.Race.Peers {
		far = max(far, p.RoundTrip)
	}
	return max(s.forDistance(headStart), headStart+8*far)
}

// deferRace ends a round in which this member must leave the leader lock to another, or to nobody.
func (e *effects) deferRace() {
	race := e.race()
	_, why := race.MustDefer()
	e.Race.noteObstacles(e.Now, race.Holdup(), race.WaitsForSilence() || race.AwaitsPlannedEnd())
	e.noteAwaited()
	retry := min(max(raceRetry, e.freeFor()/20), time.Second)
	if lacks, _ := e.race().LacksVotes(); lacks && e.phaseAge() < raceRetry {
		retry = voteRetry
	}
	e.Race.wait(why, e.Now.Add(retry))
	e.keepOrphan()
	e.catchUp()
}

// keepOrphan follows a primary again that maintenance mode has left without an agent and a deadline. As long as it
// runs, no member can take over, and without a standby its commits would be lost with it. This member was its standby
// until the race began, so the histories need no comparison.
func (e *effects) keepOrphan() {
	left := e.Pause.Left
	if left == nil || left.Name != e.Race.Orphan {
		return
	}
	up, ok := left.Upstream()
	switch {
	case !ok || e.Race.Former != up.Addr():
	case e.mayHaveVoted() && e.Vote.Stage != takeover.Assumed: // only another version of the sync key ends a vote (S31)
	case e.Race.Kept:
		e.Race.postpone(e.Now.Add(keptRetry))
	default:
		e.Race.keepFormer()
		e.Vote.Reset() // a standby that had an upstream had not voted
		e.operate(Follow{Upstream: &up})
	}
}

// answerTimeout returns how long the peers get in a round that has no answers yet.
func (s *State) answerTimeout() time.Duration {
	timeout := s.forDistance(probeTimeout)
	if !s.streamedToEnd() && !s.race().Complete() {
		timeout = slowProbeTimeout // without an answer it would have to wait longer
	}
	if lacks, _ := s.race().LacksVotes(); lacks { // a voter that is always slow must count in the end
		timeout = max(timeout, min(s.phaseAge()/4, slowestProbeTimeout))
	}
	return timeout
}

// probe asks all peers, and reads the store linearizably at the same time (S17).
func (e *effects) probe() {
	e.Race.beginRound(e.Now, e.view().Sync.Version)
	e.readStore()
	left, timeout := e.Pause.Left, e.answerTimeout()
	peers := slices.DeleteFunc(addresses(e.Peers()), func(p PeerAddr) bool { return left != nil && p.Name == left.Name })
	if left != nil {
		addr := PeerAddr{Name: left.Name, APIURL: left.APIURL}
		if up, ok := left.Upstream(); ok {
			addr.Postgres, timeout = &up, orphanProbeTimeout
		}
		peers = append(peers, addr)
	}
	if o := e.Store.Ousted; o != nil && o.APIURL != "" && !slices.ContainsFunc(peers, func(p PeerAddr) bool { return p.Name == o.Name }) {
		peers = append(peers, PeerAddr{Name: o.Name, APIURL: o.APIURL})
	}
	if e.otherLeads() { // a takeover doesn't wait for members that are known to be unreachable
		peers = slices.DeleteFunc(peers, func(p PeerAddr) bool { return e.Hears(p.Name).Since != 0 || !e.hasMemberKey(p.Name) })
	}
	if e.Race.Source != "" {
		e.order(ObservePostgres{}) // the local position is advancing
	}
	e.Race.expect(e.order(ProbePeers{Peers: peers, Timeout: timeout}))
}

// catchUp streams from a member that is ahead and doesn't take the leader lock (S28).
func (e *effects) catchUp() {
	from, up := e.race().Source()
	newSource := from != "" && from != e.Race.Source
	if !newSource || e.Race.Kept || e.operationRuns() {
		return
	}
	e.Race.streamFrom(from)
	up.NoSlot = true // a standby may have no slots for other members
	e.operate(Follow{Upstream: &up, Timeline: e.pg().Timeline})
}

// endRace ends a race that this member did not win. It detaches from a member that it was catching up from. If that
// member becomes the leader, it is followed again with a slot.
func (e *effects) endRace() {
	if e.Race.Source != "" {
		e.operate(Follow{})
	}
	e.Race.reset()
}

// caughtUpRule detaches from the member that this one has caught up from. A standby must have no upstream when it
// votes.
func caughtUpRule() rule {
	return rule{
		id: "caught-up", when: func(s *State) (bool, string) {
			return reasonFor(s.Race.Source != "", "the WAL that "+string(s.Race.Source)+" had has been received; detaching from it before the vote",
				"this member is not catching up from a peer")
		},
		do:     (*effects).beginRace,
		status: raceStatus,
	}
}
