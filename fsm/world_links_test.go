package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// The links of a world, as TCP makes them behave. Over a link that drops packets, nothing fails before its timeout, and
// both ends still list a replication connection. In worlds without this model, a broken link fails everything at once.

// damage is how a link is broken.
type damage string

const (
	dropped  damage = "dropped"
	rejected damage = "rejected"
	// unanswered is a link to the store on which requests arrive, and answers don't.
	unanswered damage = "unanswered"
)

// theStore is the index that stands for the store at one end of a link.
const theStore = -1

// PostgreSQL's defaults.
const (
	walSenderTimeout = time.Minute
	walRetryInterval = 5 * time.Second
)

// links has what is broken, by the indexes of who connects and to whom.
type links struct {
	broken map[[2]int]damage
	hung   map[*server]*hungStream // by standby
}

// hungStream is a replication connection whose packets were dropped.
type hungStream struct {
	from    *server
	pid     int // of that server
	to      *events.Upstream
	flushed events.LSN
	since   events.Instant
	// retry is when, counted from since, TCP next sends the lost packets again.
	retry time.Duration
}

func (w *world) damage(from *node, to int) damage { return w.links.broken[[2]int{from.index, to}] }

// breakLink breaks the connections that a member opens to another, or to the store.
func (w *world) breakLink(from *node, to int, how damage) {
	w.note("%s's connections to %d are %s", from.name, to+1, how)
	w.links.broken[[2]int{from.index, to}] = how
	switch {
	case to != theStore:
		w.refused[[2]int{from.index, to}] = true
		from.deaf = w.now.Add(w.between(0, 4*time.Second)) // it may be watching a server of the store on that host
	case how == unanswered:
		from.offline = true
		w.store.Inject(mem.Fault{Client: string(from.name), Kind: mem.LoseReply, Times: -1})
	default:
		w.setOffline(from, true)
	}
}

// restoreLinks brings all links back. Watches and streams that have ended connect again at their next attempt.
func (w *world) restoreLinks() {
	w.note("the links are back")
	w.store.ClearFaults()
	for _, n := range w.nodes {
		if n.offline {
			n.deaf = w.now.Add(w.between(0, time.Second))
		}
		w.setOffline(n, false)
		if !n.pg.streaming {
			n.pg.redials = w.now.Add(w.between(0, walRetryInterval))
		}
	}
	clear(w.links.broken)
	clear(w.refused)
}

// awaitsStore holds up a call until the link is back or the call times out. It reports whether it will go on later.
func (n *node) awaitsStore(o Ordered, sent events.Instant, goOn func()) bool {
	timeout := n.set.RetryTimeout
	if a, renews := o.Action.(RenewLease); renews {
		timeout = a.Timeout
	}
	left := sent.Add(timeout).Sub(n.w.now)
	if how := n.w.damage(n, theStore); how == "" || how == rejected || left <= 0 {
		return false
	}
	n.later(min(left, time.Second), goOn)
	return true
}

// hangs reports whether the standby gets no WAL because its connection has lost packets. If it gives that connection up,
// the sender doesn't hear of it, and keeps the slot.
func (p *server) hangs() bool {
	w := p.node.w
	h := w.links.hung[p]
	if h == nil {
		if len(w.links.broken) == 0 || !p.streaming || p.upstream == nil {
			return false
		}
		from := w.node(p.upstream.Name)
		if w.damage(p.node, from.index) != dropped {
			return false
		}
		h = &hungStream{from: from.pg, pid: from.pg.pid, to: p.upstream, flushed: p.lsn, since: w.now, retry: 200 * time.Millisecond}
		w.links.hung[p] = h
	}
	p.streaming = p.streaming && (p.upstream == h.to || !p.pointsAt(h.from))
	age := w.now.Sub(h.since)
	if age >= walSenderTimeout || age >= h.retry && !w.apart(p.node, h.from.node) {
		delete(w.links.hung, p)
		return false
	}
	if age >= h.retry {
		h.retry = 2*h.retry + 200*time.Millisecond
	}
	return p.pointsAt(h.from) && (p.streaming || h.from.pid == h.pid)
}

func (p *server) pointsAt(up *server) bool {
	return p.upstream != nil && p.upstream.Name == up.node.name
}

// confirmedBy returns how far the standby has confirmed this server's WAL, if this server lists its connection.
func (p *server) confirmedBy(standby *server) (events.LSN, bool) {
	if h := p.node.w.links.hung[standby]; h != nil && h.from == p && (h.pid == p.pid || standby.upstream == h.to) {
		return h.flushed, h.pid == p.pid
	}
	return standby.lsn, standby.streamsFrom(p)
}

func (n *node) endStream(o Ordered, a EndStream) {
	standby := n.w.node(a.Name).pg
	if h := n.w.links.hung[standby]; h != nil && h.from == n.pg && h.flushed == a.Flushed {
		if standby.streamsFrom(n.pg) {
			n.w.fail("%s ends a stream that %s still waits for", n.name, a.Name)
		}
		delete(n.w.links.hung, standby)
	}
	n.finished(o, events.Done, events.Result{})
}

// The standby has connected again, and can't publish that. The world fails if the primary ends that stream.
func TestAStreamSurvivesAShortStallWhileItsMemberKeyIsStale(t *testing.T) {
	w := cutCase{members: 2, count: 1, strict: true, length: time.Minute}.begin(t)
	p, s := w.primary(), w.named()[0]
	restore := func() { clear(w.links.broken); clear(w.refused) }
	w.breakLink(s, p.index, rejected)
	w.expect("a key without a stream", func() bool { m, _ := w.keys().Member(s.name); return m.ReplicationState == "" })
	w.setOffline(s, true)
	restore()
	w.expect("the stream", func() bool { return s.pg.streamsFrom(p.pg) })
	w.run(time.Second, nil)
	w.breakLink(s, p.index, dropped)
	w.after(5*time.Second, restore)
	w.run(8*time.Second, nil)
	if !s.pg.streamsFrom(p.pg) || len(w.links.hung) > 0 {
		w.fail("the stream has not resumed")
	}
}
