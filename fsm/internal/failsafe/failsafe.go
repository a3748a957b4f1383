// Package failsafe keeps the promises of failsafe mode (S12). A primary that can't reach the store keeps running, as long as all
// members in the failsafe key promise not to lead. The lease and the promises are independent, and either is enough. ADR 0025 has
// the scenario behind each guard.
package failsafe

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Situation is what a leader knows. What it points to is only read.
type Situation struct {
	Self     events.NodeName
	Now      events.Instant
	Settings *events.Settings
	View     *events.ClusterView
}

// Work is this member's state in failsafe mode, both as the leader that asks and as a member that is asked.
type Work struct {
	// Since is when the leadership began to rest on promises, or 0 while it rests on the lease.
	Since events.Instant `json:"since,omitempty"`
	// Until is when the promises end, counted from before they were asked for.
	Until events.Instant `json:"until,omitempty"`
	// From is the revision at which this leadership began. In an older view the failsafe key may be a previous leader's.
	From  events.Revision `json:"from,omitempty"`
	Round Round           `json:"round"`
	// Why is the reason that the last round failed, or empty.
	Why string `json:"why,omitempty"`
	// Doubt are the members in a write of the failsafe key whose outcome is not known yet. They are asked as well. At is
	// the version that the write replaces.
	Doubt []events.FailsafeMember `json:"doubt,omitempty"`
	At    events.Revision         `json:"at,omitempty"`
	// Deleted is set if that write deletes the key, after which any member may lead.
	Deleted bool `json:"deleted,omitempty"`
	// GoneSince is since when the key names members that have no member key.
	GoneSince events.Instant `json:"gone_since,omitempty"`

	Promise Promise `json:"promise,omitzero"`
	// Started is when this run began. Unproven is set if earlier promises are not known.
	Started  events.Instant `json:"started"`
	Unproven bool           `json:"unproven,omitempty"`
	// WasOn is set if the previous run knew that the mode is on. That counts until the store has been read. The member's
	// file doesn't say, and an unnecessary promise is harmless.
	WasOn bool `json:"was_on,omitempty"`
	// OffSince is when the mode was last seen to be turned off, or when this run began.
	OffSince events.Instant `json:"off_since,omitempty"`
	// Landing is until when an AcquireLeader with an unknown outcome may still take effect.
	Landing events.Instant `json:"landing,omitempty"`
	// Deposed is the leader from which this member last took over. That one may rely on its lease until DeposedUntil.
	Deposed      events.NodeName `json:"deposed,omitempty"`
	DeposedUntil events.Instant  `json:"deposed_until,omitempty"`
}

// Round is one request for promises, sent to all members.
type Round struct {
	ID       events.ActionID   `json:"id,omitzero"` // under way; zero: none is
	Sent     events.Instant    `json:"sent,omitempty"`
	TTL      time.Duration     `json:"ttl,omitempty"`
	Asked    []events.NodeName `json:"asked,omitempty"`
	Accepted []events.NodeName `json:"accepted,omitempty"`
	Refused  bool              `json:"refused,omitempty"` // by one of them
}

// Promise is this member's promise not to lead. It is written to disk before it is given.
type Promise struct {
	To    events.NodeName `json:"to,omitempty"`
	Until events.Instant  `json:"until,omitempty"`
	TTL   time.Duration   `json:"ttl,omitempty"`
}

// Give promises not to lead. That binds for its full time, whatever happens to the mode, to the primary that asked, or to this agent.
func (f *Work) Give(to events.NodeName, now events.Instant, ttl time.Duration) {
	if until := now.Add(ttl); until >= f.Promise.Until {
		f.Promise = Promise{To: to, Until: until, TTL: ttl}
	}
}

// Binds reports whether this member's promise is valid at that time.
func (f *Work) Binds(now events.Instant) bool { return now < f.Promise.Until }

// EndPromise forgets this member's promise, when it becomes the leader.
func (f *Work) EndPromise() { f.Promise = Promise{} }

// TurnedOff records that the mode was seen to be turned off.
func (f *Work) TurnedOff(now events.Instant) { f.OffSince = now }

