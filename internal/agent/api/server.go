package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/metrics"
	"github.com/pgregent/regent/internal/agent/sensors"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/explain/web"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/pooler"
	"github.com/pgregent/regent/pgmgr"
)

// Agent is what the API reads of the agent it belongs to.
type Agent interface {
	// Snapshot returns the state machine's latest state, which is never modified.
	Snapshot() *fsm.State
	// Changed returns a channel that is closed at the next change of the snapshot.
	Changed() <-chan struct{}
}

// Options are the API's dependencies.
type Options struct {
	Name    events.NodeName
	Scope   string
	Version string // of Regent
	// Compat is "3.0.4" to answer like that version of Patroni. Anything else means 4.1.
	Compat string
	Agent  Agent
	// Vitals says whether PostgreSQL works, and observes it for requests. Run ends its queries when it returns.
	Vitals *sensors.Vitals
	// Ask passes an operator's request to the state machine and waits for the answer. An error means that the request was
	// not accepted, or that the answer is unknown.
	Ask func(ctx context.Context, id string, ev events.Event) (ok bool, text string, err error)
	// Tell passes an event that needs no answer to the state machine. It may be nil.
	Tell func(ev events.Event)
	// Electing is called when another agent asks for the status because the leader lock may move. It may be nil.
	Electing func()
	// Reload rereads the member's configuration, as SIGHUP does. After an error nothing has changed. It may be called
	// concurrently, and it may call Server.Reload.
	Reload func() error
	// Waiting returns the reloaded settings that need a restart of the agent. It may be nil.
	Waiting func() []string
	// Target describes the target of a DCS migration according to this member's file. key is the key for the digest. If
	// Target is nil, migrations are not possible.
	Target func(ctx context.Context, key string) TargetReport
	// CheckClone says what would prevent a reinitialization from that source.
	CheckClone func(ctx context.Context, source events.Upstream, o pgmgr.CloneOptions) error
	// ExamineRemote asks the servers that a standby cluster follows for all facts that bear on a promotion.
	ExamineRemote func(ctx context.Context, remote events.Upstream) ([]events.RemoteServer, error)
	// CheckConfig rejects a change of the dynamic configuration that this release can't honor. Its error is meant for the
	// operator. current is empty if there is no configuration yet. If CheckConfig is nil, everything is accepted, as in
	// Patroni.
	CheckConfig func(current, next []byte) error
	Store       dcs.Store
	// SlowestStoreCall returns how long a call may need at the store's current speed. It may be nil.
	SlowestStoreCall func() time.Duration
	// Journal is read by GET /why and GET /events. It may be nil.
	Journal *journal.Journal
	// Book is the chronicle of that journal.
	Book *chronicle.Book
	// Secrets removes secrets from the messages in answers. If it is nil, only secrets that follow a keyword are removed.
	Secrets *scrub.Scrubber
	// Progress returns the progress of a long operation, or nil if none is running. It may be nil.
	Progress func() *pgmgr.Progress
	// Closed reports whether, and why, an upgrade or restore keeps clients away. It may be nil.
	Closed func() (story.Brief, bool)
	// Rejections returns the parameters that PostgreSQL rejects. It may be nil.
	Rejections func() []pgmgr.Rejection
	// Readiness returns the result of the latest readiness check. It may be nil.
	Readiness func() health.Readiness
	// Disks measures the file systems that PostgreSQL writes to. It may be nil.
	Disks func() []health.Disk
	// Certificates returns the certificates in use. It may be nil.
	Certificates func() health.Certificates
	// Backups returns what this member knows of backups, or nil. It may be nil.
	Backups func(storeAnswers bool) *health.BackupReport
	// Plan returns the plan with which this member runs, or nil. It may be nil.
	Plan func() *health.Plan
	// Planned knows the planned changes. It may be nil.
	Planned *health.PlannedWatch
	// StoreDown returns the store's servers that are known to be down. It may be nil.
	StoreDown func() []health.StoreServer
	// StoreVoters returns the store's voters, if they are known and matter to the assessment. It may be nil.
	StoreVoters func() []health.StoreVoter
	// TryLogin is pgmgr's Manager.TryLogin. It may be nil.
	TryLogin func(context.Context) string
	// Quiet returns the quiet stretch that isn't in the journal yet, and the time of its last event. It may be nil.
	Quiet func() (under fsm.Stretch, last time.Time)
	// Meter adds Regent's own metrics to Patroni's; nil leaves them out.
	Meter *metrics.Meter
	// Catalog returns the open import or nil, and the troubles of the sessions. It may be nil.
	Catalog func() (*health.Import, health.Sessions)
	// Poolers serves the PgBouncer sidecars and the routers. It may be nil. Run doesn't return until it is closed.
	Poolers *pooler.Hub
	// Upgrade checks the installed binary. Unless check is set, the agent re-executes it soon afterwards.
	Upgrade func(ctx context.Context, check bool) (Installed, error)
	// Peers asks other members' REST APIs.
	Peers *http.Client
	// MaxConnections is how many clients are served at once; 0 means 512.
	MaxConnections int
	Settings       config.REST
	Log            *slog.Logger
}

