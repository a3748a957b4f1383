package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// branch is a timeline: two servers that promote at once make two with one number.
type branch struct {
	number events.Timeline
	parent *branch
	fork   events.LSN // where it left its parent
	byHand bool       // no agent promoted
}

// server is a PostgreSQL with its keeper.
type server struct {
	node      *node
	data      bool
	fresh     bool // bootstrap has made the data, and no server has run on it
	system    events.SystemID
	id        events.DataID // empty: no server has run on this data
	branch    *branch
	lsn       events.LSN
	signal    bool // standby.signal
	running   bool
	ready     bool
	recovery  bool
	upstream  *events.Upstream
	unlooked  bool // it was pointed at a different timeline of the same number, which a check would have shown
	streaming bool
	pid       int
	armed     Fence
	waived    *Disarm // why it runs without a deadline
	promoted  events.Instant
	names     events.SyncNames // synchronous_standby_names, as in effect
	acked     events.LSN       // up to where clients were told that their commits are safe
	slow      events.Instant   // its stream stands still until then
	redials   events.Instant   // a stream that has ended isn't begun again before
	rogue     events.Instant   // when it was promoted by hand
	// vouched is the position that the control file guarantees, which is all WAL after a clean shutdown of a primary. A
	// started server first replays the WAL beyond it, until caughtUp.
	vouched  events.LSN
	redo     events.LSN // where the last checkpoint began, in a large world
	caughtUp events.Instant
	received bool // since it was started
	// connections is max_connections as it is in effect, asked what the WAL says that the primary had.
	connections, asked int
	// oldest is where the WAL begins that it can send.
	oldest events.LSN
	// readsUpstreamAtStart is set if no reload changes its upstream, as on PostgreSQL 12. pinned is set while a reload can only
	// detach it, which lasts until its next start.
	readsUpstreamAtStart, pinned bool
	harm
	applyDelay
	slowness
}

// replaying reports whether the standby has yet to reach the end of its own WAL.
func (p *server) replaying() bool { return p.running && p.recovery && p.node.w.now < p.caughtUp }

func (p *server) String() string {
	tl := events.Timeline(0)
	if p.branch != nil {
		tl = p.branch.number
	}
	return fmt.Sprintf("running=%v recovery=%v tl=%d lsn=%d streaming=%v from=%v fence=%s", p.running, p.recovery, tl, p.lsn,
		p.streaming, p.upstream, time.Duration(p.armed.Deadline))
}

// outgrown reports whether the primary was restarted with a higher max_connections, so that replay here is paused.
func (p *server) outgrown() bool { return p.recovery && p.connections < p.asked }

// close is the clean part of a stop: the last record is written, and connected standbys
// get everything.
func (p *server) close() events.LSN {
	p.lsn++
	for _, other := range p.node.w.nodes {
		if q := other.pg; q.streamsFrom(p) && !q.hangs() && (!p.node.w.large || p.node.w.now >= q.slow) {
			q.branch, q.lsn = p.branch, p.lsn
		}
	}
	p.ready, p.vouched = false, p.lsn
	// The server ends by itself, whatever becomes of the agent that asked for it.
	pid := p.pid
	p.node.w.after(3*time.Second+time.Millisecond, func() {
		if p.running && p.pid == pid {
			p.die(true, false)
		}
	})
	return p.lsn
}

func (p *server) writable() bool {
	return p.running && p.ready && !p.recovery && !p.node.frozen
}

// fence plays the keeper: an armed server is dead at D−B.
func (p *server) fence() {
	if p.running && p.armed.Revision != 0 && p.node.w.now >= p.armed.Deadline.Add(-p.armed.Budget) && !p.node.frozen {
		p.node.w.note("%s fenced", p.node.name)
		p.die(true, true)
	}
}

// die ends the whole server.
func (p *server) die(ours, fenced bool) {
	if !p.running {
		return
	}
	p.leaving, p.mute, p.dialing, p.calling = 0, 0, false, 0
	down := events.PostgresDown{PID: p.pid, Signal: 9, Ours: ours, Fenced: fenced}
	p.running, p.ready, p.streaming, p.armed, p.waived, p.pid, p.rogue = false, false, false, Fence{}, nil, 0, 0
	p.node.later(p.node.w.between(time.Millisecond, 5*time.Millisecond), func() { p.node.take(down) })
}

