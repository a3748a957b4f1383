package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// Only this file writes State.Race.

// RaceWork is how far a race is.
type RaceWork struct {
	Stage    RaceStage       `json:"stage,omitempty"`
	Began    events.Instant  `json:"began,omitempty"`
	Probe    events.ActionID `json:"probe"`
	Peers    []events.Peer   `json:"peers,omitempty"`
	Verdict  string          `json:"verdict,omitempty"`
	Waits    bool            `json:"waits,omitempty"`  // the verdict is to wait for a member that may have more WAL
	Source   events.NodeName `json:"source,omitempty"` // a member that is ahead, and streamed from
	Gained   events.Instant  `json:"gained,omitempty"` // when WAL last came from Source
	Ahead    events.Instant  `json:"ahead,omitempty"`  // since when only members that are ahead keep this one from leading
	Orphan   events.NodeName `json:"orphan,omitempty"` // a primary that answered in the last round
	RetryAt  events.Instant  `json:"retry_at,omitempty"`
	Deferred bool            `json:"deferred,omitempty"` // a peer of equal rank was given its head start
	// Holdup is what has kept this member from leading in the last round.
	Holdup succession.Holdup `json:"holdup,omitzero"`
	// Awaited are the peers that answered in the last rounds, and were waited for.
	Awaited []events.NodeName `json:"awaited,omitempty"`
	// Sync is the version of the sync key when the peers were asked.
	Sync events.Revision `json:"sync,omitempty"`
	// Former is the upstream that was left for the race.
	Former string `json:"former,omitempty"`
	// Kept is set if the former upstream turned out to be a primary still. The standby then follows it again, until it stops.
	Kept bool `json:"kept,omitempty"`
}

func (r *RaceWork) reset() { *r = RaceWork{} }

// begin starts a race by leaving the upstream. A race that begins again keeps the upstream that it first left, and the time
// since which it has been behind.
func (r *RaceWork) begin(now events.Instant, upstream string) {
	if r.Kept || r.Source != "" {
		upstream = r.Former
	}
	*r = RaceWork{Stage: raceDetach, Began: now, Former: upstream, Ahead: r.Ahead}
}

func (r *RaceWork) beginRound(now events.Instant, sync events.Revision) {
	r.Stage, r.Peers, r.Began, r.Sync = raceCompare, nil, now, sync
}

// expect notes the probe whose answers count.
func (r *RaceWork) expect(probe events.ActionID) { r.Probe = probe }

// survey starts a round outside of a race. A leader that is shutting down uses it to find members that are starting.
func (r *RaceWork) survey(probe events.ActionID, again events.Instant) {
	r.Probe, r.Peers, r.RetryAt = probe, nil, again
}

// addAnswer keeps the answers sorted, so that reasons don't depend on who answers first.
func (r *RaceWork) addAnswer(p events.Peer) {
	r.Peers = append(slices.Clone(r.Peers), p)
	slices.SortStableFunc(r.Peers, func(a, b events.Peer) int { return cmp.Compare(a.Name, b.Name) })
}

// dropAnswers makes the round void, also the answers that are still on their way.
func (r *RaceWork) dropAnswers() { r.Probe, r.Peers = events.ActionID{}, nil }

// wait ends a round without the leader lock.
func (r *RaceWork) wait(why string, until events.Instant) {
	r.Stage, r.Verdict, r.RetryAt = raceWait, why, until
}

func (r *RaceWork) postpone(until events.Instant) { r.RetryAt = until }

// giveHeadStart waits for a peer that goes first, which happens once in a race.
func (r *RaceWork) giveHeadStart(why string, until events.Instant) {
	r.Deferred = true
	r.wait(why, until)
}

// noteObstacles records what has kept this member from leading in this round. The time behind other members counts only while
// it waits for nobody.
func (r *RaceWork) noteObstacles(now events.Instant, h succession.Holdup, waits bool) {
	own := slices.DeleteFunc(slices.Clone(r.Peers), func(p events.Peer) bool { return p.Foreign != "" })
	r.Holdup, r.Waits, r.Orphan = h, waits, succession.LivingPrimary(own)
	switch {
	case waits:
		r.Ahead = 0
	case r.Ahead == 0:
		r.Ahead = now
	}
}

// await remembers a peer that is waited for by its own answer.
func (r *RaceWork) await(n events.NodeName) { r.Awaited = append(slices.Clone(r.Awaited), n) }

// streamFrom notes the member that is ahead and streamed from; empty: none is any more.
func (r *RaceWork) streamFrom(n events.NodeName) { r.Source = n }

func (r *RaceWork) gainedWAL(now events.Instant) { r.Gained = now }

// keepFormer notes that the upstream that was left for the race is followed again.
func (r *RaceWork) keepFormer() { r.Kept = true }

func (r *RaceWork) acquire() { r.Stage, r.Holdup = raceAcquire, succession.Holdup{} }
