package embedded

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/internal/base/routines"
)

// If a link fails, raft's leader may keep its majority, and the node at the other end cannot elect another one. That node
// then takes a detour: it uses the store through a server that reaches the leader. Two majorities share a server, so a node
// that reaches a majority always finds one. That server treats the node like any client, so it may run any version.
//
// A detour changes only how a command travels. The leader still stamps and commits it.

const (
	// detourCheck is how often a node on a detour checks it, and whether it is still needed.
	detourCheck = time.Second
	// searchLimit bounds one search for a way to the leader. The next one opens new connections, without TCP's backoff.
	searchLimit = 3 * time.Second
)

// detour is a server through which this node uses the store. Calls through it are given up when over ends.
type detour struct {
	via  raft.Server
	over context.Context
	end  context.CancelFunc
}

// tryAnyWay is try, but takes the detour if there is one.
func (s *Store) tryAnyWay(ctx context.Context, c kv.Command) (kv.Result, fate, error) {
	d := s.detour.Load()
	if d == nil || d.over.Err() != nil || s.current() != nil {
		return s.try(ctx, c)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.over, cancel)()
	return s.proposeVia(ctx, d.via, c)
}

// proposeVia uses the outside client's connections, because a call that is given up may close its connection.
func (s *Store) proposeVia(ctx context.Context, via raft.Server, c kv.Command) (kv.Result, fate, error) {
	return callPropose(ctx, s.outside.peers, string(via.Address), request{Verb: verbPropose, Command: &c, Relay: true, Detour: true})
}

// answerTime is how long a server may take to answer before other ways are tried too.
func (s *Store) answerTime() time.Duration { return s.allow(s.cfg.Timings.Heartbeat, siteMargin) }

// noticeSilence raises unanswered whenever heard is not called for a heartbeat timeout. Raft takes up to three times as
// long to give its leader up.
func (s *Store) noticeSilence() (heard func()) {
	timer := time.AfterFunc(s.cfg.Timings.Heartbeat, s.unanswered.Raise)
	return func() { timer.Reset(s.cfg.Timings.Heartbeat) }
}

// keepDetour keeps a detour for as long as this node needs one, until ctx ends. It sends nothing while raft has a leader
// that answers.
func (s *Store) keepDetour(ctx context.Context) {
	for doubt := false; ctx.Err() == nil; {
		leaderChanged := s.leaderChanged.Next()
		addr, id := s.raft.LeaderWithID()
		if !s.participating() || id == s.raftDir.id {
			s.leaveDetour()
		} else if doubt || id == "" || s.detour.Load() != nil {
			s.chooseWay(ctx, raft.Server{ID: id, Address: addr})
		}
		var again <-chan time.Time
		if id == "" || s.detour.Load() != nil {
			again = time.After(detourCheck)
		}
		doubt = false
		select {
		case <-ctx.Done():
		case <-leaderChanged:
		case <-again:
		case <-s.unanswered.Next():
			doubt = true
		}
	}
}

// chooseWay begins, changes or ends the detour. leader is the zero value if raft knows of none.
func (s *Store) chooseWay(ctx context.Context, leader raft.Server) {
	search, cancel := context.WithTimeout(ctx, searchLimit)
	defer cancel()
	defer s.onNewLeader(leader.ID, cancel)()
	old := s.detour.Load()
	switch via, found := s.findWay(search, leader, old); {
	case !found || via.ID == leader.ID:
		s.leaveDetour()
	case old == nil || old.via != via || old.over.Err() != nil:
		d := &detour{via: via}
		d.over, d.end = context.WithCancel(ctx)
		s.detour.Store(d)
		if old != nil {
			old.end()
		}
		s.run.Go(func() { s.borrowViews(d) })
		s.leaderIs(via.ID) // ends the calls that wait for the leader
	default: // not at once, because a detour can also bridge the end of an election
		s.quiet.warn("cannot reach the raft leader: using the store through another server", "", "via", nameOf(via.ID))
	}
}

// leaveDetour gives the calls that are under way a moment to get their answers.
func (s *Store) leaveDetour() {
	if d := s.detour.Swap(nil); d != nil {
		s.run.Go(func() {
			routines.Pause(d.over, s.answerTime())
			d.end()
		})
	}
}

// findWay returns the first server that serves this node. The leader gets a head start, and then the present detour.
func (s *Store) findWay(ctx context.Context, leader raft.Server, present *detour) (via raft.Server, found bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var asking sync.WaitGroup
	asked := map[raft.ServerID]bool{"": true, s.raftDir.id: true}
	ask := func(server raft.Server, headStart time.Duration) {
		if asked[server.ID] || ctx.Err() != nil {
			return
		}
		asked[server.ID] = true
		answered, done := context.WithCancel(ctx)
		asking.Go(func() {
			defer done()
			if s.serves(ctx, server, server == leader) {
				first.Do(func() { via, found = server, true })
				cancel()
			}
		})
		routines.Pause(answered, headStart)
	}
	ask(leader, s.answerTime())
	if present != nil {
		ask(present.via, s.answerTime())
	}
	for _, server := range s.configuration().Servers {
		ask(server, 0)
	}
	asking.Wait()
	return via, found
}

// serves reports whether the leader answers, or whether a read gets through another server. That a server names a leader
// proves too little: the leader may have died, and a transaction sent there would have an unknown outcome.
func (s *Store) serves(ctx context.Context, server raft.Server, leads bool) bool {
	if leads {
		_, err := s.peers.ask(ctx, string(server.Address), request{Verb: verbHello})
		return err == nil
	}
	answer, err := s.outside.peers.ask(ctx, string(server.Address), request{Verb: verbHello})
	if err != nil || answer.Hello == nil || answer.Hello.ID != server.ID { // a recovered store has another id, and another history
		return false
	}
	_, _, err = s.proposeVia(ctx, server, kv.Command{V: kv.Version, Op: kv.OpRead})
	return err == nil
}

// borrowViews keeps the newest view of the detour's server, because this node's own copy may get no entries. If the views
// end, so does the detour.
func (s *Store) borrowViews(d *detour) {
	defer d.end()
	answers, gone, end, err := s.outside.peers.stream(d.over, string(d.via.Address), request{Verb: verbWatch})
	if err != nil {
		return
	}
	defer end()
	for {
		select {
		case <-d.over.Done():
			return
		case <-gone:
			return
		case answer := <-answers:
			if answer.View == nil {
				return
			}
			s.borrowed.keep(answer.View.view(s.cfg.now(), 0))
			s.replica.changed.Raise()
		}
	}
}

// borrowedView is the newest view that came over a detour, or was read for a lagging copy. It outlasts both, so that revisions
// never go backwards.
type borrowedView struct {
	mu   sync.Mutex // guards view
	view dcs.View
}

func (b *borrowedView) keep(v dcs.View) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if v.Age >= 0 && v.Revision >= b.view.Revision {
		b.view = v
	}
}

// or returns the borrowed view if it is newer than this node's own, and otherwise that.
func (b *borrowedView) or(own dcs.View) dcs.View {
	b.mu.Lock()
	v := b.view
	b.mu.Unlock()
	if v.At == 0 || v.Revision < own.Revision {
		return own
	}
	v.At, v.Age = own.At, v.Age+max(0, own.At.Sub(v.At))
	if v.Revision == own.Revision && own.Age >= 0 && own.Age <= v.Age {
		return own
	}
	return v
}
