package logging

import (
	"io"
	"sync"
	"time"
)

// endWithin is how long a hanging write may delay closing the log.
const endWithin = time.Second

// lane passes lines to a goroutine that writes them, because the destination may hang.
type lane struct {
	lines chan []byte
	done  chan struct{}
}

// newLane starts writing once the former lane, if any, has written its last line, because both may have the same
// destination. It calls last after its own last line.
func newLane(size int, former *lane, put func([]byte), last func()) *lane {
	l := &lane{lines: make(chan []byte, size), done: make(chan struct{})}
	go func() {
		defer close(l.done)
		if former != nil {
			former.wait()
		}
		for line := range l.lines {
			put(line)
		}
		last()
	}()
	return l
}

// offer reports whether there was room for the line.
func (l *lane) offer(line []byte) bool {
	select {
	case l.lines <- line:
		return true
	default:
		return false
	}
}

// end makes the goroutine exit once all lines are written.
func (l *lane) end() { close(l.lines) }

// wait waits for the goroutine to exit, at most for endWithin.
func (l *lane) wait() {
	select {
	case <-l.done:
	case <-time.After(endWithin):
	}
}

// output is stderr. Without a lane, writes block the caller.
type output struct {
	mu   sync.Mutex
	w    io.Writer
	lane *lane
}

// offer reports whether the line was written, or will be.
func (o *output) offer(line []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lane != nil {
		return o.lane.offer(line)
	}
	o.put(line)
	return true
}

// put ignores errors, because there is nowhere to report them.
func (o *output) put(line []byte) { _, _ = o.w.Write(line) }

// buffer gives stderr a lane for size lines. With 0 it removes the lane, once all lines are written.
func (o *output) buffer(size int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	former := o.lane
	if former != nil && size == cap(former.lines) {
		return
	}
	o.lane = nil
	if size > 0 {
		o.lane = newLane(size, former, o.put, func() {})
	}
	if former != nil {
		former.end()
		if size == 0 {
			former.wait()
		}
	}
}
