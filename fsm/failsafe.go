package fsm

import (
	"cmp"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/failsafe"
	"github.com/pgregent/regent/fsm/quorum"
)

// The state of failsafe mode (S12).
type (
	FailsafeWork    = failsafe.Work
	FailsafeRound   = failsafe.Round
	FailsafePromise = failsafe.Promise
)

// AskFailsafe asks all members in parallel to promise not to lead for TTL. One FailsafeAnswered follows for each, and
// then the outcome.
type AskFailsafe struct {
	Members []PeerAddr    `json:"members"`
	TTL     time.Duration `json:"ttl"`
	Timeout time.Duration `json:"timeout"`
	// ConnURL, APIURL and Slots describe the primary that asks. A Patroni needs them.
	ConnURL string          `json:"conn_url"`
	APIURL  string          `json:"api_url"`
	Slots   []events.SlotAt `json:"slots,omitempty"`
	// Timeline is the primary's, if it may have been replaced by an early takeover.
	Timeline events.Timeline `json:"timeline,omitempty"`
}

// WriteFailsafe writes the failsafe key, or deletes it if Members is empty. The leader key must be this member's, and
// the failsafe key still at Version.
type WriteFailsafe struct {
	Members []events.FailsafeMember `json:"members,omitempty"`
	Version events.Revision         `json:"version,omitempty"` // 0: it must be absent
	Lease   events.LeaseID          `json:"lease"`
}

func (AskFailsafe) Kind() string     { return "ask-failsafe" }
func (AskFailsafe) traits() traits   { return traits{laneFree, anyMember, noStore} }
func (WriteFailsafe) Kind() string   { return "write-failsafe" }
func (WriteFailsafe) traits() traits { return traits{laneFree, leaderOnly, maintainsKey} }

func (s *State) failsafe() failsafe.Situation {
	return failsafe.Situation{Self: s.Self, Now: s.Now, Settings: &s.Settings, View: &s.Store.View}
}

// leaderAlready is Patroni's answer of a member that is a primary itself.
const leaderAlready = "Running as a leader"

// leadsOnPromises reports whether the leadership rests on promises, and these last beyond the stop budget.
func (s *State) leadsOnPromises() bool {
	return s.holdsLock() && s.Failsafe.Carries(s.Now, s.Settings.TTL)
}

// leadsOnPromisesOnly reports whether the promises have outlived the lease that carried the leader key. A new lease does not
// count until the key is attached to it.
func (s *State) leadsOnPromisesOnly() bool { return s.Failsafe.Since != 0 && !s.Lease.Leads }

// mayAskForPromises reports whether this member is a primary that may keep running without the store.
func (s *State) mayAskForPromises() bool {
	if !s.Settings.Failsafe || s.Settings.Pause || s.Shutdown != "" {
		return false
	}
	return s.holdsLock() && s.keepsPrimary()
}

// promisesDueAt returns when the members are to be asked next, or 0 for never.
func (s *State) promisesDueAt() events.Instant {
	if !s.mayAskForPromises() {
		return 0
	}
	return s.Failsafe.AskAt(s.failsafe(), s.Lease.Half(), s.leadsOnPromisesOnly())
}

// keepFailsafe asks the members for promises when the store has been unreachable for too long.
func (e *effects) keepFailsafe() {
	if at := e.promisesDueAt(); at == 0 || e.Now < at || e.InFlight(AskFailsafe{}) {
		return
	}
	switch members, known := e.Failsafe.Begin(e.failsafe()); {
	case !known:
	case len(members) == 0:
		e.acceptPromises()
	default:
		ask := AskFailsafe{
			TTL: e.Settings.TTL, Timeout: min(max(events.Belief(e.Settings.TTL)/8, probeTimeout), 2*time.Second),
			ConnURL: e.connURL(), APIURL: e.Settings.APIURL, Slots: e.slotSituation().Positions(), Timeline: e.timelineToCheck(),
		}
		for _, m := range members {
			ask.Members = append(ask.Members, PeerAddr{Name: m.Name, APIURL: m.APIURL})
		}
		e.Failsafe.Round.ID = e.order(ask)
	}
}

func (e *effects) absorbAnswer(ev events.FailsafeAnswered) {
	if e.Failsafe.Answer(ev) && e.mayAskForPromises() && e.mayActAsLeader() {
		e.acceptPromises()
	}
}

func (e *effects) acceptPromises() {
	e.Failsafe.Accept(e.Now)
	e.extendFence()
}