// MayAcquireUntil records an AcquireLeader with an unknown outcome. This member promises nothing while that may take effect.
func (f *Work) MayAcquireUntil(at events.Instant) { f.Landing = at }

// TookOver records an early takeover from a leader whose local lease deadline is no later than that.
func (f *Work) TookOver(from events.NodeName, until events.Instant) {
	f.Deposed, f.DeposedUntil = from, until
}

// JustDeposed reports whether this member has taken over from that one, which may not know it yet.
func (f *Work) JustDeposed(n events.NodeName, now events.Instant) bool {
	return n == f.Deposed && now < f.DeposedUntil
}

// UnprovenEnd returns until when a member must not lead if it can't know what it has promised.
func (f *Work) UnprovenEnd(ttl time.Duration) events.Instant {
	return f.Started.Add(max(ttl, f.Promise.TTL))
}

// Begun carries the failsafe state into a new run of the agent. Instants of another boot are void, and an empty journal
// knows of no promise. In both cases the longest possible promise binds from now on.
func (old Work) Begun(now events.Instant, proven, on bool) Work {
	f := Work{Started: now, OffSince: now, WasOn: on, Promise: old.Promise, Unproven: !proven, Landing: old.Landing}
	f.TookOver(old.Deposed, old.DeposedUntil)
	if !proven {
		f.Promise.Until, f.Landing, f.DeposedUntil = 0, 0, 0
	} else if old.Unproven {
		// The run before had no proof either, and may not have waited.
		f.Started, f.Unproven = old.Started, true
	}
	return f
}

// Carries reports whether the leadership rests on promises, and these last beyond the stop budget.
func (f *Work) Carries(now events.Instant, ttl time.Duration) bool {
	return f.Since != 0 && now < f.Until.Add(-events.StopBudget(ttl))
}

// AskAt returns when the members are to be asked next, or 0 during a round. Until half of the lease has passed without a
// renewal, the lease is enough. alone is set if the promises have outlived it.
func (f *Work) AskAt(s Situation, half events.Instant, alone bool) events.Instant {
	ttl := events.Belief(s.Settings.TTL)
	switch {
	case !f.Round.ID.Zero():
		return 0
	case f.Why != "" && alone:
		return f.Round.Sent.Add(ttl / 16)
	case f.Why != "":
		return max(f.Round.Sent.Add(ttl/16), half)
	case f.Since != 0:
		return f.Round.Sent.Add(min(s.Settings.LoopWait, ttl/4))
	default:
		return half
	}
}

// Begin begins a round, and returns all other members that may lead. It fails if the leader can't know them.
func (f *Work) Begin(s Situation) ([]events.FailsafeMember, bool) {
	f.Round = Round{Sent: s.Now, TTL: s.Settings.TTL}
	switch k := s.View.Failsafe; {
	case s.View.Revision < f.From:
		f.Why = "the failsafe key has not been read since this member became the leader"
	case f.Deleted && k.Version == f.At:
		f.Why = "the failsafe key is being deleted"
	case len(k.Members) == 0:
		f.Why = "there is no failsafe key that names the members"
	case !k.Has(s.Self):
		f.Why = "the failsafe key doesn't name this member"
	default:
		ask := slices.DeleteFunc(slices.Concat(k.Members, f.Doubt), func(m events.FailsafeMember) bool { return m.Name == s.Self })
		slices.SortStableFunc(ask, byName)
		ask = slices.CompactFunc(ask, func(a, b events.FailsafeMember) bool { return a.Name == b.Name })
		for _, m := range ask {
			f.Round.Asked = append(f.Round.Asked, m.Name)
		}
		return ask, true
	}
	return nil, false
}

func byName(a, b events.FailsafeMember) int { return cmp.Compare(a.Name, b.Name) }

// Answer applies a member's answer, and reports whether it was the last promise that the round needed.
func (f *Work) Answer(ev events.FailsafeAnswered) bool {
	switch r := &f.Round; {
	case ev.ID != r.ID || r.ID.Zero(): // an answer to a round that is over
	case !quorum.Has(r.Asked, ev.Member) || quorum.Has(r.Accepted, ev.Member): // only those that were asked count, and each once
	case !ev.Accepted:
		r.Refused, f.Why = true, fmt.Sprintf("%s does not accept: %s", ev.Member, ev.Why)
	default:
		r.Accepted = append(slices.Clone(r.Accepted), ev.Member)
		return len(r.Accepted) == len(r.Asked)
	}
	return false
}

