package fsm

import "github.com/pgregent/regent/events"

// Only this file writes State.Publish.

// Published is what the store last got from this member.
type Published struct {
	Member events.Member  `json:"member"`
	Lease  events.LeaseID `json:"lease,omitempty"`
	// Position and Status are set if the member key and the status key have been written since the last Tick.
	Position bool `json:"position,omitempty"`
	Status   bool `json:"status,omitempty"`
	// Again delays the next write after a failed one.
	Again events.Instant `json:"again,omitempty"`
}

// reset has the member key and the status key written again, as is needed under a new lease.
func (p *Published) reset() { *p = Published{} }

// failed has both keys written again, but not before that time.
func (p *Published) failed(again events.Instant) { *p = Published{Again: again} }

// tick allows one more write of each key for changed positions.
func (p *Published) tick() { p.Position, p.Status = false, false }

func (p *Published) wroteMember(m events.Member, lease events.LeaseID) {
	p.Member, p.Lease, p.Position = m, lease, true
}

// forgetMember has the member key written again, although nothing in it has changed.
func (p *Published) forgetMember() { p.Lease = "" }

func (p *Published) wroteStatus() { p.Status = true }

// hurryStatus allows another write of the status key before the next Tick.
func (p *Published) hurryStatus() { p.Status = false }

// outcomePublish has the member key and the status key written again after a failure.
func (e *effects) outcomePublish(ev events.ActionFinished) {
	switch {
	case ev.Class == events.Done:
	case e.takeover().LeaderCheck() != 0: // a takeover waits for the member key
		e.Publish.failed(e.Now.Add(raceRetry))
	default:
		e.Publish.failed(e.Now.Add(e.Settings.LoopWait))
	}
}