// grace is how long requests under way may take to end when the server stops.
const grace = time.Second

// Server is the API of one member. Call New, then Run once.
type Server struct {
	opt      Options
	log      *slog.Logger
	agent    Agent
	mono     func() events.Instant
	wall     func() time.Time
	born     events.Instant
	conns    *connections
	modes    modes
	assessed assessments
	counted  outageCount
	refusals refusals
	// serving is replaced as a whole by Reload.
	serving atomic.Pointer[serving]
	// reloading serialises Reload, and guards ended.
	reloading sync.Mutex
	ended     bool // Run has closed the listener
	// reading and following bound the clients that read the journal.
	reading, following chan struct{}
	// listening limits the clients of GET /pulse.
	listening chan struct{}
	// watching limits the clients that wait for the web page.
	watching chan struct{}
	drawn    drawings

	documents documents
	load      load
}

// serving holds the listener and the access rules of the current settings.
type serving struct {
	listen   string
	listener net.Listener
	access   *access
}

// New checks the settings and opens the listener, so that an address in use or a bad
// certificate is an error at start. Connections are accepted by Run; a server that
// is never run must be closed.
func New(o Options) (*Server, error) {
	if o.MaxConnections <= 0 {
		o.MaxConnections = 512
	}
	if o.Closed == nil {
		o.Closed = func() (story.Brief, bool) { return story.Brief{}, false }
	}
	if o.Certificates == nil {
		o.Certificates = func() health.Certificates { return health.Certificates{} }
	}
	if o.Plan == nil {
		o.Plan = func() *health.Plan { return nil }
	}
	if o.Progress == nil {
		o.Progress = func() *pgmgr.Progress { return nil }
	}
	s := &Server{
		opt: o, log: o.Log, agent: o.Agent, mono: mono.Now, wall: time.Now, born: mono.Now(),
		conns:   newConnections(o.MaxConnections),
		reading: make(chan struct{}, 1), following: make(chan struct{}, maxFollowers), listening: make(chan struct{}, maxListeners),
		watching: make(chan struct{}, o.MaxConnections/8+1), drawn: drawings{last: map[web.Window]drawing{}},
		load: load{
			bodies: make(chan struct{}, largeBodies), promises: make(chan struct{}, largeBodies), readers: make(chan struct{}, storeReaders),
		},
	}
	if o.Book != nil {
		o.Book.Hide(o.Secrets)
	}
	next, err := s.prepare(o.Settings)
	if err != nil {
		return nil, err
	}
	if next.listener, err = listen(next.listen); err != nil {
		return nil, err
	}
	s.serving.Store(next)
	return s, nil
}