// flow moves WAL: a primary writes, and a standby receives what its upstream's history has.
func (p *server) flow() {
	w := p.node.w
	if p.writable() {
		p.lsn += events.LSN(w.pick(50))
		p.acknowledge()
	}
	if p.running && p.ready && w.pick(300) == 0 {
		p.vouched = p.lsn // a checkpoint
	}
	if p.hangs() || !p.running || !p.ready || !p.recovery || p.node.frozen || p.replaying() {
		return
	}
	was := p.streaming
	p.streaming = false
	if p.upstream == nil || !was && w.now < p.redials || p.noStream || p.awaitsDelay() || p.connects(was) {
		return
	}
	switch up := p.reaches(p.upstream); {
	case up == nil, !p.upstream.NoSlot && up.lacksSlots():
	case p.namesake(p.upstream):
		// A promotion by hand changes histories under servers that are pointed at each other already, sooner than an agent can know.
		// Such a standby is stuck, and has to be healed like any other.
		if p.unlooked || !p.branch.byHand && !up.branch.byHand {
			w.fail("%s streams timeline %d from %s, whose timeline of that number is another one: its WAL is overwritten",
				p.node.name, p.branch.number, up.node.name)
		}
	case p.contained(up) && p.lsn >= up.oldest:
		p.streaming, p.received = true, true
		if w.pick(3) > 0 && !p.stalls() {
			p.branch, p.lsn, p.asked = up.branch, max(p.lsn, up.lsn), up.asked
		}
	}
	if was && !p.streaming {
		p.beginDelay()
		p.node.later(time.Millisecond, func() { p.node.take(events.WalReceiverEnded{}) })
	}
}

// reaches is the server of that address, if it answers this one.
func (p *server) reaches(to *events.Upstream) *server {
	for _, n := range p.node.w.servers() {
		if to != nil && n.name == to.Name && !n.w.apart(p.node, n) && n.pg.running && n.pg.ready && !n.frozen {
			return n.pg
		}
	}
	return nil
}

// lacksSlots reports whether this is a standby that may not lead. Such a one keeps no slots for the other members.
func (p *server) lacksSlots() bool { return p.recovery && p.node.set.Tags.NoFailover }

// namesake reports whether the upstream is on a different timeline with the same number.
func (p *server) namesake(to *events.Upstream) bool {
	up := p.reaches(to)
	return up != nil && up.branch != p.branch && up.branch.number == p.branch.number
}

func (p *server) point(to *events.Upstream) {
	if p.delay != 0 && (p.streaming || !p.running) {
		p.beginDelay()
	}
	if p.node.w.gradual {
		p.streaming, p.dialing = false, false
	}
	p.upstream, p.unlooked = to, p.namesake(to)
}

// ignoresReload reports whether only a restart gives the server that upstream.
func (p *server) ignoresReload(to *events.Upstream) bool {
	same := to == p.upstream || to != nil && p.upstream != nil && to.Name == p.upstream.Name && to.NoSlot == p.upstream.NoSlot
	return p.recovery && !same && (p.readsUpstreamAtStart || p.pinned && to != nil)
}

// arm gives a running server a deadline. A rogue primary counts as its agent's from then on.
func (p *server) arm(f Fence) {
	p.armed, p.waived = f, nil
	if p.rogue != 0 {
		p.rogue, p.node.w.lastPromoted = 0, p.branch
		p.node.w.checkPromotion(p)
	}
}

// contained reports whether all that this server has is part of the other's history.
func (p *server) contained(up *server) bool {
	limit := up.lsn
	for b := up.branch; b != nil; b = b.parent {
		if b == p.branch {
			return p.lsn <= limit
		}
		limit = b.fork
	}
	return false
}

// start starts the server. After an unclean shutdown it recovers first. A standby answers before it has replayed all
// its WAL.
func (p *server) start(standby bool) {
	w := p.node.w
	w.pids++
	p.running, p.ready, p.recovery, p.pid, p.rogue = true, p.vouched == p.lsn, standby, w.pids, 0
	p.signal, p.caughtUp, p.received, p.pinned = standby, 0, false, false
	if p.id == "" {
		p.id = events.DataID(fmt.Sprint("data-", w.pids))
	}
	p.connections = w.connections
	if standby {
		p.connections = max(p.connections, p.asked)
	} else {
		p.asked = p.connections
	}
	if p.ready {
		return
	}
	up := w.between(20*time.Millisecond, 400*time.Millisecond) + w.long()
	p.caughtUp = w.now.Add(up + w.between(0, 400*time.Millisecond))
	pid := p.pid
	w.after(up, func() { p.ready = p.ready || p.running && p.pid == pid })
}

func (p *server) signalPromotion(a Promote) {
	p.armed = p.node.s.Freshest(a.Fence)
	p.names = (events.SyncNames{Own: true})
	if a.Sync != nil {
		p.names = *a.Sync
	}
}

