package chronicle

import (
	"slices"
	"time"
)

// Block is a time in which a member was the primary, and no commit could succeed there.
type Block struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	Kind BlockKind `json:"kind"`
	// AtLeast is set if it may have begun earlier or ended later.
	AtLeast bool `json:"at_least,omitempty"`
	// Open is set if the records end at To, and Ongoing if the period does.
	Open    bool `json:"open,omitempty"`
	Ongoing bool `json:"ongoing,omitempty"`
	// These are for a queue: its greatest length, who held the lock, and whether the lock changed hands.
	Waiting int    `json:"waiting,omitempty"`
	Holder  string `json:"holder,omitempty"`
	InTurn  bool   `json:"in_turn,omitempty"`
}

// BlockKind is why commits could not succeed.
type BlockKind string

// The kinds of blocks.
const (
	NoStandby  BlockKind = "no-standby"
	Unflushed  BlockKind = "unflushed"
	Unreplayed BlockKind = "unreplayed"
	ReadOnly   BlockKind = "read-only"
	Closed     BlockKind = "closed"
	NoSpace    BlockKind = "no-space"
	// Queued is only in Account.Queues.
	Queued BlockKind = "lock-queue"
)

const (
	// nextLook is how soon an observation must follow another for the time between them to count as known.
	nextLook = 1500 * time.Millisecond
	// replayReported is how long a standby may take to report a replay that no commit waits for. It is a little more than
	// wal_receiver_status_interval.
	replayReported = 12 * time.Second
	// settling is how long after its creation a cluster may begin to wait for its first standby.
	settling = 30 * time.Second
	// maxBlocks keeps an account small.
	maxBlocks = 400
)

// blocksOf returns the blocks that the looks prove, oldest first. If now is set, the last look is valid until then.
func blocksOf(looks []look, now time.Time) (out []Block) {
	looks = withoutBirth(looks)
	for i := 0; i < len(looks); {
		b, last := Block{From: looks[i].at, AtLeast: looks[i].seldom || looks[i].carried}, i
		switch {
		case looks[i].short:
			b.Kind, last = NoStandby, lastShort(looks, i)
		case looks[i].closed:
			b.Kind, last = Closed, lastOfRun(looks, i, func(_, next look) bool { return next.mute })
		case lastOfRun(looks, i, look.unflushed) > i:
			b.Kind, last = Unflushed, lastOfRun(looks, i, look.unflushed)
		case looks[lastOfRun(looks, i, look.unreplayed)].at.Sub(b.From) >= replayReported:
			b.Kind, b.AtLeast, last = Unreplayed, true, lastOfRun(looks, i, look.unreplayed)
		}
		i = last + 1
		if b.Kind == "" {
			continue
		}
		switch b.To = looks[last].at; {
		case i == len(looks) && !now.IsZero():
			b.To, b.Ongoing = now, true
		case i == len(looks):
			b.Open = true
		case b.Kind == NoStandby || b.Kind == Closed || looks[i].broken || looks[i].at.Sub(b.To) <= nextLook:
			b.To, b.Open = looks[i].at, looks[i].broken
		default:
			b.AtLeast = true
		}
		out = append(out, b)
	}
	return out
}

func lastOfRun(looks []look, i int, goesOn func(look, look) bool) int {
	for i+1 < len(looks) && goesOn(looks[i], looks[i+1]) {
		i++
	}
	return i
}

// lastShort returns the last look from i on in which commits still lack standbys. That goes on while the server doesn't answer.
func lastShort(looks []look, i int) int {
	return lastOfRun(looks, i, func(_, next look) bool { return next.short || next.mute })
}

// withoutBirth leaves out the time in which a new cluster waits for its first standby. It has taken no writes yet.
func withoutBirth(looks []look) []look {
	var born time.Time
	looks = slices.Clone(looks)
	for i, l := range looks {
		if l.born {
			born = l.at
		} else if !l.short && (l.waits || l.at.Sub(born) > settling) {
			born = time.Time{}
		}
		if !born.IsZero() {
			looks[i].waits, looks[i].short = false, false
		}
	}
	return looks
}

// within returns the blocks that reach into a period, and ends them with it.
func within(blocks []Block, since, until time.Time) (out []Block) {
	for _, b := range blocks {
		if b.To.After(until) {
			b.To, b.Open, b.Ongoing = until, false, true
		}
		if b.From.Before(until) && (b.To.After(since) || b.Open && b.To.Add(unwritten).After(since)) {
			out = append(out, b)
		}
	}
	for shortest := skew; len(out) > maxBlocks; shortest *= 2 { // a standby with a slow disk makes many that are no outage
		out = slices.DeleteFunc(out, func(b Block) bool { return b.To.Sub(b.From) < shortest && !b.Ongoing })
	}
	return out
}
