package chronicle

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/pgmgr"
)

// Account is one member's record of a period. It is the answer to GET /chronicle.
type Account struct {
	Member events.NodeName `json:"member"`
	// Entries and Sightings are sorted oldest first. The first of each may be from before the period.
	Entries   []Entry    `json:"entries,omitempty"`
	Sightings []Sighting `json:"sightings,omitempty"`
	Spans     []Span     `json:"spans,omitempty"`
	// Blocks and Misses are sorted oldest first too.
	Blocks []Block `json:"blocks,omitempty"`
	Misses []Miss  `json:"misses,omitempty"`
	// Queues are the times in which sessions waited long for a lock.
	Queues []Block `json:"queues,omitempty"`
	// Cut is set if there were too many entries, and the older ones were left out.
	Cut bool `json:"cut,omitempty"`
	// Present and Samples are set only by a running agent.
	Present *Present `json:"present,omitempty"`
	Samples []Sample `json:"samples,omitempty"`
	// Silent says why the member was unreachable. The other fields are then older, or were read from its disk.
	Silent string `json:"-"`
	// Ahead is the minimum by which the member's clock is ahead of the caller's. It is negative if the clock is behind.
	Ahead time.Duration `json:"-"`
}

// Entry is something that happened to a member, or that it decided.
type Entry struct {
	Member events.NodeName `json:"-"`
	Time   time.Time       `json:"time"`
	Seq    uint64          `json:"seq"`
	What   string          `json:"what"`
	Why    string          `json:"why,omitempty"`
	// Phase is the one that it entered.
	Phase fsm.Phase `json:"phase,omitempty"`
	// Trigger is what made it enter that phase.
	Trigger fsm.Trigger `json:"trigger,omitempty"`
	// Succession is set if a promotion begins. Synchronous is set too if that loses no acknowledged commit.
	Succession  *story.Succession `json:"succession,omitempty"`
	Synchronous bool              `json:"synchronous,omitempty"`
	// Hangs is set if the member's health checks begin to fail, and Answers if they no longer do.
	Hangs   bool `json:"hangs,omitempty"`
	Answers bool `json:"answers,omitempty"`
	// Frozen is for how long, at least, the agent had not run.
	Frozen time.Duration `json:"frozen,omitempty"`
	// Stream is set if the member has lost its stream.
	Stream *LostStream `json:"stream,omitempty"`
	// Missed is a member that this one has found unreachable.
	Missed events.NodeName `json:"missed,omitempty"`
	// NoStore is set if the member has lost the store, StoreBack if that answers again, and Started if its agent has started.
	NoStore   bool `json:"no_store,omitempty"`
	StoreBack bool `json:"store_back,omitempty"`
	Started   bool `json:"started,omitempty"`
	// Waits is set if the member leaves the free leader lock alone.
	Waits bool `json:"waits,omitempty"`
	// Paused is set while maintenance mode is on. Switch is set if that has just changed, to the version of the configuration.
	// Late is set with it if the member was away, and doesn't know when it changed.
	Paused bool            `json:"paused,omitempty"`
	Switch events.Revision `json:"switch,omitempty"`
	Late   bool            `json:"late,omitempty"`
	// Failure is set if it was unplanned.
	Failure bool `json:"failure,omitempty"`
	// Down is set if the member's PostgreSQL has stopped.
	Down    bool                   `json:"down,omitempty"`
	Outage  *events.OutageMeasured `json:"outage,omitempty"`
	GivenUp *events.GivenUp        `json:"given_up,omitempty"`
	// Verdict is the result of comparing the member's timeline history with the leader's.
	Verdict events.Verdict `json:"verdict,omitempty"`
	// Compared is the data of that comparison. Old journals lack it.
	Compared *Compared `json:"compared,omitempty"`
	// Replacement is set on the step of an upgrade or restore in which the member became the leader, or applications were
	// let in.
	Replacement *Replacement `json:"replacement,omitempty"`
}

// LostStream says when a standby streamed again. Resumed is zero if that is not known.
type LostStream struct {
	Resumed time.Time `json:"resumed,omitzero"`
}

// Compared describes a data directory whose history was compared with the leader's.
type Compared struct {
	ID events.DataID `json:"id,omitempty"`
	// Behind is set if its WAL ends before the fork.
	Behind bool `json:"behind,omitempty"`
}

// Sighting is a change of the leader key, as one member saw it. Leader is empty if the key was free.
type Sighting struct {
	Time     time.Time       `json:"time"`
	Leader   events.NodeName `json:"leader,omitempty"`
	Revision events.Revision `json:"revision"`
	// Paused is set if the key was free in maintenance mode, and this member streamed.
	Paused bool `json:"paused,omitempty"`
}

// Span is a period that a member spent in one phase. The journal has no record of the gaps between spans.
type Span struct {
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	Phase fsm.Phase `json:"phase"`
}

// Present is a member's current state.
type Present struct {
	Time  time.Time   `json:"time"`
	Phase fsm.Phase   `json:"phase"`
	Brief story.Brief `json:"brief"`
	// Streaming is set if its PostgreSQL receives WAL.
	Streaming bool `json:"streaming,omitempty"`
	// Lease is how much longer the member may lead without a renewal, or 0 if it is not the leader.
	Lease    time.Duration   `json:"lease,omitempty"`
	Progress *pgmgr.Progress `json:"progress,omitempty"`
}

// Sample is one measurement of the leader's PostgreSQL.
type Sample struct {
	Time     time.Time  `json:"time"`
	Position events.LSN `json:"position"`
	// Lag is how many bytes each of its standbys has yet to replay.
	Lag map[events.NodeName]int64 `json:"lag,omitempty"`
}

// ErrNone means that a member's answer is not an Account.
var ErrNone = errors.New("it has no GET /chronicle: it runs Patroni, or an older Regent")

// Decode parses a member's answer. asked and answered are the times of the request and the response.
func Decode(member events.NodeName, answer []byte, asked, answered time.Time) (Account, error) {
	var a Account
	switch err := json.Unmarshal(answer, &a); {
	case err != nil:
		return Account{}, errors.New("it answers: " + clip(string(answer)))
	case a.Present == nil:
		return Account{}, ErrNone
	case a.Member != member:
		return Account{}, errors.New("another member answers at its address: " + string(a.Member))
	}
	a.Ahead = max(a.Present.Time.Sub(answered), 0) + min(a.Present.Time.Sub(asked), 0)
	return a, nil
}

// Silence says briefly why a member was unreachable.
func Silence(err error) string {
	var request *url.Error
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "no agent listens at its address"
	case errors.Is(err, context.DeadlineExceeded):
		return "no answer came in time"
	case errors.As(err, &request):
		return request.Err.Error()
	default:
		return err.Error()
	}
}
