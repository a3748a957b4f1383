package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// Only this file writes State.Rejoin.

// RejoinWork is the progress of getting back onto the leader's timeline history: by following, then by pg_rewind, then
// by a new copy. It survives a restart of the agent (S21), so that no step is retried for ever.
type RejoinWork struct {
	Stage     RejoinStage        `json:"stage,omitempty"`
	Leader    events.NodeName    `json:"leader,omitempty"` // the leader to rejoin
	Since     events.Instant     `json:"since,omitempty"`  // its LeaderSince when the comparison began
	Source    events.NodeName    `json:"source,omitempty"` // of the copy
	Method    string             `json:"method,omitempty"` // that has made the copy
	Verdict   *events.Divergence `json:"verdict,omitempty"`
	VerdictAt events.Instant     `json:"verdict_at,omitempty"`
	// The counters below count the attempts of each step since the leader has been on this Timeline.
	Timeline  events.Timeline `json:"timeline,omitempty"`
	Rewinds   int             `json:"rewinds,omitempty"`
	PutOff    int             `json:"put_off,omitempty"` // rewinds and starts that could not begin
	Clones    int             `json:"clones,omitempty"`
	Copied    bool            `json:"copied,omitempty"` // a clone has succeeded
	Starts    int             `json:"starts,omitempty"`
	Stalls    int             `json:"stalls,omitempty"` // followed, but never streamed
	Gone      bool            `json:"gone,omitempty"`   // the leader has removed the WAL that is needed next
	NotBefore events.Instant  `json:"not_before,omitempty"`
	// Rewound is set if pg_rewind has changed the data in this run of the agent, and no replay has been seen since.
	Rewound bool `json:"rewound,omitempty"`
	// Via is the member that the last start was to stream from in place of the leader; empty: there was none.
	Via events.NodeName `json:"via,omitempty"`
	// Unanswered counts consecutive failed comparisons, usually because the leader is unreachable. JudgeAfter delays the
	// next one.
	Unanswered int            `json:"unanswered,omitempty"`
	JudgeAfter events.Instant `json:"judge_after,omitempty"`
	Why        string         `json:"why,omitempty"`
	// Reinit is set if an operator has requested a reinitialization. FromLeader requires the leader as its source.
	Reinit     bool `json:"reinit,omitempty"`
	FromLeader bool `json:"from_leader,omitempty"`
	// Unwanted identifies the data directory that the operator wants replaced, while that is still there. Recheck is set if other
	// data may have taken its place. The request ends then, so that such data is not deleted.
	Unwanted events.DataID `json:"unwanted,omitempty"`
	Recheck  bool          `json:"recheck,omitempty"`
	// NoCopy is why, according to the last comparison, the data can't be replaced.
	NoCopy string `json:"no_copy,omitempty"`
}

func (r *RejoinWork) reset() { *r = RejoinWork{} }

// succeeded records that the standby streams. After a later break, rejoining begins again with the first step.
func (r *RejoinWork) succeeded() { *r = RejoinWork{Leader: r.Leader} }

// askReinit notes an operator's request for a new copy in place of that data.
func (r *RejoinWork) askReinit(fromLeader bool, data events.DataID) {
	*r = RejoinWork{Reinit: true, FromLeader: fromLeader, Unwanted: data, Why: "an operator asked for a reinitialization"}
}

func (r *RejoinWork) dropReinit() { r.Reinit, r.FromLeader = false, false }

// seeData ends such a request if data has appeared that the operator may not have meant, such as a restored backup.
func (r *RejoinWork) seeData(d events.DataDir) {
	switch {
	case !r.Reinit:
	case d.Content == events.DataEmpty:
		r.Unwanted, r.Recheck = "", true
	case r.Recheck:
		r.Reinit, r.Recheck = d.ID != "" && d.ID == r.Unwanted, false
	}
}

// agentRestarted keeps the counts of attempts (S21). It forgets the evidence, including failed rewinds, since the data may
// have been replaced meanwhile.
func (r *RejoinWork) agentRestarted() {
	r.endStage()
	r.Recheck, r.Gone = r.Reinit, false
	r.Unanswered, r.JudgeAfter, r.Rewinds, r.Rewound = 0, 0, 0, false
}

// enter begins a stage that counts as no attempt; empty: none is under way.
func (r *RejoinWork) enter(stage RejoinStage) { r.Stage = stage }

// endStage ends the stage, so that the histories are compared again before the next one.
func (r *RejoinWork) endStage() { r.Stage, r.Verdict = "", nil }

// holdUntil puts the next attempt off; 0: it may begin at once.
func (r *RejoinWork) holdUntil(at events.Instant) { r.NotBefore = at }

func (r *RejoinWork) explain(why string) { r.Why = why }

// follow notes the leader that the standby is pointed at.
func (r *RejoinWork) follow(leader events.NodeName) { r.Leader = leader }

