package embedded

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/events"
)

// Safety rule S18 keeps raft's leader off the lock holder's node while a healthy voter exists elsewhere. If both died
// together, failover would have to wait for an election before the lease even began to run out.
//
// Leadership also moves off a node with a slow disk (speed.go), to one whose disk is at least twice as fast. That may
// be the lock holder's node if there is no other. placement_sites.go has the moves between sites, and
// placement_links.go says which moves a failed link rules out.

const (
	// closeLog is how far a healthy voter's log may be behind, in entries.
	closeLog = 64
	// askVoter limits the health query to a voter.
	askVoter = 300 * time.Millisecond
	// placeRetryMax bounds the pauses between tries while no voter is healthy.
	placeRetryMax = time.Minute
)

// place transfers raft's leadership whenever it is on the wrong node. It checks when the content, the leadership or a
// voter's health changes. It polls, with growing pauses, only while a transfer is needed and not possible.
func (s *Store) place(ctx context.Context) {
	m := moves{pause: s.cfg.Timings.TransferPause, settle: s.cfg.Timings.TransferPause / 5}
	for {
		changed, leaderChanged, health, turned := s.replica.changed.Next(), s.leaderChanged.Next(), s.health.Next(), s.disk.speed.turned.Next()
		resited := s.sites.changed.Next()
		var again <-chan time.Time
		from := s.misplaced()
		m.review(from, s.cfg.Timings.TransferPause)
		if wait := m.wait(from != "", s.cfg.now()); wait == 0 {
			if s.moveAway(ctx, from) {
				m.moved()
			} else {
				m.failed()
			}
			continue
		} else if wait > 0 {
			again = time.After(wait)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-leaderChanged:
		case <-turned:
		case <-resited:
		case <-health:
			m.pause = s.cfg.Timings.TransferPause
		case <-again:
		}
	}
}

// moves says when the next move may be tried.
type moves struct {
	settle time.Duration  // lets a new lock holder finish its first writes before leadership moves
	pause  time.Duration  // least time between two tries
	since  events.Instant // when the misplacement was noticed; 0 if there is none
	tried  events.Instant // when the last try began
	vain   bool           // the last try moved nothing
	from   string         // what review was last told
}

// review resets the backoff if there is a new reason to move. Tries for a mere improvement must not delay a move that matters.
func (m *moves) review(from string, pause time.Duration) {
	if from != m.from && m.from == standbysSite {
		m.pause, m.since = pause, 0
		if m.vain {
			m.tried = 0
		}
	}
	m.from = from
}

// wait is how long to wait before the next try: 0 for now, negative for no try. A try
// that is due counts as begun.
func (m *moves) wait(misplaced bool, now events.Instant) time.Duration {
	if !misplaced {
		m.since = 0
		return -1
	}
	if m.since == 0 {
		m.since = now
	}
	due := m.since.Add(m.settle)
	if m.tried != 0 {
		due = max(due, m.tried.Add(m.pause))
	}
	if due > now {
		return due.Sub(now)
	}
	m.tried = now
	return 0
}

func (m *moves) moved() { m.since, m.vain = 0, false }

func (m *moves) failed() { m.pause, m.vain = min(2*m.pause, placeRetryMax), true }

// These are the kinds of node that raft's leadership moves away from.
const (
	slowNode        = "a node whose disk is slow"
	lockHoldersNode = "the lock holder's node"
	lockHoldersSite = "a node in the lock holder's site"
	standbysSite    = "a node in a standby's site"
)

// misplaced returns which of those kinds this node is, if it leads raft and there are other voters. Otherwise it
// returns "".
func (s *Store) misplaced() string {
	if s.current() == nil || s.disk.speed.stalledFor() > 0 || len(s.otherVoters()) == 0 {
		return ""
	}
	switch {
	case s.disk.speed.usual() >= s.disk.speed.slow:
		return slowNode
	case s.replica.lockHolder() == s.cfg.Name:
		return lockHoldersNode
	}
	return s.layout().misplaced(s.cfg.Name, s.site(), s.otherVoters())
}

func (s *Store) otherVoters() []raft.Server {
	var out []raft.Server
	for _, server := range s.configuration().Servers {
		if server.ID != s.raftDir.id && server.Suffrage == raft.Voter {
			out = append(out, server)
		}
	}
	return out
}

// moveAway transfers leadership to the healthiest other voter; false if there is none
// or raft couldn't.
func (s *Store) moveAway(ctx context.Context, from string) bool {
	if from == slowNode {
		s.quiet.warn("the disk of the raft directory is slow: another node should lead the store", s.cfg.DataDir,
			"dir", s.cfg.DataDir, "write", s.disk.speed.usual().Round(time.Millisecond))
	}
	voters := s.otherVoters()
	if from == slowNode && !fastMajority(s.askStatus(ctx, voters, false)) {
		s.quiet.info("the raft leader stays on "+from+": no majority of the voters is faster", "")
		return false
	}
	target, ok := s.healthiest(from, voters, s.askReach(ctx, voters))
	if !ok && from == slowNode { // a detour costs less than a slow disk
		target, ok = s.healthiest(from, voters, s.askStatus(ctx, voters, false))
	}
	if !ok {
		switch from {
		case standbysSite: // no other node would do better
		case lockHoldersSite:
			s.quiet.info("the raft leader stays on "+from+": no voter in another site is healthy, fast enough and as well connected", "")
		default:
			s.quiet.info("the raft leader stays on "+from+": no other voter is healthy and fast enough", "")
		}
		return false
	}
	bounded, cancel := context.WithTimeout(ctx, 2*s.cfg.Timings.Election+time.Second)
	defer cancel()
	err := s.wait(bounded, func() raft.Future { return s.raft.LeadershipTransferToServer(target.ID, target.Address) })
	if err != nil {
		s.quiet.info("cannot move the raft leader off "+from, "", "to", nameOf(target.ID), "err", err)
		return false
	}
	s.log.Info("moved the raft leader off "+from, "to", nameOf(target.ID))
	return true
}

