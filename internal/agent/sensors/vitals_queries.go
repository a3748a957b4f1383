package sensors

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
)

// Requests query PostgreSQL one at a time. Each query serves all requests that arrived before it began. A later request
// can't use it, because a WAL position that was read before the request would be stale (S16). A request that times out
// stops waiting, but the query continues: cancelling it would close the connection that the agent's observations use.

const (
	// queryLimit cancels a hanging query, whether or not a request still waits for it.
	queryLimit = 5 * time.Second
	// AnswerMaxAge is how long an answer from PostgreSQL is valid for health checks. The next query starts after half of that.
	AnswerMaxAge = time.Second
)

// Query is an observation of the server that was made for requests.
type Query struct {
	Began, Ended events.Instant
	State        events.PostgresState

	done chan struct{}
	ok   bool
}

// Fresh returns an observation that began after the call, or nil if there is none before ctx ends.
func (s *Vitals) Fresh(ctx context.Context) *Query {
	mine := s.ask()
	select {
	case <-mine.done:
		if mine.ok {
			return mine
		}
	case <-ctx.Done():
	}
	return nil
}

// Last returns the latest observation that was made for requests, or nil. It causes no query.
func (s *Vitals) Last() *Query { return s.last.Load() }

// ask returns the query that begins next.
func (s *Vitals) ask() *Query {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = &Query{done: make(chan struct{})}
	}
	if !s.querying {
		s.querying = s.queries.Start(func() {
			for q := s.take(); q != nil; q = s.take() {
				s.run(q)
			}
		})
	}
	return s.next
}

// EndQueries cancels the running query and waits for its end. Later requests get no answer.
func (s *Vitals) EndQueries() {
	s.queries.Close()
	s.end()
	s.queries.Wait()
}

func (s *Vitals) take() (q *Query) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q, s.next, s.querying = s.next, nil, s.next != nil
	return q
}

func (s *Vitals) run(q *Query) {
	ctx, cancel := context.WithTimeout(s.life, queryLimit)
	q.Began = s.opt.Now()
	s.queries.Start(func() { s.askAround(ctx) })
	st, err := s.opt.Server.Observe(ctx)
	cancel()
	q.State, q.ok = st, err == nil || st.Ready // the server's own answer counts even if the keeper didn't answer
	q.Ended = s.opt.Now()
	if q.ok {
		s.last.Store(q)
	}
	close(q.done)
	if st.Ready || st.Blocked || err == nil && s.opt.Now().Sub(q.Began) < HangsAfter {
		s.noteAnswer()
	}
}

// askAround takes other signs of work for an answer while a query is slow. A lock may hold up only the agent.
func (s *Vitals) askAround(query context.Context) {
	for routines.Pause(query, AnswerMaxAge/2) {
		if s.opt.Server.Serves(query) {
			s.noteAnswer()
		}
	}
}

func (s *Vitals) noteAnswer() {
	s.update(func(r *record) {
		close(s.answer)
		r.answered, r.overdue, s.answer = s.opt.Now(), false, make(chan struct{})
	})
}

// seenBy returns the change of the record that the state machine's last observation makes.
func seenBy(seen *fsm.Postgres) func(*record) {
	return func(r *record) {
		if seen.State.Ready && seen.At > r.answered {
			r.answered, r.overdue = seen.At, false
		}
		r.overdue = r.overdue && seen.State.Running
	}
}

// awaitAnswer reports whether the server is running but doesn't answer. It causes at most two or three queries a second.
func (s *Vitals) awaitAnswer(ctx context.Context, seen *fsm.Postgres) bool {
	var answer chan struct{}
	r := s.update(func(r *record) { seenBy(seen)(r); answer = s.answer })
	age := s.opt.Now().Sub(r.answered)
	if !seen.State.Running || age < AnswerMaxAge/2 {
		return false
	}
	s.ask()
	if age < AnswerMaxAge || r.overdue {
		return r.overdue
	}
	select {
	case <-answer:
		return false
	case <-ctx.Done():
		return true // which says nothing about the server, so it isn't recorded
	case <-time.After(HangsAfter):
		return s.update(func(r *record) { r.overdue = s.answer == answer }).overdue
	}
}