// beginComparison starts to compare histories with a leader on that timeline. A new timeline resets all counters.
func (r *RejoinWork) beginComparison(leader events.NodeName, since events.Instant, timeline events.Timeline) {
	if timeline != r.Timeline {
		*r = RejoinWork{Timeline: timeline}
	}
	if !r.isAgainst(leader, since) {
		r.Unanswered, r.JudgeAfter = 0, 0
	}
	r.Stage, r.Leader, r.Since, r.Verdict = rejoinCompare, leader, since, nil
}

// isAgainst reports whether the last comparison was with that leader, since it last took the leader lock.
func (r *RejoinWork) isAgainst(leader events.NodeName, since events.Instant) bool {
	return r.Leader == leader && r.Since == since
}

// comparisonAnswered ends a run of comparisons that failed.
func (r *RejoinWork) comparisonAnswered() { r.Unanswered, r.JudgeAfter = 0, 0 }

// comparisonFailed puts the next comparison off, for no longer than loop_wait.
func (r *RejoinWork) comparisonFailed(now events.Instant, loopWait time.Duration) {
	r.Unanswered++
	r.JudgeAfter = now.Add(max(min(backoff(r.Unanswered), loopWait), time.Second/2))
}

func (r *RejoinWork) compareAfter(at events.Instant) { r.JudgeAfter = at }

func (r *RejoinWork) setVerdict(now events.Instant, d *events.Divergence) {
	r.Verdict, r.VerdictAt, r.Gone, r.NoCopy = d, now, false, ""
	if d != nil {
		r.Gone, r.NoCopy = d.Gone, d.NoCopy
	}
}

func (r *RejoinWork) dropVerdict() { r.Verdict = nil }

// allowRewind grants one more rewind, if they are used up.
func (r *RejoinWork) allowRewind() { r.Rewinds = min(r.Rewinds, maxRewinds-1) }

// rewound forgets the starts and stalls, which were those of the data before the rewind.
func (r *RejoinWork) rewound() { r.Rewinds, r.Starts, r.Stalls, r.Rewound = r.Rewinds+1, 0, 0, true }

// rewindFailed puts the next attempt off. It counts only if the data was the cause (S45).
func (r *RejoinWork) rewindFailed(now events.Instant, ev events.ActionFinished) {
	if ev.Class == events.Refused && !ev.Result.Obstacle {
		r.Rewinds++
	} else {
		r.PutOff++
	}
	r.NotBefore = now.Add(backoff(r.Rewinds + r.PutOff))
}

// dropRewound withdraws the evidence that pg_rewind has changed the data.
func (r *RejoinWork) dropRewound() { r.Rewound = false }

// beginClone counts the copy before it is tried (S21).
func (r *RejoinWork) beginClone(leader, source events.NodeName) {
	r.Stage, r.Leader, r.Source, r.Clones = rejoinClone, leader, source, r.Clones+1
}

// cloneFailed forgets the findings against the data. If that is still there, they may not have been confirmed.
func (r *RejoinWork) cloneFailed() {
	r.Stage, r.Verdict, r.Gone = rejoinClone, nil, false
	r.excuseStart()
}

// cloned forgets what was known of the former data.
func (r *RejoinWork) cloned(method string) {
	r.Stage, r.Why, r.Reinit, r.Method = rejoinCloned, "", false, method
	r.Copied, r.Gone, r.Rewound, r.Via, r.Verdict = true, false, false, "", nil
}

// beginStart counts a start as a standby that is to stream from via; empty: from the leader.
func (r *RejoinWork) beginStart(via events.NodeName) {
	r.Stage, r.Starts, r.Via = rejoinStart, r.Starts+1, via
}

// beginStartAlone counts a start as a standby without an upstream.
func (r *RejoinWork) beginStartAlone() { r.Stage, r.Starts = rejoinStartAlone, r.Starts+1 }

// startCancelled takes back a start that the agent has ended itself.
func (r *RejoinWork) startCancelled() { r.Stage, r.Starts = rejoinStop, max(r.Starts-1, 0) }

func (r *RejoinWork) started() { r.Stage, r.Starts = "", 0 }

// excuseStart keeps a failed start from being the one that condemns the data.
func (r *RejoinWork) excuseStart() { r.Starts = min(r.Starts, maxStarts) }

// startPutOff takes back a start that had to wait for the archive's backlog.
func (r *RejoinWork) startPutOff(now events.Instant) {
	r.Starts, r.PutOff = max(r.Starts-1, 0), r.PutOff+1
	r.NotBefore = now.Add(backoff(r.PutOff))
}

// countStall notes that an upstream was followed and sent nothing.
func (r *RejoinWork) countStall() { r.Stalls++ }

// limitStalls takes back the stalls beyond n.
func (r *RejoinWork) limitStalls(n int) { r.Stalls = min(r.Stalls, n) }

// walRemoved notes that the upstream has removed the WAL that is needed next, so that no more stalls are waited for.
func (r *RejoinWork) walRemoved() { r.Stalls, r.Gone = max(r.Stalls, maxStalls+1), true }

// replays withdraws all evidence against the data (S45).
func (r *RejoinWork) replays() { r.Stalls, r.Gone, r.Rewound = 0, false, false }
