package embedded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/events"
)

// streamLayer carries raft's connections over the shared port. It keeps track of
// them, because raft's transport leaves them open when it closes.
type streamLayer struct {
	network   network
	tlsHolder *tlsHolder
	addr      raft.ServerAddress
	log       *throttle
	ctx       context.Context // ends when the store is closed, and cancels dials
	ready     chan net.Conn
	// heard is called whenever something arrives.
	heard func()

	conns connSet
}

// idSeparator joins address and server id in what raft's transport takes for an
// address; see idAddresses.
const idSeparator = "|"

func (l *streamLayer) offer(ctx context.Context, conn net.Conn) {
	tracked, ok := l.track(conn)
	if !ok {
		return
	}
	select {
	case l.ready <- tracked:
	case <-ctx.Done():
		_ = tracked.Close()
	}
}

// Accept implements net.Listener.
func (l *streamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-l.ready:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Dial implements raft.StreamLayer. The address carries the server id.
func (l *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	addr, id, ok := strings.Cut(string(address), idSeparator)
	if !ok {
		return nil, fmt.Errorf("dial raft server at %s: its id isn't known", address)
	}
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	conn, err := dialPeer(ctx, l.network, l.tlsHolder.Load(), addr, greetingRaft, id)
	if err != nil {
		switch {
		case errors.Is(err, errOtherServer):
			l.log.warn("a voter's raft directory was replaced: its new server can't vote in the old one's place; "+
				"remove the old id and add the new one", id, "voter", id, "addr", addr)
		case settingsError(err):
			l.log.warn("connect to a raft peer", addr, "addr", addr, "err", err)
		}
		return nil, err
	}
	tracked, ok := l.track(conn)
	if !ok {
		return nil, net.ErrClosed
	}
	return tracked, nil
}

// Addr implements net.Listener: what raft takes for this server's address.
func (l *streamLayer) Addr() net.Addr { return advertised(l.addr) }

type advertised string

func (a advertised) Network() string { return "tcp" }
func (a advertised) String() string  { return string(a) }

// Close implements net.Listener; it ends every connection of raft.
func (l *streamLayer) Close() error {
	l.conns.close()
	return nil
}

type trackedConn struct {
	net.Conn
	layer *streamLayer
}

func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.layer.heard()
	}
	return n, err
}

func (c *trackedConn) Close() error {
	c.layer.conns.remove(c.Conn)
	return c.Conn.Close()
}

func (l *streamLayer) track(conn net.Conn) (net.Conn, bool) {
	return &trackedConn{Conn: conn, layer: l}, l.conns.add(conn)
}

// idAddresses makes raft's transport dial a particular server, not just an address. It appends the id of the server
// that must answer to each address.
type idAddresses struct {
	configuration func() raft.Configuration
	moved         *sync.Map
}

// ServerAddr implements raft.ServerAddressProvider.
func (a idAddresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	for _, server := range a.configuration().Servers {
		if server.ID == id {
			if to, ok := a.moved.Load(server); ok {
				server.Address = to.(raft.ServerAddress)
			}
			return server.Address + raft.ServerAddress(idSeparator+string(id)), nil
		}
	}
	return "", fmt.Errorf("server %s isn't in the configuration", id)
}

// transport wraps raft's transport and inspects the requests. Each AppendEntries request says how far the leader knew
// the log to be committed when it was sent. That bounds the age of a follower's view. Raft's own LastContact does not,
// because a node with a stalled disk still gets heartbeats.
type transport struct {
	*raft.NetworkTransport
	self       raft.ServerID
	layer      *streamLayer
	requests   chan raft.RPC
	heard      contact
	arrivals   arrivals
	pacing     pacing
	watermarks watermarks
	ballots    ballots
	// moved has the raft.ServerAddress at which a raft.Server of the configuration was found instead. See moves.go.
	moved *sync.Map
	// moving has the id and the former address of a server while its new one is stored.
	moving sync.Map
	// muted reports whether this node's disk is stalled. See speed.go.
	muted func() bool
	// fit returns why this node could not lead, or nil. See disk.go.
	fit func() error
	// leads reports whether this node leads in the term, and the server is in the configuration.
	leads   func(id raft.ServerID, term uint64) bool
	recheck time.Duration // of leads, while waiting for a voter
	// deposed reports whether this node's leadership in the term is over.
	deposed func(term uint64) bool
}

