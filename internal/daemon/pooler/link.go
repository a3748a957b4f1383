package pooler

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
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config/restclient"
)

// reconnectAfter is short, because an agent that has just started may be asked for a switchover at once.
const reconnectAfter = 100 * time.Millisecond

// errRejected means that the member answers, but doesn't accept this sidecar's connection.
var errRejected = errors.New("pools follow it, but are not paused before it stops")

// errUnsupported is the rejection that needs no fix.
var errUnsupported = fmt.Errorf("it runs Patroni or an older Regent: %w", errRejected)

// keepLinks keeps a link to each member that the settings or another member name.
func (s *sidecar) keepLinks(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	links := map[string]context.CancelFunc{}
	for {
		now, news := s.board.read()
		wanted := append(now.members, s.Members...)
		for _, at := range wanted {
			if links[at] == nil {
				linked, end := context.WithCancel(ctx)
				links[at] = end
				running.Go(func() { s.link(linked, at) })
			}
		}
		for at, end := range links {
			// Trust the list of members only while there is a working leader.
			if now.leader != nil && len(now.leader.Members) > 0 && !slices.Contains(wanted, at) {
				end()
				delete(links, at)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-news:
		}
	}
}

func (s *sidecar) link(ctx context.Context, at string) {
	defer s.board.lost(at)
	var warned time.Time
	said := ""
	for {
		again := reconnectAfter
		err := s.converse(ctx, at)
		if r, _ := s.board.reported(); r.Retires || ctx.Err() != nil {
			return
		}
		if !errors.Is(err, errRejected) || !s.poll(ctx, at) {
			s.board.lost(at)
		}
		s.lastFailure.Store(at + ": " + err.Error())
		level, refusal := slog.LevelWarn, ""
		if errors.Is(err, errRejected) || errors.As(err, new(*restclient.TLSError)) { // waiting doesn't fix these
			again, refusal = beatEvery, err.Error()
			if !errors.Is(err, errUnsupported) {
				level = slog.LevelError
			}
		}
		if refusal != "" && refusal != said || time.Since(warned) > 10*time.Minute {
			warned, said = time.Now(), refusal
			s.Log.Log(ctx, level, "the pooler has no connection to a member", "member", at, "err", err)
		}
		if !routines.Pause(ctx, again) {
			return
		}
	}
}

// converse receives a member's notices and sends it reports, until the connection ends.
func (s *sidecar) converse(ctx context.Context, at string) error {
	ctx, end := context.WithCancelCause(ctx)
	var telling sync.WaitGroup
	defer telling.Wait()
	defer end(nil)
	slow := time.AfterFunc(idleTimeout, func() { end(context.DeadlineExceeded) })
	conn, err := s.call(ctx, at)
	slow.Stop()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // there is nothing left to send
	telling.Go(func() {
		for ctx.Err() == nil {
			r, amended := s.board.reported()
			if err := json.NewEncoder(conn).Encode(r); err != nil {
				end(err)
			}
			select {
			case <-ctx.Done():
			case <-amended:
			case <-time.After(beatEvery):
			}
		}
	})
	end(receive(conn, func(n notice) {
		if n.Scope != s.Scope {
			end(fmt.Errorf("it belongs to cluster %s, and scope is %s", n.Scope, s.Scope))
			return
		}
		s.board.post(at, n)
	}))
	return context.Cause(ctx)
}

func (s *sidecar) call(ctx context.Context, at string) (io.ReadWriteCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, at+"/pooler", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", Protocol)
	if s.Auth.Username != "" {
		req.SetBasicAuth(s.Auth.Username, s.Auth.Password.Reveal())
	}
	resp, err := s.Client.Do(req)
	if err != nil {
		return nil, err
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return conn, nil
	}
	defer resp.Body.Close()
	why := "it answers " + resp.Status
	switch resp.StatusCode {
	case http.StatusNotImplemented:
		return nil, errUnsupported
	case http.StatusUnauthorized:
		why += " (see ctl.authentication)"
	case http.StatusForbidden:
		why += " (see its restapi.allowlist, and ctl.certfile here)"
	}
	return nil, fmt.Errorf("%s: %w", why, errRejected)
}

// poll builds a notice from the member's public endpoints, and reports whether that succeeded.
func (s *sidecar) poll(ctx context.Context, at string) bool {
	var self struct{ Patroni struct{ Scope string } }
	var cluster struct {
		Members []struct {
			Name     events.NodeName
			APIURL   string `json:"api_url"`
			Role     string
			Host     string
			Port     int
			Timeline events.Timeline
		}
	}
	status := s.get(ctx, at+"/primary", &self)
	if self.Patroni.Scope != s.Scope || s.get(ctx, at+"/cluster", &cluster) != http.StatusOK {
		return false
	}
	var n notice
	for _, m := range cluster.Members {
		n.Members = append(n.Members, m.APIURL)
		if origin(m.APIURL) == at {
			n.Name, n.Host, n.Port, n.Timeline = m.Name, m.Host, m.Port, m.Timeline
			n.Serves = status == http.StatusOK && m.Role == "leader" || m.Role == events.RoleStandbyLeader
		}
	}
	s.board.post(at, n)
	return true
}

// get decodes a JSON answer and returns its status code, or 0 if there was no valid answer.
func (s *sidecar) get(ctx context.Context, url string, into any) int {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	resp, err := s.Client.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(into) != nil {
		return 0
	}
	return resp.StatusCode
}