func (s *Server) prepare(set config.REST) (*serving, error) {
	access, err := newAccess(set)
	if err != nil {
		return nil, fmt.Errorf("rest api: %w", err)
	}
	if len(access.unresolved) > 0 {
		s.log.Warn("cannot resolve names in restapi.allowlist; retrying at each request that changes something",
			"names", strings.Join(access.unresolved, ", "))
	}
	return &serving{listen: set.Listen.String(), access: access}, nil
}

func listen(addr string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("rest api: listen on %q: %w", addr, err)
	}
	if host == "*" {
		host = ""
	}
	l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", net.JoinHostPort(host, port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf(
			"rest api: another program listens on %s (is another agent running?); stop it, or change restapi.listen: %w", addr, err)
	}
	if err != nil {
		return nil, fmt.Errorf("rest api: listen on %s: %w", addr, err)
	}
	return l, nil
}

// Addr is where the server listens.
func (s *Server) Addr() net.Addr { return s.serving.Load().listener.Addr() }

// Close ends a server that was not run.
func (s *Server) Close() error { return s.serving.Load().listener.Close() }

// Reload applies new settings. Credentials and certificates apply to the next connection, and a new address applies at
// once. Certificate files are reread each time. After an error nothing has changed.
func (s *Server) Reload(set config.REST) error {
	next, err := s.prepare(set)
	if err != nil {
		return err
	}
	s.reloading.Lock()
	defer s.reloading.Unlock()
	if s.ended {
		return fmt.Errorf("reload the rest api: %w", net.ErrClosed)
	}
	old := s.serving.Load()
	next.listener = old.listener
	if next.listen != old.listen {
		next.listener, err = listen(next.listen)
		if errors.Is(err, syscall.EADDRINUSE) && samePort(next.listen, old.listener.Addr()) {
			return s.replaceListener(old, next)
		}
		if err != nil {
			return err
		}
	}
	s.serving.Store(next)
	if next.listener != old.listener {
		return old.listener.Close()
	}
	return nil
}

func samePort(listen string, have net.Addr) bool {
	_, a, errA := net.SplitHostPort(listen)
	_, b, errB := net.SplitHostPort(have.String())
	return errA == nil && errB == nil && a == b
}

// replaceListener closes the old listener before it opens the new one. It is for addresses that conflict, such as the
// same port on 127.0.0.1 and 0.0.0.0. Nothing listens for a moment, and accept waits until that is over.
func (s *Server) replaceListener(old, next *serving) error {
	err := old.listener.Close()
	if err != nil {
		return fmt.Errorf("rest api: %w", err)
	}
	if next.listener, err = listen(next.listen); err == nil {
		s.serving.Store(next)
		return nil
	}
	back := *old
	again, failed := listen(old.listener.Addr().String())
	if failed != nil {
		return errors.Join(err, failed)
	}
	back.listener = again
	s.serving.Store(&back)
	return err
}

// Run serves until ctx ends, and returns after everything it started has ended:
// requests under way get a second to finish. An observation of PostgreSQL that hangs
// can hold it for as long as Agent.Observe ignores its context.
func (s *Server) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var work sync.WaitGroup
	work.Go(func() {
		<-ctx.Done()
		s.closeListener()
		s.conns.closeIdle()
	})
	err := s.accept(ctx, &work)
	stop()
	last := time.AfterFunc(grace, s.conns.closeAll)
	defer last.Stop()
	work.Wait()
	s.opt.Vitals.EndQueries()
	return err
}

// closeListener also catches a listener that Reload is just putting in place.
func (s *Server) closeListener() {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	s.ended = true
	if err := s.serving.Load().listener.Close(); err != nil {
		s.log.Debug("the rest api's listener was closed already", "err", err)
	}
}