// contact is when a leader last reported its commit index, and the highest one reported.
type contact struct {
	mu     sync.Mutex // guards the rest
	at     events.Instant
	commit uint64
	ever   bool
	// caught is the newest contact whose commit index was applied here.
	caught     events.Instant
	everCaught bool
}

// requestLimit is how long a request of raft may take.
func requestLimit(t Timings) time.Duration { return max(time.Second, 4*t.Election) }

func newTransport(layer *streamLayer, cfg Config, log hclog.Logger, configuration func() raft.Configuration) *transport {
	moved := &sync.Map{}
	return &transport{
		moved:   moved,
		layer:   layer,
		recheck: cfg.Timings.Election,
		ballots: ballots{limit: requestLimit(cfg.Timings), measured: make(chan struct{}, 1)},
		pacing:  pacing{every: min(cfg.Timings.Heartbeat, cfg.Timings.LeaderLease) * 2 / 5},
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:                layer,
			MaxPool:               3,
			MaxRPCsInFlight:       1, // no pipelines: they hide answers from pacing and arrivals, and gain nothing here
			Timeout:               requestLimit(cfg.Timings),
			Logger:                log,
			ServerAddressProvider: idAddresses{configuration, moved},
		}),
		requests: make(chan raft.RPC),
	}
}

// useDisk makes requests and elections depend on the state of the disk. Call it before raft runs.
func (t *transport) useDisk(d *disk) {
	t.muted, t.fit = d.muted, d.fit
	d.speed.recorded = t.ballots.review
}

// RequestPreVote implements raft.WithPreVote. A node that could not lead does not stand for election.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	if err := t.fit(); err != nil {
		return fmt.Errorf("stand for election: %w", err)
	}
	return t.NetworkTransport.RequestPreVote(id, target, args, resp)
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// EncodePeer implements raft.Transport. The inner transport would encode the address with the id that idAddresses
// appends, and every node would use that as its leader's address.
func (t *transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// run forwards requests to raft until ctx ends. Requests from a deposed leader are forwarded too, for raft to refuse,
// but do not count towards the view's age.
//
// A request may have waited in a buffer, so it is dated by the arrival of the previous one. That is no strict bound:
// entries, heartbeats and announcements travel on separate connections and can overtake each other. The error is at
// most the request's transit time, which dcs.View.Age allows for.
func (t *transport) run(ctx context.Context, now func() events.Instant, r *raft.Raft, applied func() uint64) {
	var term uint64 // the term of the previous request; before is when it arrived
	var before events.Instant
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-t.NetworkTransport.Consumer():
			t.watermarks.noteRequest(rpc.Command)
			if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && req.Term >= r.CurrentTerm() {
				if req.Term == term {
					t.heard.note(before, req.LeaderCommitIndex, applied())
				}
				term, before = req.Term, now()
			}
			if candidate := candidateOf(rpc.Command); candidate != nil {
				known := configurationOf(r)
				if t.impostor(candidate, known) {
					rpc.Respond(nil, fmt.Errorf("%s knows this server at another address", t.self))
					continue
				}
				introduce(candidate, known)
			}
			select {
			case t.requests <- rpc:
			case <-ctx.Done():
				return
			}
		}
	}
}

// note records a request. One that was overtaken does not take back a commit index that a newer one reported.
func (c *contact) note(at events.Instant, commit, applied uint64) {
	if commit == 0 { // a heartbeat says nothing about the log
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp(applied)
	c.at, c.commit, c.ever = at, max(c.commit, commit), true
	c.catchUp(applied)
}

func (c *contact) catchUp(applied uint64) {
	if c.ever && applied >= c.commit {
		c.caught, c.everCaught = c.at, true
	}
}

// since returns when this node last held all that the leader knew to be committed.
func (c *contact) since(applied uint64) (at events.Instant, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp(applied)
	return c.caught, c.everCaught
}
