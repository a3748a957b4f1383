package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// This file has the parts of a leader race that a takeover, a vote and other probes of the peers need too.

const (
	// probeTimeout limits the probes of the peers, so that a dead host does not delay the race (S16). The agent adds
	// some round trips for each peer.
	probeTimeout = 300 * time.Millisecond
	// slowProbeTimeout replaces it for a member that can't lead without the answers.
	slowProbeTimeout = time.Second
	// slowestProbeTimeout is how far that grows while votes are missing. Patroni gives a peer as much.
	slowestProbeTimeout = 2 * time.Second
	// orphanProbeTimeout replaces it if maintenance mode has left a primary without an agent and a deadline. To mistake a
	// slow answer for its death would make a second primary.
	orphanProbeTimeout = 3 * time.Second
	// raceRetry is the pause before an undecided race is run again.
	raceRetry = 200 * time.Millisecond
	// keptRetry replaces it while a primary without an agent is followed, which may go on for hours.
	keptRetry = time.Second
	// headStart is how long this member waits for a peer with the same position and a better rank.
	headStart = 300 * time.Millisecond
	// distantWait replaces probeTimeout and headStart in a cluster with several sites. Their links may lose
	// packets, and TCP needs at least 200 ms to repair that.
	distantWait = time.Second
)

// forDistance returns a wait that is meant for a LAN, or distantWait if a peer is in another site.
func (s *State) forDistance(wait time.Duration) time.Duration {
	if slices.ContainsFunc(s.Peers(), func(m events.Member) bool { return m.Site.Apart(s.Settings.Site) }) {
		return distantWait
	}
	return wait
}

// beginRace detaches from the old primary first. WAL that it might still send must not change this member's position
// after the vote.
func (e *effects) beginRace() {
	e.Race.begin(e.Now, e.pg().ConfiguredUpstream)
	if e.voteNeeded() {
		e.leaveForVote()
	} else {
		e.operate(Follow{})
	}
}

const notPromotingYet, comparing = "not promoting yet: ", "comparing with the other members"

func raceStatus(s *State) string {
	lacks, _ := s.race().LacksVotes()
	switch {
	case s.Race.Waits, lacks && s.Race.Verdict != "" && !slices.ContainsFunc(s.Race.Peers, s.situation().Behind):
		return notPromotingYet + s.Race.Verdict
	case s.Race.Verdict == "":
		return comparing
	}
	from, _ := s.race().Source()
	defers, _ := s.race().MustDefer()
	if !defers { // the WAL has arrived since the verdict
		from = s.Race.Source
	}
	switch {
	case from != "":
		return "fetching WAL from " + string(from) + ", which is ahead"
	case s.Race.Stage == raceCompare: // the new round has no verdict yet
		return s.Last.Status
	case !defers, s.Race.Holdup.Ends != succession.ByFailover:
		return comparing // the verdict is outdated, or says nothing against this member
	}
	return "following a different leader because i am not the healthiest node"
}

// staleRace discards the answers of a race after a freeze. Another primary may have come and gone meanwhile (S16, S24).
func (e *effects) staleRace() {
	if e.Phase == Racing && e.Race.Stage != raceDetach {
		e.Race.dropAnswers()
		e.Race.wait("the agent was frozen or the host suspended, so the peers' answers are stale", e.Now)
	}
}