// accept admits clients until ctx ends or the listener breaks.
func (s *Server) accept(ctx context.Context, work *sync.WaitGroup) error {
	for ctx.Err() == nil {
		now := s.serving.Load()
		conn, err := now.listener.Accept()
		switch {
		case err == nil:
			if c := s.conns.admit(ctx, conn); c != nil {
				work.Go(func() { s.serve(ctx, c) })
			}
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			s.reloading.Lock()
			replaced := s.serving.Load().listener != now.listener
			s.reloading.Unlock()
			if !replaced {
				return fmt.Errorf("rest api: %w", err)
			}
		default: // out of file descriptors, or a client that went away
			s.log.Warn("the rest api could not accept a connection", "err", err)
			routines.Pause(ctx, 50*time.Millisecond)
		}
	}
	return nil
}

// serve handles one connection. A panic in a handler fails only that request. It must never end the agent, on which a
// primary depends.
func (s *Server) serve(ctx context.Context, c *connection) {
	defer s.conns.leave(c)
	access := s.serving.Load().access
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("a request handler of the rest api panicked, please report", "err", fmt.Sprint(p))
			s.send(c.conn, access, page(http.StatusInternalServerError))
		}
	}()
	if err := c.conn.SetDeadline(time.Now().Add(headWithin)); err != nil {
		return
	}
	conn, err := access.secure(ctx, c.conn)
	if err != nil {
		s.log.Debug("a client of the rest api failed the TLS handshake", "client", c.conn.RemoteAddr().String(), "err", err)
		s.refuseHandshake(c.conn, access, err)
		return
	}
	for in := requestsOf(conn); ; {
		idle := s.exchange(ctx, c, access, in)
		if idle == 0 {
			return
		}
		// A reload may have replaced the certificates. A TLS client must then reconnect.
		if !s.conns.listen(c) || !in.another(idle) || s.serving.Load().
			access != access && (access.tls != nil || s.serving.Load().access.tls != nil) {
			hangUp(conn, false)
			return
		}
		access = s.serving.Load().access
	}
}

// exchange answers one request, and returns how long to wait for the next one. It returns 0 if the connection is
// finished.
func (s *Server) exchange(ctx context.Context, c *connection, access *access, in *requests) time.Duration {
	began := time.Now()
	r, err := in.next()
	var out *reply
	switch {
	case err == nil:
		if !s.conns.busy(c) {
			return 0 // the server is stopping
		}
		r.listen, r.heard = func() { s.conns.listen(c) }, func() bool { return s.conns.busy(c) }
		r.closed = c.closed
		out = s.answer(ctx, access, r)
		out.kept = r.idle > 0 && out.stream == nil && !out.isPage && !s.conns.crowded()
	case errors.Is(err, errHead):
		out = page(http.StatusRequestHeaderFieldsTooLarge)
	case clientIsGone(err):
		return 0
	default:
		out = page(http.StatusBadRequest)
	}
	sent := s.send(in.conn, access, out)
	if out.stream != nil {
		out.stream(ctx, in.conn)
	}
	if s.log.Enabled(ctx, slog.LevelDebug) {
		s.logRequest(c, r, out, time.Since(began))
	}
	if sent && out.kept {
		return r.idle
	}
	hangUp(in.conn, r.unread())
	return 0
}

func (s *Server) send(conn net.Conn, access *access, out *reply) bool {
	if err := conn.SetWriteDeadline(time.Now().Add(writeWithin)); err != nil {
		return false
	}
	name := "Regent/" + s.opt.Version
	if access.nameOnly {
		name = "Regent"
	}
	if _, err := conn.Write(out.encode(name, s.wall(), access.headers)); err != nil {
		s.log.Debug("a client of the rest api did not read its answer", "err", err)
		return false
	}
	return true
}

func (s *Server) logRequest(c *connection, r *request, out *reply, took time.Duration) {
	line := "(unreadable)"
	if r != nil {
		line = strings.ToValidUTF8(r.line, "?")
	}
	s.log.Debug("api request", "client", c.conn.RemoteAddr().String(), "request", line, "status", out.code, "took", took)
}
