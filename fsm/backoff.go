package fsm

import "github.com/pgregent/regent/events"

// backoffEnd returns until when primary_race_backoff keeps this standby out of a race, or 0 if it doesn't. A primary
// that has lost the leader key and still sends WAL may be about to take the key back. The wait ends early when the
// stream ends, or brings nothing for a loop_wait.
func (s *State) backoffEnd() events.Instant {
	free := s.Memory.Free
	if s.Settings.RaceBackoff == 0 || free == 0 || s.Phase != Following || !s.pg().Streaming || s.request().Candidate != "" || s.standby() {
		return 0
	}
	return min(free.Add(s.Settings.RaceBackoff), max(free, s.Postgres.ReplayedAt).Add(s.Settings.LoopWait))
}

func (s *State) backsOff() bool { return s.Now < s.backoffEnd() }