// Accept relies on the promises of the round. They count from before the first request was sent, since none can have begun earlier.
func (f *Work) Accept(now events.Instant) {
	f.Until, f.Why, f.Since = max(f.Until, f.Round.Sent.Add(events.Belief(f.Round.TTL))), "", cmp.Or(f.Since, now)
}

// EndRound ends a round in which each member has answered or timed out.
func (f *Work) EndRound(id events.ActionID) {
	r := &f.Round
	if r.ID != id {
		return
	}
	r.ID = (events.ActionID{})
	if !r.Refused && len(r.Accepted) != len(r.Asked) {
		missing := slices.DeleteFunc(slices.Clone(r.Asked), func(n events.NodeName) bool { return quorum.Has(r.Accepted, n) })
		f.Why = quorum.Join(missing, ", ") + " did not answer"
	}
}

// LeaseConfirmed records that the store has confirmed the leadership, so no more promises are needed. Those already
// given remain valid.
func (f *Work) LeaseConfirmed() { f.Since, f.Round, f.Why = 0, Round{}, "" }

// Reset discards the promises that this member has received, when it loses the leadership or gains it at that revision.
func (f *Work) Reset(from events.Revision) {
	f.LeaseConfirmed()
	f.Until, f.From, f.GoneSince = 0, from, 0
}

// NextKey returns which members the failsafe key should name, and whether it is to be written now. writing is set while
// the last write has no outcome. While the leader relies on promises it adds no member, since a new one has promised nothing.
func (f *Work) NextKey(s Situation, writing bool) (want []events.FailsafeMember, write bool) {
	k := s.View.Failsafe
	if !writing && k.Version != f.At {
		f.Doubt, f.Deleted, f.At = nil, false, 0 // the write has happened, or no longer can
	}
	gone := false
	if s.Settings.Failsafe { // a key would bar unnamed members even with the mode off
		want, gone = f.wanted(s)
	}
	f.GoneSince = cmp.Or(f.GoneSince, s.Now)
	if !gone {
		f.GoneSince = 0
	}
	differs := !slices.Equal(want, k.Members) || want == nil && k.Version != 0
	onPromises := f.Since != 0 || s.Now < f.Until
	ownView := s.View.Revision >= f.From // an older one may show a previous leader's key
	return want, differs && !onPromises && ownView
}

// wanted also reports whether the key names members that have left. Those are dropped only after a ttl: when the store comes
// back, all member keys are missing for a moment, and a member that is not named may not lead.
// A leader that this member has deposed is dropped at once, or its silence would stop this one in an outage of the store.
func (f *Work) wanted(s Situation) (want []events.FailsafeMember, gone bool) {
	want = []events.FailsafeMember{{Name: s.Self, APIURL: s.Settings.APIURL}}
	for _, m := range s.View.Members {
		if m.Name != s.Self && m.APIURL != "" {
			want = append(want, events.FailsafeMember{Name: m.Name, APIURL: m.APIURL})
		}
	}
	for _, m := range s.View.Failsafe.Members {
		if slices.ContainsFunc(want, func(w events.FailsafeMember) bool { return w.Name == m.Name }) || f.JustDeposed(m.Name, s.Now) {
			continue
		}
		gone = true
		if f.GoneSince == 0 || s.Now < f.GoneSince.Add(s.Settings.TTL) {
			want = append(want, m)
		}
	}
	slices.SortFunc(want, byName)
	return want, gone
}

// Writes records a write of the failsafe key that replaces that version. Without members it deletes the key.
func (f *Work) Writes(members []events.FailsafeMember, version events.Revision) {
	f.Doubt, f.Deleted, f.At = slices.Clone(f.Doubt), f.Deleted || members == nil, version
	for _, m := range members {
		if !slices.Contains(f.Doubt, m) {
			f.Doubt = append(f.Doubt, m)
		}
	}
}
