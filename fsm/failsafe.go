package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// In failsafe mode (S12) a primary that can't reach the store keeps running, as long as all members in the failsafe key
// promise not to lead. The lease and the promises are independent, and either is enough. So the local lease deadline is
// the later of their ends. ADR 0025 has the scenario behind each guard in this file.

// FailsafeWork is this member's state in failsafe mode, both as the leader that asks and as a member that is asked.
type FailsafeWork struct {
	// Since is when the leadership began to rest on promises, or 0 while it rests on the lease.
	Since events.Instant `json:"since,omitempty"`
	// Until is when the promises end, counted from before they were asked for.
	Until events.Instant `json:"until,omitempty"`
	// From is the revision at which this leadership began. In an older view the failsafe key may be a previous leader's.
	From  events.Revision `json:"from,omitempty"`
	Round FailsafeRound   `json:"round"`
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

	Promise FailsafePromise `json:"promise,omitzero"`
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
}

// FailsafeRound is one request for promises, sent to all members.
type FailsafeRound struct {
	ID       events.ActionID   `json:"id,omitzero"` // under way; zero: none is
	Sent     events.Instant    `json:"sent,omitempty"`
	TTL      time.Duration     `json:"ttl,omitempty"`
	Asked    []events.NodeName `json:"asked,omitempty"`
	Accepted []events.NodeName `json:"accepted,omitempty"`
	Refused  bool              `json:"refused,omitempty"` // by one of them
}

// FailsafePromise is this member's promise not to lead. It is written to disk before it is given.
type FailsafePromise struct {
	To    events.NodeName `json:"to,omitempty"`
	Until events.Instant  `json:"until,omitempty"`
	TTL   time.Duration   `json:"ttl,omitempty"`
}

// leaderAlready is Patroni's answer of a member that is a primary itself.
const leaderAlready = "Running as a leader"

// ---- the leader ----

// onPromises reports whether the leadership rests on promises, and these last beyond the stop budget.
func (s *State) onPromises() bool {
	f := &s.Failsafe
	return s.holds() && f.Since != 0 && s.Now < f.Until.Add(-events.StopBudget(s.Settings.TTL))
}

// promisedOnly reports whether the promises have outlived the lease that carried the leader key. A new lease does not
// count until the key is attached to it.
func (s *State) promisedOnly() bool { return s.Failsafe.Since != 0 && !s.Lease.Leads }

// mayAsk reports whether this member is a primary that may keep running without the store.
func (s *State) mayAsk() bool {
	leads := s.Phase == Leading || s.Phase == Reviving || s.Phase == Restarting && s.Restart.Primary
	return s.Settings.Failsafe && !s.Settings.Pause && s.Shutdown == "" && s.holds() && leads
}

// askAt returns when the members are to be asked next, or 0 for never. They are first asked when half of the lease has
// passed without a renewal. Until then the lease is enough.
func (s *State) askAt() events.Instant {
	f := &s.Failsafe
	ttl, half := events.Belief(s.Settings.TTL), s.Lease.Sent.Add(events.Belief(s.Lease.trust())/2)
	switch {
	case !s.mayAsk() || !f.Round.ID.Zero():
		return 0
	case f.Why != "" && s.promisedOnly():
		return f.Round.Sent.Add(ttl / 16)
	case f.Why != "":
		return max(f.Round.Sent.Add(ttl/16), half)
	case f.Since != 0:
		return f.Round.Sent.Add(min(s.Settings.LoopWait, ttl/4))
	default:
		return half
	}
}

