package chronicle

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/health"
)

// SetQueue notes the queue behind a lock that the member has now, or nil. It is noted like a block, but is no outage, because
// other sessions can commit.
func (b *Book) SetQueue(q *health.Queue) {
	b.sampling.Lock()
	defer b.sampling.Unlock()
	if b.noted.seeQueue(q, time.Now().UTC()) {
		routines.Notify(b.unsaved)
	}
}

// seeQueue begins a new entry if another session has taken the lock, and keeps it.
func (n *noted) seeQueue(q *health.Queue, at time.Time) (changed bool) {
	var from time.Time
	if i := len(n.queues) - 1; i >= 0 {
		known := &n.queues[i]
		if changed = known.Ongoing; changed && q != nil && (q.Moves || known.Holder == q.Holder.Name()) {
			known.To, known.Waiting = at, max(known.Waiting, q.Waiting)
			return true
		}
		from, known.Ongoing = known.To, false
	}
	if q == nil {
		return changed
	}
	n.queues = append(last(n.queues, keptNoted-1), Block{Kind: Queued, From: later(from, at.Add(-q.For.Duration())), To: at,
		AtLeast: true, Ongoing: true, Waiting: q.Waiting, Holder: q.Holder.Name(), InTurn: q.Moves})
	return true
}

// splitQueues separates the queues from the blocks.
func splitQueues(all []Block) (blocks, queues []Block) {
	for _, b := range all {
		if b.Kind == Queued {
			queues = append(queues, b)
		} else {
			blocks = append(blocks, b)
		}
	}
	return blocks, queues
}

// Queue is a time in which sessions of a member waited for a lock.
type Queue struct {
	Member events.NodeName
	Block
}

// Queues returns those of all members, oldest first.
func (h History) Queues() (all []Queue) {
	for _, a := range h.Accounts {
		for _, b := range a.Queues {
			all = append(all, Queue{a.Member, a.current(b)})
		}
	}
	slices.SortStableFunc(all, func(a, b Queue) int { return a.From.Compare(b.From) })
	return all
}

// Length is a lower bound, because the agent looks only every few seconds.
func (q Queue) Length() time.Duration { return q.To.Sub(q.From).Round(time.Second) }

func (q Queue) String() string {
	who, how, still := fmt.Sprintf("up to %d sessions", q.Waiting), "It was held by", ""
	if q.Waiting == 1 {
		who = "a session"
	}
	if q.InTurn {
		how = "It was held in turn, among others by"
	}
	if q.Ongoing {
		still = " The queue had not ended."
	}
	return fmt.Sprintf("For at least %s, %s on %s waited for a lock. %s %s.%s", q.Length(), who, q.Member, how, q.Holder, still)
}
