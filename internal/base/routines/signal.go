package routines

import "sync"

// A Signal tells any number of waiters that something may have changed. To miss nothing, a waiter takes the channel
// first, then checks the state, and then waits. The zero value is ready for use.
type Signal struct {
	mu sync.Mutex // guards ch
	ch chan struct{}
}

// Next returns a channel that is closed at the next Raise.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Raise wakes all waiters.
func (s *Signal) Raise() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}
