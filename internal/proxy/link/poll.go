package link

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	// pollFor is how long a member is polled before it is asked for a link again.
	pollFor = 3 * time.Second
	// A member is polled more often while there is no primary.
	pollEvery, seekEvery = 500 * time.Millisecond, 100 * time.Millisecond
	// listEvery limits the requests for the list of members, because each one reads the store.
	listEvery = 10 * time.Second
)

// poller builds one member's notices from its public endpoints.
type poller struct {
	*Links
	at string
	// listed has the member's name and address, and the other members. It still serves while the store is unreachable.
	listed Notice
	listAt time.Time
	// timeline is the last one that the member has told.
	timeline events.Timeline
}

// follow polls for a while, or until the member doesn't answer. It reports whether to ask for a link again at once. That is
// also so if the member has just stopped answering, because its agent may be back in a moment.
func (p *poller) follow(ctx context.Context) bool {
	for until, answered := time.Now().Add(pollFor), false; time.Now().Before(until); answered = true {
		if !p.poll(ctx) {
			p.Board.Lost(p.at)
			return answered
		}
		for range pollEvery / seekEvery {
			if r, _ := p.Board.Reported(); r.Retires || !routines.Pause(ctx, seekEvery) {
				return false
			}
			if now, _ := p.Board.Read(); now.Leader == nil {
				break
			}
		}
	}
	return true
}

func (p *poller) poll(ctx context.Context) bool {
	if !time.Now().Before(p.listAt) {
		p.list(ctx)
	}
	var self struct {
		State, Role string
		Timeline    events.Timeline
		Started     string `json:"postmaster_start_time"`
		Patroni     struct{ Scope string }
		Regent      struct{ Phase string }
	}
	// Patroni passes this check from the moment at which it has the lock, so the role and the state count too.
	leads := p.get(ctx, "/leader", &self, IdleTimeout) == http.StatusOK
	if own, _ := p.Board.Reported(); self.Patroni.Scope != own.Scope {
		return false
	}
	n := p.listed
	p.timeline = cmp.Or(self.Timeline, p.timeline)
	n.Timeline, n.Started = p.timeline, self.Started
	switch {
	case n.Host == "":
	case self.State == "unknown", self.State == "starting" && self.Regent.Phase == "leading":
		// The agent's query has failed, which need not concern clients. The role is the one that it remembers.
		n.Serves = leads && (self.Role == "primary" || self.Role == "master" || self.Role == events.RoleStandbyLeader)
	case self.State == "running":
		n.Serves, n.Standby = leads && self.Role != "replica", !leads && self.Role == "replica"
	}
	p.Board.Post(p.at, n)
	return true
}

func (p *poller) list(ctx context.Context) {
	var cluster struct {
		Members []struct {
			Name   events.NodeName
			APIURL string `json:"api_url"`
			Host   string
			Port   int
		}
	}
	timeout, again := IdleTimeout, BeatEvery
	if p.listed.Host != "" {
		timeout, again = 2*time.Second, listEvery // a store that hangs must not delay the polls for long
	}
	defer func() { p.listAt = time.Now().Add(again) }()
	if p.get(ctx, "/cluster", &cluster, timeout) != http.StatusOK {
		return
	}
	p.listed.Members = nil
	for _, m := range cluster.Members {
		p.listed.Members = append(p.listed.Members, m.APIURL)
		if origin(m.APIURL) == p.at {
			p.listed.Name, p.listed.Host, p.listed.Port = m.Name, m.Host, cmp.Or(m.Port, 5432)
		}
	}
}

// get decodes a JSON answer and returns its status code, or 0 if there was no valid answer.
func (p *poller) get(ctx context.Context, path string, into any, timeout time.Duration) int {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.at+path, nil)
	if err != nil {
		return 0
	}
	resp, err := p.Access().Client.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(into) != nil {
		return 0
	}
	return resp.StatusCode
}
