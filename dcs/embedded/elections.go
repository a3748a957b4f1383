package embedded

import (
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

// A candidate stores its term and its vote, and then a voter does the same. raft discards a vote that arrives after the
// election timeout, and starts over. So with a fixed timeout, slow disks would never elect a leader. The timeout therefore
// grows with the time that votes take. Safety does not depend on it.

const (
	// writesPerVote are those of the term, of the vote's term, and of the candidate.
	writesPerVote = 3
	// voteTries is how many limits of a request a voter gets for its writes.
	voteTries = writesPerVote + 1
)

// ballots measures how long the other servers take to vote.
type ballots struct {
	limit time.Duration // of one request
	// slowest is the time of the slowest answer since this node last knew a leader.
	slowest atomic.Int64
	// measured holds a token when the election timeout may have to change.
	measured chan struct{}
}

func (b *ballots) review() { routines.Notify(b.measured) }

// await requests a vote, and repeats a request that has timed out. A voter answers the repetition from what it has stored.
func (b *ballots) await(request func() error) (err error) {
	began := time.Now()
	for range voteTries {
		sent := time.Now()
		if err = request(); err == nil {
			b.slowest.Store(max(b.slowest.Load(), int64(time.Since(began))))
			b.review()
			return nil
		}
		if time.Since(sent) < b.limit {
			break
		}
	}
	return err
}

// electionTime returns how long this node's vote and another's take, one after the other, with a margin.
func (s *Store) electionTime() time.Duration {
	b := &s.transport.ballots
	if _, leader := s.raft.LeaderWithID(); leader != "" {
		b.slowest.Store(0)
	}
	own := min(writesPerVote*s.disk.speed.usual(), voteTries*b.limit)
	other := max(own, time.Duration(b.slowest.Load()))
	return (own + other) * 5 / 4
}
