package api

import (
	"context"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	// probeTimeout is how long a request waits for PostgreSQL. Members that compare WAL positions wait longer than that
	// for each other (safety rule S16).
	probeTimeout = 250 * time.Millisecond
	// probeLimit cancels a hanging probe, whether or not a request still waits for it.
	probeLimit = 5 * time.Second
	// answerMaxAge is how long an answer from PostgreSQL is valid for health checks. The next probe starts after half of
	// that.
	answerMaxAge = time.Second
	// hangsAfter is how long a server may take to answer before it counts as hanging, and not just busy.
	hangsAfter = 2 * time.Second
)

// prober runs the live probes of PostgreSQL, one at a time. Each probe serves all requests that arrived before it
// began. A later request can't use it, because a WAL position that was read before the request would be stale (S16). A
// request that times out stops waiting, but the probe continues: cancelling it would close the connection that the
// agent's own probes use.
type prober struct {
	observe func(context.Context) (events.PostgresState, error)
	// serves is Options.Serves.
	serves func(context.Context) bool
	now    func() events.Instant
	asked  chan struct{} // holds one token while a request waits

	mu   sync.Mutex
	next *probeResult // the next probe; nil while no request waits
	// answered is when the server last answered, even with a refusal. hung is set if a health check has timed out since.
	answered events.Instant
	hung     bool
	// answer is closed and replaced whenever the server answers.
	answer chan struct{}
}

type probeResult struct {
	done  chan struct{}
	began events.Instant
	state events.PostgresState
	ok    bool
}

func newProber(observe func(context.Context) (events.PostgresState, error), now func() events.Instant) *prober {
	return &prober{observe: observe, now: now, asked: make(chan struct{}, 1), answer: make(chan struct{})}
}

// run runs the probes.
func (l *prober) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.asked:
		}
		l.mu.Lock()
		this := l.next
		l.next = nil
		l.mu.Unlock()
		if this == nil {
			continue
		}
		within, cancel := context.WithTimeout(ctx, probeLimit)
		this.began = l.now()
		if l.serves != nil {
			go l.askAround(within)
		}
		st, err := l.observe(within)
		cancel()
		// The server's own answer counts even if the keeper didn't answer.
		this.state, this.ok = st, err == nil || st.Ready
		close(this.done)
		if now := l.now(); st.Ready || st.Blocked || err == nil && now.Sub(this.began) < hangsAfter {
			l.noteAnswer()
		}
	}
}

func (l *prober) noteAnswer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.answer)
	l.answered, l.hung, l.answer = l.now(), false, make(chan struct{})
}

// askAround takes other signs of work for an answer while a probe is slow. A lock may hold up only the agent.
func (l *prober) askAround(probe context.Context) {
	for routines.Pause(probe, answerMaxAge/2); probe.Err() == nil; routines.Pause(probe, answerMaxAge/2) {
		if l.serves(probe) {
			l.noteAnswer()
		}
	}
}

// hangs reports whether the server is running but doesn't answer. It causes at most two or three probes a second, and
// none while there are no requests. It waits only if there is no recent answer.
func (l *prober) hangs(ctx context.Context, seen *fsm.Postgres) bool {
	l.mu.Lock()
	if seen.State.Ready && seen.At > l.answered {
		l.answered, l.hung = seen.At, false
	}
	age, hung, answer := l.now().Sub(l.answered), l.hung, l.answer
	l.mu.Unlock()
	if !seen.State.Running || age < answerMaxAge/2 {
		return false
	}
	l.ask()
	if age < answerMaxAge || hung {
		return hung
	}
	select {
	case <-answer:
		return false
	case <-ctx.Done():
	case <-time.After(hangsAfter):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hung = l.answer == answer
	return l.hung
}

// ask returns the observation that begins next.
func (l *prober) ask() *probeResult {
	l.mu.Lock()
	if l.next == nil {
		l.next = &probeResult{done: make(chan struct{})}
	}
	mine := l.next
	l.mu.Unlock()
	routines.Notify(l.asked)
	return mine
}

// fresh returns an observation that began after the call, or nil when there is none
// before ctx ends.
func (l *prober) fresh(ctx context.Context) *probeResult {
	mine := l.ask()
	select {
	case <-mine.done:
		if mine.ok {
			return mine
		}
	case <-ctx.Done():
	}
	return nil
}