func (p *server) endRecovery(a Promote) {
	p.promote(a.Taken...)
	p.branch.number = max(p.branch.number, a.Above+1)
	if p.busyCheckpointer && !p.names.Hold {
		p.tell(p.lsn)
	}
}

// promote begins a timeline, behind those that are known to be taken.
func (p *server) promote(taken ...events.HistoryLine) {
	p.node.w.checkPromotion(p)
	next := p.branch.number + 1
	if n := len(taken); n > 0 {
		next = taken[n-1].Timeline + 2
	}
	p.branch = &branch{number: next, parent: p.branch, fork: p.lsn}
	p.lsn++
	p.recovery, p.signal, p.streaming, p.upstream = false, false, false, nil
	p.promoted = p.node.w.now
	p.acked = 0
	if p.armed.Revision != 0 {
		p.node.w.lastPromoted = p.branch
	}
}

// copyFrom makes the data directory that of another server.
func (p *server) copyFrom(up *server) {
	p.fresh, p.id, p.harm = false, "", harm{}
	p.data, p.system, p.branch, p.lsn, p.signal, p.vouched, p.asked = true, up.system, up.branch, up.lsn, true, up.lsn, up.asked
}

// checkpointTimeline is that of the last checkpoint. A new primary takes a moment for its first.
func (p *server) checkpointTimeline() events.Timeline {
	if !p.recovery && p.node.w.now.Sub(p.promoted) < 100*time.Millisecond && p.branch.parent != nil {
		return p.branch.parent.number
	}
	return p.branch.number
}

// observe is what the sensor says.
func (p *server) observe() events.PostgresState {
	st := events.PostgresState{ServerVersion: p.node.w.version(), Data: events.DataDir{Content: events.DataEmpty}}
	if !p.data || p.fresh {
		return st
	}
	st.Data = events.DataDir{Content: events.DataCluster, SystemID: p.system, ID: p.id, Standby: p.signal, CanRewind: true}
	if p.signal && p.upstream != nil {
		st.Data.Upstream = p.upstream.Addr()
	}
	if p.halfRewound {
		st.Data.Content = events.DataBroken
	}
	st.Data.ControlState = map[bool]string{true: "in archive recovery", false: "in production"}[p.recovery]
	st.Data.CheckpointLSN, st.Data.CheckpointTimeline = p.vouched, p.branch.number
	if !p.running && !p.signal && p.vouched == p.lsn {
		st.Data.ControlState = "shut down"
	}
	st.CheckpointTimeline, st.Data.RedoLSN = p.branch.number, p.redo
	st.Running, st.PID, st.Ready = p.running, p.pid, p.ready
	p.observeSlowness(&st)
	if !p.running {
		return st
	}
	if !p.ready || p.muted() {
		st.Ready, st.Why, st.Hung = false, "starting", true
		return st
	}
	if p.node.lockedOut {
		st.Ready, st.Refused, st.Why = false, true, "password authentication failed"
		return st
	}
	st.Timeline, st.InRecovery = p.branch.number, p.recovery
	if p.recovery {
		st.Replayed, st.Streaming = p.lsn, p.streaming
		if p.outgrown() {
			st.Outgrown = fmt.Sprintf("max_connections is %d, and was %d on the primary", p.connections, p.asked)
		}
		if p.received {
			st.Received = p.lsn
		}
		if p.delay != 0 {
			st.Replayed, st.ApplyDelay, st.ReplayDelayed = p.applied, p.delay, p.applied < p.lsn
		}
		if p.replaying() {
			st.Received, st.Replayed, st.Replaying = 0, p.vouched, true
		}
		if p.upstream != nil {
			st.ConfiguredUpstream, st.Upstream = p.upstream.Addr(), p.upstream.Addr()
		}
		if p.upstream == nil && p.branch.parent != nil {
			st.Parent, st.ForkedAt = p.branch.parent.number, p.branch.fork
		}
		return st
	}
	st.Position = p.lsn
	st.CheckpointTimeline = p.checkpointTimeline()
	for _, n := range p.node.w.nodes {
		if at, listed := p.confirmedBy(n.pg); listed {
			state := events.StandbyState{Name: n.name, State: "streaming", Flushed: at, Replayed: at, SyncState: "async"}
			if quorum.Has(p.names.Names, n.name) {
				state.SyncState = "sync"
			}
			st.Standbys = append(st.Standbys, state)
		}
	}
	if name := p.node.w.impostor; name != "" {
		st.Standbys = append(st.Standbys, events.StandbyState{
			Name: name, State: "streaming", Flushed: p.lsn, Replayed: p.node.w.impostorReplayed, SyncState: "potential",
		})
	}
	st.SyncNames, st.SyncHeld = p.names.Text(), !p.names.Own
	return st
}