// keepFailsafeKey writes which members may lead, and therefore have to be asked.
func (e *effects) keepFailsafeKey() {
	want, write := e.Failsafe.NextKey(e.failsafe(), e.InFlight(WriteFailsafe{}))
	version := e.view().Failsafe.Version
	if write && e.Lease.ID != "" && e.once(WriteFailsafe{Members: want, Version: version, Lease: e.Lease.ID}) {
		e.Failsafe.Writes(want, version)
	}
}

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
		status: says("continue to run as a leader because failsafe mode is enabled and all members are accessible"),
	}
}

// whyLeaseUnconfirmed explains why the lease deadline is about to pass.
func (s *State) whyLeaseUnconfirmed() string {
	text := "no renewal was confirmed for " + s.Now.Sub(s.Lease.Sent).Round(time.Millisecond).String()
	if s.Lease.ID == "" || s.leadsOnPromisesOnly() {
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

func (e *effects) absorbAsked(ev events.FailsafeAsked) {
	if why := cmp.Or(ReplacedSender(ev), e.refusesPromise(ev.From), e.takeoverBarsPromise(ev)); why != "" {
		e.order(Respond{ID: ev.ID, Text: why})
		return
	}
	e.Failsafe.Give(ev.From, e.Now, max(e.Settings.TTL, ev.TTL))
	e.order(Respond{ID: ev.ID, OK: true, Text: "Accepted", Durable: true})
}

// ReplacedSender returns the refusal for a primary whose name another instance has by now, as after its pod was deleted by force.
// It returns "" for any other.
func ReplacedSender(ev events.FailsafeAsked) string {
	if ev.Instance == "" || ev.Registered == "" || ev.Instance == ev.Registered {
		return ""
	}
	return string(ev.From) + " has been replaced by another member of that name"
}

// Vouches reports whether this member gives promises in failsafe mode, which it does if the mode is on as far as it knows. The
// store may have been unreachable since before the agent started.
func (s *State) Vouches() bool { return s.Settings.Failsafe || s.Failsafe.WasOn && !s.storeWasRead() }

// refusesPromise returns why this member can't promise not to lead, or "" if it can.
func (s *State) refusesPromise(from events.NodeName) string {
	l := s.leader()
	becomesPrimary := s.doing(Promote{}) || s.doing(StartPrimary{})
	switch {
	case !s.Vouches():
		return "failsafe mode is off"
	case from == s.Self:
		return "that is this member's own name"
	case s.holdsLock() || s.primaryUp() || becomesPrimary:
		return leaderAlready
	case !s.Postgres.Known:
		return "PostgreSQL has not been observed yet"
	case s.lockAwaitsRenewal():
		return "the leader lock names this member"
	case s.InFlight(AcquireLeader{}) || s.Now < s.Failsafe.Landing:
		return "this member is taking the leader lock"
	case s.otherLeads() && l.Name != from && !s.storeDown():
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
	return s.lockFree() && s.Failsafe.Binds(s.Now) && !s.Postgres.Wrote
}

// FailsafeActive reports whether failsafe mode keeps a primary running: this member's, or one that has its promise.
func (s *State) FailsafeActive(now events.Instant) bool {
	f := &s.Failsafe
	reliesOnPromises := f.Since != 0 && s.mayAskForPromises() && now < f.Until
	return reliesOnPromises || f.Binds(now)
}

func (s *State) failsafeDeadlines() []SetTimer {
	f := &s.Failsafe
	d := []SetTimer{{"failsafe", s.promisesDueAt()}, {"promise", f.Promise.Until}}
	if s.lockFree() && !s.holdsLock() {
		d = append(d, SetTimer{"unproven", f.UnprovenEnd(s.Settings.TTL)}, SetTimer{"failsafe_off", f.OffSince.Add(s.Settings.TTL)})
	}
	if s.Settings.TakeoverInFailsafe && s.Misses() != "" {
		d = append(d, SetTimer{"unproven", f.UnprovenEnd(s.Settings.TTL)})
	}
	if s.holdsLock() {
		d = append(d, SetTimer{"promises", f.Until})
	}
	if f.GoneSince != 0 {
		d = append(d, SetTimer{"failsafe_gone", f.GoneSince.Add(s.Settings.TTL)})
	}
	return d
}

func (s *State) carryFailsafe(old *State) {
	s.Failsafe = old.Failsafe.Begun(s.Now, old.Boot == s.Boot, old.Vouches())
}