// membersToAsk returns all members that may lead, as far as this one can know. If that can't be known, the text says
// why.
func (s *State) membersToAsk() (list []PeerAddr, text string) {
	k := s.view().Failsafe
	switch {
	case s.view().Revision < s.Failsafe.From:
		return nil, "the failsafe key has not been read since this member became the leader"
	case s.Failsafe.Deleted && k.Version == s.Failsafe.At:
		return nil, "the failsafe key is being deleted"
	case len(k.Members) == 0:
		return nil, "there is no failsafe key that names the members"
	case !k.Has(s.Self):
		return nil, "the failsafe key doesn't name this member"
	}
	for _, m := range append(slices.Clone(k.Members), s.Failsafe.Doubt...) {
		if m.Name != s.Self {
			list = append(list, PeerAddr{Name: m.Name, APIURL: m.APIURL})
		}
	}
	slices.SortStableFunc(list, func(a, b PeerAddr) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(list, func(a, b PeerAddr) bool { return a.Name == b.Name }), ""
}

// keepFailsafe asks the members for promises when the store has been unreachable for too long.
func (e *effects) keepFailsafe() {
	at := e.askAt()
	if at == 0 || e.Now < at || e.InFlight(AskFailsafe{}) {
		return
	}
	f := &e.Failsafe
	list, why := e.membersToAsk()
	f.Round = FailsafeRound{Sent: e.Now, TTL: e.Settings.TTL}
	switch {
	case why != "":
		f.Why = why
	case len(list) == 0:
		e.acceptPromises()
	default:
		for _, m := range list {
			f.Round.Asked = append(f.Round.Asked, m.Name)
		}
		f.Round.ID = e.order(AskFailsafe{
			Members: list, TTL: f.Round.TTL, Timeout: min(max(events.Belief(f.Round.TTL)/8, probeTimeout), 2*time.Second),
			ConnURL: e.connURL(), APIURL: e.Settings.APIURL, Slots: e.slotPositions(),
		})
	}
}

// absorbAnswer applies a member's answer. When the last member has accepted, the lease deadline is extended. It is
// counted from before the first request was sent, since no promise can have begun earlier.
func (e *effects) absorbAnswer(ev events.FailsafeAnswered) {
	r := &e.Failsafe.Round
	switch {
	case ev.ID != r.ID || r.ID.Zero() || !quorum.Has(r.Asked, ev.Member) || quorum.Has(r.Accepted, ev.Member):
		return
	case !ev.Accepted:
		r.Refused, e.Failsafe.Why = true, fmt.Sprintf("%s does not accept: %s", ev.Member, ev.Why)
		return
	}
	r.Accepted = append(slices.Clone(r.Accepted), ev.Member)
	if len(r.Accepted) == len(r.Asked) && e.mayAsk() && e.mayActAsLeader() {
		e.acceptPromises()
	}
}

// acceptPromises extends the lease deadline after all members have promised.
func (e *effects) acceptPromises() {
	f := &e.Failsafe
	f.Until, f.Why = max(f.Until, f.Round.Sent.Add(events.Belief(f.Round.TTL))), ""
	if f.Since == 0 {
		f.Since = e.Now
	}
	if e.Keeper.Armed {
		e.extendFence()
	}
}

// outcomeAsk ends a round. Each member has answered or timed out.
func (e *effects) outcomeAsk(ev events.ActionFinished) {
	r := &e.Failsafe.Round
	if r.ID != ev.ID {
		return
	}
	r.ID = events.ActionID{}
	if r.Refused || len(r.Accepted) == len(r.Asked) {
		return
	}
	missing := slices.DeleteFunc(slices.Clone(r.Asked), func(n events.NodeName) bool { return quorum.Has(r.Accepted, n) })
	e.Failsafe.Why = quorum.Join(missing, ", ") + " did not answer"
}

// leaseConfirmed records that the store has confirmed the leadership, so no more promises are needed. Those already
// given remain valid.
func (s *State) leaseConfirmed() {
	f := &s.Failsafe
	f.Since, f.Round, f.Why = 0, FailsafeRound{}, ""
}

// resetPromises discards the promises that this member has received, when it loses or gains the leadership.
func (s *State) resetPromises(from events.Revision) {
	f := &s.Failsafe
	s.leaseConfirmed()
	f.Until, f.From, f.GoneSince = 0, from, 0
}

// keepFailsafeKey writes which members may lead, and therefore have to be asked. While the leader relies on promises it
// adds no member, since a new one has promised nothing. A member that has left is dropped only after a ttl: when the
// store comes back, all member keys are missing for a moment, and a member that is not named may not lead.
func (e *effects) keepFailsafeKey() {
	f, k := &e.Failsafe, e.view().Failsafe
	if !e.InFlight(WriteFailsafe{}) && k.Version != f.At {
		f.Doubt, f.Deleted, f.At = nil, false, 0 // the write has happened, or no longer can
	}
	want, gone := e.wantedFailsafeMembers()
	switch {
	case !gone || !e.Settings.Failsafe:
		f.GoneSince = 0
	case f.GoneSince == 0:
		f.GoneSince = e.Now
	}
	if e.Lease.ID == "" || f.Since != 0 || e.Now < f.Until || e.view().Revision < f.From || e.InFlight(WriteFailsafe{}) {
		return
	}
	if !e.Settings.Failsafe {
		want = nil // a key would bar unnamed members even with the mode off
	}
	if slices.Equal(want, k.Members) && (want != nil || k.Version == 0) {
		return
	}
	if e.once(WriteFailsafe{Members: want, Version: k.Version, Lease: e.Lease.ID}) {
		f.Doubt, f.Deleted, f.At = union(f.Doubt, want), f.Deleted || want == nil, k.Version
	}
}

// wantedFailsafeMembers returns what the failsafe key should say, and whether it now names members that have left.
func (s *State) wantedFailsafeMembers() (want []events.FailsafeMember, gone bool) {
	want = []events.FailsafeMember{{Name: s.Self, APIURL: s.Settings.APIURL}}
	for _, m := range s.view().Members {
		if m.Name != s.Self && m.APIURL != "" {
			want = append(want, events.FailsafeMember{Name: m.Name, APIURL: m.APIURL})
		}
	}
	for _, m := range s.view().Failsafe.Members {
		if slices.ContainsFunc(want, func(w events.FailsafeMember) bool { return w.Name == m.Name }) {
			continue
		}
		gone = true
		if since := s.Failsafe.GoneSince; since == 0 || s.Now < since.Add(s.Settings.TTL) {
			want = append(want, m)
		}
	}
	slices.SortFunc(want, func(a, b events.FailsafeMember) int { return cmp.Compare(a.Name, b.Name) })
	return want, gone
}

func union(a, b []events.FailsafeMember) []events.FailsafeMember {
	out := slices.Clone(a)
	for _, m := range b {
		if !slices.Contains(out, m) {
			out = append(out, m)
		}
	}
	return out
}

// failsafeRule reports that the leadership rests on promises.
func failsafeRule() rule {
	return rule{
		id: "failsafe", when: func(s *State) (bool, string) {
			f := &s.Failsafe
			if f.Since == 0 {
				return false, "the DCS confirms the lease"
			}
			who := quorum.Join(f.Round.Asked, ", ") + " promised not to lead"
			if len(f.Round.Asked) == 0 {
				who = "no other member may lead"
			} else if f.Why != "" {
				who = "the last promises are still valid, but " + f.Why
			}
			return true, "the DCS doesn't confirm the lease, and failsafe mode is on: " + who
		},
		status: func(*State) string {
			return "continue to run as a leader because failsafe mode is enabled and all members are accessible"
		},
	}
}

// unconfirmed explains why the lease deadline is about to pass.
func (s *State) unconfirmed() string {
	text := "no renewal was confirmed for " + s.Now.Sub(s.Lease.Sent).Round(time.Millisecond).String()
	if s.Lease.ID == "" || s.promisedOnly() {
		text = "the lease has expired, and the members' promises not to lead are about to"
	}
	switch f := &s.Failsafe; {
	case !s.Settings.Failsafe:
		return text
	case f.Why != "":
		return text + "; failsafe mode is on, but " + f.Why
	case !f.Round.ID.Zero():
		return text + "; failsafe mode is on, but not all members have answered"
	default:
		return text + "; failsafe mode is on, but the members were not asked in time"
	}
}

// ---- the member that is asked ----

// absorbAsked gives a promise, or refuses it. A promise binds for its full time, whatever happens to the mode, to the
// primary that asked, or to this agent.
func (e *effects) absorbAsked(ev events.FailsafeAsked) {
	if why := e.refusesPromise(ev.From); why != "" {
		e.order(Respond{ID: ev.ID, Text: why})
		return
	}
	ttl := max(e.Settings.TTL, ev.TTL)
	p := &e.Failsafe.Promise
	if until := e.Now.Add(ttl); until >= p.Until {
		*p = FailsafePromise{To: ev.From, Until: until, TTL: ttl}
	}
	e.order(Respond{ID: ev.ID, OK: true, Text: "Accepted", Durable: true})
}

// Vouches reports whether failsafe mode is on, as far as this member knows. The store may have been unreachable since
// before the agent started.
func (s *State) Vouches() bool { return s.Settings.Failsafe || s.Failsafe.WasOn && s.Store.Read == 0 }

// refusesPromise returns why this member can't promise not to lead, or "" if it can.
func (s *State) refusesPromise(from events.NodeName) string {
	l := s.leader()
	switch {
	case !s.Vouches():
		return "failsafe mode is off"
	case from == s.Self:
		return "that is this member's own name"
	case s.holds() || s.primaryUp() || s.doing(Promote{}) || s.doing(StartPrimary{}):
		return leaderAlready
	case !s.Postgres.Known:
		return "PostgreSQL has not been observed yet"
	case l.Name == s.Self && s.claimed():
		return "the leader lock names this member"
	case s.InFlight(AcquireLeader{}) || s.Now < s.Failsafe.Landing:
		return "this member is taking the leader lock"
	case s.otherLeads() && l.Name != from && s.Store.DownSince == 0:
		return string(l.Name) + " leads"
	case s.Journal != "":
		return "the promise can't be written to disk: " + s.Journal
	default:
		return ""
	}
}

// followsPromise reports whether the primary that has this member's promise takes the place of the leader, whose key
// has expired. No histories are compared then, so this is only for a standby that can't have WAL of its own.
func (s *State) followsPromise() bool {
	return s.unlocked() && s.Now < s.Failsafe.Promise.Until && !s.Postgres.Wrote
}

// unprovenEnd returns until when a member must not lead if it can't know what it has promised.
func (s *State) unprovenEnd() events.Instant {
	return s.Failsafe.Started.Add(max(s.Settings.TTL, s.Failsafe.Promise.TTL))
}

// begun carries the failsafe state into a new run of the agent. Instants of another boot are void, and an empty journal
// knows of no promise. In both cases the longest possible promise binds from now on.
func (old FailsafeWork) begun(now events.Instant, proven, on bool) FailsafeWork {
	f := FailsafeWork{Started: now, OffSince: now, WasOn: on, Promise: old.Promise, Unproven: !proven, Landing: old.Landing}
	if !proven {
		f.Promise.Until, f.Landing = 0, 0
	} else if old.Unproven {
		// The run before had no proof either, and may not have waited.
		f.Started, f.Unproven = old.Started, true
	}
	return f
}

// carryFailsafe takes over the failsafe state of the previous run.
func (s *State) carryFailsafe(old *State) {
	s.Failsafe = old.Failsafe.begun(s.Now, old.Boot == s.Boot, old.Vouches())
}

// endPromise forgets this member's promise, when it becomes the leader.
func (f *FailsafeWork) endPromise() { f.Promise = FailsafePromise{} }

func (f *FailsafeWork) turnedOff(now events.Instant) { f.OffSince = now }

// mayAcquireUntil records an AcquireLeader with an unknown outcome. This member promises nothing while that may take effect.
func (f *FailsafeWork) mayAcquireUntil(at events.Instant) { f.Landing = at }

// FailsafeActive reports whether failsafe mode keeps a primary running: this member's, or one that has its promise.
func (s *State) FailsafeActive(now events.Instant) bool {
	f := &s.Failsafe
	return f.Since != 0 && s.holds() && s.mayAsk() && now < f.Until || now < f.Promise.Until
}

// failsafeDeadlines are the instants at which failsafe mode could come to another result.
func (s *State) failsafeDeadlines() []SetTimer {
	f := &s.Failsafe
	d := []SetTimer{{"failsafe", s.askAt()}, {"promise", f.Promise.Until}}
	if s.unlocked() && !s.holds() {
		d = append(d, SetTimer{"unproven", s.unprovenEnd()}, SetTimer{"failsafe_off", f.OffSince.Add(s.Settings.TTL)})
	}
	if s.holds() {
		d = append(d, SetTimer{"promises", f.Until})
	}
	if f.GoneSince != 0 {
		d = append(d, SetTimer{"failsafe_gone", f.GoneSince.Add(s.Settings.TTL)})
	}
	return d
}
