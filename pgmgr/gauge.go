package pgmgr

import (
	"sync"
	"sync/atomic"
)

// Headway is the progress of a long operation: Bytes are done, of a total of Of. Zero means unknown.
type Headway struct {
	Step      string
	Bytes, Of int64
}

// Gauge lets another goroutine read the progress of an operation. The zero value is ready to use.
type Gauge struct {
	look atomic.Pointer[func() Headway]
}

// Look returns the current progress. It may read many directories.
func (g *Gauge) Look() Headway {
	if look := g.look.Load(); look != nil {
		return (*look)()
	}
	return Headway{}
}

func (g *Gauge) follow(look func() Headway) { g.look.Store(&look) }

func (g *Gauge) setStep(step string) { g.follow(func() Headway { return Headway{Step: step} }) }

// liveOutput keeps the end of a tool's output, and can be read while the tool runs.
type liveOutput struct {
	mu  sync.Mutex
	end tail
}

func (o *liveOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.end.max = outputKept
	return o.end.Write(p)
}

func (o *liveOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.end.String()
}
