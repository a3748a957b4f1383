package embedded

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// countingContext is a context that counts its live children.
type countingContext struct {
	context.Context
	children atomic.Int32
}

// AfterFunc is how the context package makes a child known to a parent that isn't its own.
func (f *countingContext) AfterFunc(end func()) func() bool {
	f.children.Add(1)
	stop := context.AfterFunc(f.Context, end)
	return func() bool { f.children.Add(-1); return stop() }
}

// Value hides the context inside, which children would join instead.
func (f *countingContext) Value(any) any { return nil }

// A connection between nodes lasts for weeks, and must keep nothing of the calls that were answered.
func TestAnsweredCallsLeaveNothingWithTheirConnection(t *testing.T) {
	c := newCluster(t, 1).startAll()
	conn, other := net.Pipe()
	life, end := context.WithCancel(t.Context())
	defer end()
	connection := &countingContext{Context: life}
	se := &session{store: c.nodes[0].store, conn: conn, calls: map[uint64]context.CancelFunc{}}
	read := make(chan error, 1)
	go func() { _, err := io.Copy(io.Discard, other); read <- err }()
	for id := range uint64(100) {
		se.start(connection, request{ID: id, Verb: verbHello, Wait: time.Duration(id) * time.Second})
	}
	se.wg.Wait()
	if left := connection.children.Load(); left != 0 || len(se.calls) != 0 {
		t.Errorf("after 100 answers the connection keeps %d contexts and %d calls", left, len(se.calls))
	}
	if err := conn.Close(); err != nil {
		t.Error(err)
	}
	if err := <-read; err != nil {
		t.Error(err)
	}
}
