// Package routines has helpers for the goroutines of a component that can be closed.
package routines

import "sync"

// Group is a sync.WaitGroup that can be closed to new goroutines. With a plain WaitGroup, adding a goroutine during
// Wait is a race. The zero value is ready to use.
type Group struct {
	mu     sync.Mutex // guards closed, and orders Start before Wait
	closed bool
	wg     sync.WaitGroup
}

// Start runs f in a goroutine. After Close it does nothing and returns false.
func (g *Group) Start(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Go(f)
	}
	return !g.closed
}

// Close prevents new goroutines from starting. It doesn't wait.
func (g *Group) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
}

// Wait waits for all that were started. Call it after Close.
func (g *Group) Wait() { g.wg.Wait() }
