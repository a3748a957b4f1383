package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// The clock of a paused virtual machine stands still, so its primary resumes with a lease that looks valid. The leader
// therefore keeps telling former leaders that they were replaced (S66).

// Deposed is a former leader that may not know that another member has replaced it.
type Deposed struct {
	Leader events.Leader  `json:"leader"`
	APIURL string         `json:"api_url"`
	At     events.Instant `json:"at"`
}

// tellDeposedFor limits the calls to a host that may be gone for good.
const tellDeposedFor = 24 * time.Hour

// Tells returns the former leaders that this leader has to tell that they were replaced.
func (s *State) Tells() []Deposed {
	if !s.mayActAsLeader() {
		return nil
	}
	return s.Memory.Deposed
}

// absorbDeposed ends this member's leadership when a successor says that it has taken over. The message may be late, so it counts
// only if it names the current lease and version of the leader key. Otherwise the store decides.
func (e *effects) absorbDeposed(ev events.LeaseLost) {
	if e.holdsLock() && ev.Lease == e.leader().Lease && ev.Version == e.keyVersion() {
		e.forgetRenewal() // its answer may be from before the pause
		e.loseLock(events.LossTaken)
	}
	e.readStore()
}
