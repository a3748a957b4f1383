package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/proxy/link"
)

const (
	// spareConnections are accepted beyond the limit, to see whether they are cancel requests.
	spareConnections = 32
	// spareDescriptors are kept for those, the links and the checks. Without its links the router would miss a failover.
	spareDescriptors = 192
)

// Settings are what a router is started or reloaded with.
type Settings struct {
	config.Router
	Scope string
	// Client connects to the members' REST APIs.
	Client *http.Client
}

// Router is the router of one cluster. Call Listen, and then Run once.
type Router struct {
	log       *slog.Logger
	version   string
	settings  atomic.Pointer[Settings]
	board     *link.Board
	routes    *routes
	dial      func(ctx context.Context, network, address string) (net.Conn, error)
	listeners map[kind]net.Listener
	onIPv6    map[kind]net.Listener // those that both_loopbacks adds

	clients, spare, waiting    atomic.Int64
	accepted                   atomic.Uint64
	atLimit, timedOut, stalled tally
}

func newRouter(set Settings, version string, log *slog.Logger) *Router {
	host, _ := os.Hostname() // without it the address alone is the name
	r := &Router{
		log: log, version: version, routes: newRoutes(log), listeners: map[kind]net.Listener{}, onIPv6: map[kind]net.Listener{},
		board: link.NewBoard(link.Report{Name: host + " " + set.Listen.String(), Scope: set.Scope, Router: true, Ephemeral: set.Ephemeral}),
		// A host that has rebooted answers a keepalive with a reset. Giving up on a silent one is left to checkHosts.
		dial: dial.With(net.Dialer{
			Timeout:         dialWithin,
			KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 10 * time.Second, Count: 90},
		}),
	}
	r.apply(set)
	return r
}

// Listen opens the router's addresses.
func Listen(ctx context.Context, set Settings, version string, log *slog.Logger) (*Router, error) {
	r := newRouter(set, version, log)
	for k, at := range map[kind]config.Address{writes: set.Listen, reads: set.ListenReads, scrapes: set.ListenMetrics} {
		if at.Port == 0 {
			continue
		}
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", strings.TrimPrefix(at.String(), "*"))
		if err != nil {
			r.closeListeners()
			return nil, fmt.Errorf("open the address for %s: %w", k, err)
		}
		r.listeners[k] = l
		if !set.BothLoopbacks || at.Host != "127.0.0.1" || k == scrapes {
			continue
		}
		if l, err = new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprint("[::1]:", at.Port)); err != nil {
			log.Warn("listening only on IPv4", "for", string(k), "err", err)
			continue
		}
		r.onIPv6[k] = l
	}
	return r, nil
}

func (r *Router) closeListeners() {
	for _, l := range r.listeners {
		_ = l.Close() // it may be closed already
	}
	for _, l := range r.onIPv6 {
		_ = l.Close() // likewise
	}
}

// Reload applies new settings, and ends no session. After an error nothing has changed.
func (r *Router) Reload(set Settings) error {
	was := r.settings.Load()
	if set.Scope != was.Scope || set.Ephemeral != was.Ephemeral ||
		set.Listen != was.Listen || set.ListenReads != was.ListenReads || set.ListenMetrics != was.ListenMetrics {
		return errors.New("a change of scope, ephemeral or an address to listen on needs a restart of the router, which ends all sessions")
	}
	r.apply(set)
	return nil
}

func (r *Router) apply(set Settings) {
	var files syscall.Rlimit
	if needed := 2*set.MaxConnections + spareDescriptors; syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil &&
		files.Cur < uint64(needed) {
		set.MaxConnections = max((int(files.Cur)-spareDescriptors)/2, int(files.Cur)/8, 1)
		r.log.Warn("max_connections is lowered, because the limit on open files (LimitNOFILE) is too low",
			"max_connections", set.MaxConnections, "limit", files.Cur, "needed", needed)
	}
	r.settings.Store(&set)
}

// Run routes until ctx ends. It then closes all sessions, and tells the members not to miss this router.
func (r *Router) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	linked, unlink := context.WithCancel(context.WithoutCancel(ctx))
	defer unlink()
	links := &link.Links{Board: r.board, Log: r.log, Access: func() link.Access {
		set := r.settings.Load()
		return link.Access{Members: set.Members, Client: set.Client}
	}}
	running.Go(func() { links.Run(linked) })
	running.Go(func() { r.checkHosts(ctx) })
	running.Go(func() { r.accept(ctx, r.listeners[writes], writes) })
	for k, l := range r.onIPv6 {
		running.Go(func() { r.accept(ctx, l, k) })
	}
	if r.listeners[reads] != nil {
		running.Go(func() { r.checkStandbys(ctx) })
		running.Go(func() { r.accept(ctx, r.listeners[reads], reads) })
	}
	if r.listeners[scrapes] != nil {
		running.Go(func() { r.serveMetrics(ctx) })
	}
	for ctx.Err() == nil {
		now, news := r.board.Read()
		r.routes.follow(now)
		select {
		case <-news:
		case <-ctx.Done():
		}
	}
	r.closeListeners()
	retiring, cancel := context.WithTimeout(linked, time.Second)
	defer cancel()
	r.board.Retire(retiring)
}

func (r *Router) accept(ctx context.Context, l net.Listener, k kind) {
	var sessions sync.WaitGroup
	defer sessions.Wait()
	for {
		client, err := l.Accept()
		if err != nil { // such as a lack of descriptors, which passes
			if !routines.Pause(ctx, 50*time.Millisecond) {
				return
			}
			r.stalled.note(r.log, "cannot accept a connection", "err", err)
			continue
		}
		r.accepted.Add(1)
		counted := &r.clients
		if !take(counted, r.settings.Load().MaxConnections) {
			if counted = &r.spare; !take(counted, spareConnections) {
				r.refuseAtLimit(client)
				_ = client.Close() // nothing can be done about an error
				continue
			}
		}
		sessions.Go(func() {
			defer counted.Add(-1)
			r.serve(ctx, asSocket(client), k, counted == &r.spare)
		})
	}
}

// take raises a count, unless it has reached the limit.
func take(count *atomic.Int64, limit int) bool {
	if count.Add(1) <= int64(limit) {
		return true
	}
	count.Add(-1)
	return false
}

func (r *Router) refuseAtLimit(client net.Conn) {
	limit := r.settings.Load().MaxConnections
	r.atLimit.note(r.log, "a connection is refused, because the limit is reached", "max_connections", limit)
	sendError(client, tooManyConnections, fmt.Sprintf("too many connections: regent.router.max_connections is %d", limit))
}