// fastMajority reports whether those of the other voters whose disks are not slow are a majority of all. Otherwise every
// commit waits for a slow disk under any leader, and an election would stop the store for seconds.
func fastMajority(others []*Status) bool {
	fast := 0
	for _, st := range others {
		if st != nil && !st.Slow {
			fast++
		}
	}
	return 2*fast > len(others)+1
}

// healthiest returns the voter with the longest log among those that answer now, follow this leader, have heard from it
// recently, are close behind, and write fast enough. Ties are broken by name. A better site comes before all that.
func (s *Store) healthiest(from string, voters []raft.Server, answers []*Status) (best raft.Server, found bool) {
	l, h := s.layout(), s.healthyAndFast()
	own := leaderDisk{usual: s.disk.speed.usual(), slow: s.disk.speed.slow, lockHolder: s.replica.lockHolder(), self: s.cfg.Name}
	rank := l.rank(s.cfg.Name, s.site())
	if from == slowNode {
		rank = withHolder
	}
	if best, found = l.fittestAbove(rank, voters, answers, h); found || from == lockHoldersSite || from == standbysSite {
		return best, found
	}
	return successor(voters, answers, h, own)
}

// leaderDisk describes a leader's own disk, and whether it is the lock holder's node.
type leaderDisk struct {
	usual, slow      time.Duration
	lockHolder, self events.NodeName
}

// successor chooses the next leader. A leader with a slow disk considers the lock holder's node last, because
// leadership could not stay there. If no disk is much faster, that is no reason to stay on the lock holder's node.
func successor(voters []raft.Server, answers []*Status, h health, own leaderDisk) (best raft.Server, found bool) {
	if own.usual >= own.slow {
		h.write = own.usual / 2
		elsewhere := slices.Clone(answers)
		for i, voter := range voters {
			if nameOf(voter.ID) == string(own.lockHolder) {
				elsewhere[i] = nil
			}
		}
		for _, from := range [][]*Status{elsewhere, answers} {
			if best, found = fittest(voters, from, h); found {
				return best, true
			}
		}
		if own.lockHolder != own.self {
			return best, false
		}
	}
	h.write = max(own.slow, 2*own.usual)
	return fittest(voters, answers, h)
}

// healthy is what this leader expects of a voter now.
func (s *Store) healthy() health {
	return health{
		leader: string(s.raftDir.id), applied: s.raft.AppliedIndex(), age: 4*s.cfg.Timings.Commit + s.cfg.Timings.Heartbeat,
	}
}

// healthyAndFast also excludes a disk that is nearly slow, which would soon send leadership back.
func (s *Store) healthyAndFast() health {
	h := s.healthy()
	h.write = s.disk.speed.slow / 2
	return h
}

// askStatus queries the servers concurrently. The result is nil for those that did not answer in time. With probe,
// each of them first checks which servers it reaches.
func (s *Store) askStatus(ctx context.Context, voters []raft.Server, probe bool) []*Status {
	answers := make([]*Status, len(voters))
	limit := s.allow(askVoter, siteDetour)
	if probe {
		limit = 2 * reachLimit
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var wg sync.WaitGroup
	for i, voter := range voters {
		wg.Go(func() {
			answer, _, err := s.peers.call(ctx, string(voter.Address), request{Verb: verbStatus, Probe: probe})
			if err == nil {
				answers[i] = answer.Status
			}
		})
	}
	wg.Wait()
	return answers
}

// health holds the criteria for a healthy voter.
type health struct {
	leader  string        // the leader that it must follow
	applied uint64        // the leader's applied index
	age     time.Duration // the maximum age of its view
	write   time.Duration // its usual write time must be below this; 0 means no limit
}

// fittest picks the best healthy voter. A nil answer means that the voter did not answer.
func fittest(voters []raft.Server, answers []*Status, h health) (best raft.Server, found bool) {
	var most uint64
	for i, voter := range voters {
		st := answers[i]
		if st == nil || st.Trouble != "" || st.ID != string(voter.ID) || st.LeaderID != h.leader ||
			st.Age < 0 || st.Age > h.age || st.Applied+closeLog < h.applied ||
			(h.write > 0 && st.Write >= h.write) {
			continue
		}
		if !found || st.Applied > most || (st.Applied == most && voter.ID < best.ID) {
			best, most, found = voter, st.Applied, true
		}
	}
	return best, found
}
