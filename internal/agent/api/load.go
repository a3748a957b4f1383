package api

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// The agent has one processor, and its loop waits behind every goroutine that is ready to run. Hundreds of requests that
// each compute for a few milliseconds would delay a lease's renewal by seconds. So the work whose cost depends on the
// size of a body, or of the dynamic configuration, is done by a few requests at a time.
const (
	// smallBody is the size up to which a body is read at once. Requests between members are that small, unless they list many slots.
	smallBody = 16 << 10
	// largeBodies is how many requests with larger bodies are handled at once, and largeWait how long another one waits.
	largeBodies, largeWait = 2, time.Second
	// storeReaders is how many requests read the store at once.
	storeReaders = 16
)

// load bounds the work that requests cause.
type load struct {
	// promises is for the large bodies of failsafe requests. They come while other requests are stuck on the store.
	bodies, promises, readers chan struct{}
	computing                 sync.Mutex
	// config is the configuration that was served last, and spaced is how. computing guards both.
	config, spaced []byte
}

// admitBody waits until a large body may be read. Unless it refuses the request, the caller must call done.
func (s *Server) admitBody(ctx context.Context, route string, r *request) (done func(), refusal *reply) {
	if r.length <= smallBody || r.length > maxBody { // the latter is never read
		return func() {}, nil
	}
	places := s.load.bodies
	if route == "POST failsafe" {
		places = s.load.promises
	}
	ctx, cancel := context.WithTimeout(ctx, largeWait)
	defer cancel()
	r.listen() // meanwhile its connection may be closed for another client
	select {
	case places <- struct{}{}:
		runtime.Gosched()
		return func() { <-places }, nil
	case <-ctx.Done():
	case <-r.closed:
	}
	return nil, pageSaying(http.StatusServiceUnavailable, "Too many large requests at once")
}

// inTurn runs work that doesn't wait for anything, when no other request does such work. Everything else that is ready
// runs first.
func (s *Server) inTurn(work func()) {
	s.load.computing.Lock()
	defer s.load.computing.Unlock()
	runtime.Gosched()
	work()
}

// decoded decodes a view of the store.
func (s *Server) decoded(v dcs.View) (view events.ClusterView) {
	s.inTurn(func() { view = dcs.Decode(v) })
	return view
}
