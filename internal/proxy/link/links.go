package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
)

// reconnectAfter is short, because an agent that has just started may be asked for a switchover at once.
const reconnectAfter = 100 * time.Millisecond

// rejection means that the member answers, but doesn't accept the connection. It is polled instead.
type rejection struct {
	why      string
	needsFix bool
}

func (r rejection) Error() string { return r.why }

// Access says how the members are reached.
type Access struct {
	// Members are the REST APIs to contact first, as scheme://host:port.
	Members []string
	Client  *http.Client
	// Auth is sent only by a sidecar.
	Auth config.BasicAuth
}

// Links keeps a Board current.
type Links struct {
	Board *Board
	// Access is asked for each request, so that new settings need not end a working link.
	Access func() Access
	Log    *slog.Logger

	lastFailure atomic.Value // the text of the latest error of a link
	namespace   atomic.Value // that of the member which last answered at an address of the settings
}

// Run keeps a link to each member that the settings or another member name, until ctx ends. It logs an error every
// minute while no member answers.
func (l *Links) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	links := map[string]context.CancelFunc{}
	alarmAt := time.Now().Add(IdleTimeout)
	for {
		now, news := l.Board.Read()
		wanted := append(now.Members, l.Access().Members...)
		for _, at := range wanted {
			if links[at] == nil {
				linked, end := context.WithCancel(ctx)
				links[at] = end
				running.Go(func() { l.link(linked, at) })
			}
		}
		for at, end := range links {
			// Trust the list of members only while there is a working leader.
			if now.Leader != nil && len(now.Leader.Members) > 0 && !slices.Contains(wanted, at) {
				end()
				delete(links, at)
			}
		}
		if len(now.Notices) > 0 {
			alarmAt = time.Now().Add(IdleTimeout)
		} else if time.Now().After(alarmAt) {
			alarmAt = time.Now().Add(time.Minute)
			l.Log.Error("no member can be reached; clients will not follow a switchover or failover", "err", l.lastFailure.Load())
		}
		select {
		case <-ctx.Done():
			return
		case <-news:
		case <-time.After(BeatEvery):
		}
	}
}

func (l *Links) link(ctx context.Context, at string) {
	defer l.Board.Lost(at)
	var warned time.Time
	said, polled := "", poller{Links: l, at: at}
	for {
		err := l.converse(ctx, at)
		if r, _ := l.Board.Reported(); r.Retires || ctx.Err() != nil {
			return
		}
		var rejected rejection
		polls, badTLS := errors.As(err, &rejected), errors.As(err, new(*restclient.TLSError))
		l.lastFailure.Store(at + ": " + err.Error())
		level, again, refusal := slog.LevelWarn, reconnectAfter, ""
		if polls || badTLS { // waiting doesn't fix these
			again, refusal = BeatEvery, err.Error()
		}
		if rejected.needsFix || badTLS {
			level = slog.LevelError
		}
		if refusal != "" && refusal != said || time.Since(warned) > 10*time.Minute {
			warned, said = time.Now(), refusal
			l.Log.Log(ctx, level, "no connection to a member", "member", at, "err", err)
		}
		if polls && polled.follow(ctx) {
			continue
		}
		l.Board.Lost(at)
		if !routines.Pause(ctx, again) {
			return
		}
	}
}

// converse receives a member's notices and sends it reports, until the connection ends.
func (l *Links) converse(ctx context.Context, at string) error {
	ctx, end := context.WithCancelCause(ctx)
	var telling sync.WaitGroup
	defer telling.Wait()
	defer end(nil)
	own, _ := l.Board.Reported()
	slow := time.AfterFunc(IdleTimeout, func() { end(context.DeadlineExceeded) })
	conn, err := l.call(ctx, at, own.Router)
	slow.Stop()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // there is nothing left to send
	telling.Go(func() {
		for ctx.Err() == nil {
			r, amended := l.Board.Reported()
			if err := json.NewEncoder(conn).Encode(r); err != nil {
				end(err)
			}
			select {
			case <-ctx.Done():
			case <-amended:
			case <-time.After(BeatEvery):
			}
		}
	})
	end(Receive(conn, func(n Notice) {
		if n.Scope != own.Scope {
			end(rejection{fmt.Sprintf("it belongs to cluster %s, and scope is %s", n.Scope, own.Scope), true})
			return
		}
		if err := l.checkNamespace(at, n); err != nil {
			end(err)
			return
		}
		l.Board.Post(at, n)
	}))
	return context.Cause(ctx)
}

// checkNamespace rejects a cluster of the same name in another namespace, whose pod has got a former member's address.
func (l *Links) checkNamespace(at string, n Notice) error {
	if slices.Contains(l.Access().Members, at) {
		l.namespace.Store(n.Namespace)
		return nil
	}
	own, _ := l.namespace.Load().(string)
	sender := restclient.Identity{Name: n.Name, Scope: n.Scope, Namespace: n.Namespace}
	if sender.Differs(restclient.Identity{Namespace: own}) {
		return restclient.MisdirectedError{Reached: sender}
	}
	return nil
}

func (l *Links) call(ctx context.Context, at string, router bool) (io.ReadWriteCloser, error) {
	access, method, path := l.Access(), http.MethodPost, "/pooler"
	if router {
		method, path = http.MethodGet, "/router"
	}
	req, err := http.NewRequestWithContext(ctx, method, at+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", Protocol)
	if access.Auth.Username != "" {
		req.SetBasicAuth(access.Auth.Username, access.Auth.Password.Reveal())
	}
	resp, err := access.Client.Do(req)
	if err != nil {
		return nil, err
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return conn, nil
	}
	defer resp.Body.Close()
	return nil, rejectionOf(resp, router)
}

func rejectionOf(resp *http.Response, router bool) rejection {
	const notPaused = ": pools follow it, but are not paused before it stops"
	why := "it answers " + resp.Status
	switch code := resp.StatusCode; {
	case router && (code == http.StatusServiceUnavailable || code == http.StatusNotImplemented):
		return rejection{why: "it is polled, because it runs Patroni, has too many routers, or is in a major upgrade or restore"}
	case router:
		return rejection{why, true}
	case code == http.StatusNotImplemented:
		return rejection{why: "it runs Patroni" + notPaused}
	case code == http.StatusUnauthorized:
		why += " (see ctl.authentication)"
	case code == http.StatusForbidden:
		why += " (see its restapi.allowlist, and ctl.certfile here)"
	}
	return rejection{why + notPaused, true}
}
