package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/config/restclient"
)

// probeWithin is how long a candidate may take to answer.
const probeWithin = 2 * time.Second

// noneGood asks all members in parallel. It returns why none of them can take over, or "" if one can. A planned change
// asks more of them than a failover.
func (s *Server) noneGood(ctx context.Context, members []events.Member, planned bool) string {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	flaws := make([]string, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			if flaw := s.flaw(ctx, m, planned); flaw != "" {
				flaws[i] = string(m.Name) + " " + flaw
			} else {
				cancel() // one is enough
			}
		})
	}
	asked.Wait()
	if slices.Contains(flaws, "") {
		return ""
	}
	return strings.Join(flaws, "; ")
}

// flaw asks one member for what keeps it from taking over.
func (s *Server) flaw(ctx context.Context, m events.Member, planned bool) string {
	var body []byte
	if m.Name == s.opt.Name {
		c := s.look(ctx)
		body = s.describe(&c)
	} else {
		var err error
		if body, err = s.fetch(ctx, m.APIURL); err != nil {
			if failure, is := errors.AsType[*restclient.TLSError](err); is {
				return fmt.Sprintf("can't be asked by %s (%v)", s.opt.Name, failure)
			}
			if !errors.Is(ctx.Err(), context.Canceled) { // otherwise its answer was no longer needed
				s.log.Info("a candidate does not answer", "member", string(m.Name), "err", err)
			}
			return "does not answer at " + m.APIURL
		}
	}
	var doc struct {
		XLog     json.RawMessage `json:"xlog"`
		WAL      json.RawMessage `json:"wal"` // newer than xlog
		Watchdog json.RawMessage `json:"watchdog_failed"`
		Tags     json.RawMessage `json:"tags"`
		Regent   struct {
			LoginFails string `json:"login_fails"`
		} `json:"regent"`
	}
	if err := json.Unmarshal(body, &doc); err != nil {
		s.log.Info("a candidate's answer can't be read", "member", string(m.Name), "err", err)
		return "gives an answer that can't be read"
	}
	if planned && doc.Regent.LoginFails != "" {
		return "has an agent that can't log in: " + doc.Regent.LoginFails
	}
	return succession.Answer{
		HasPosition: doc.XLog != nil || doc.WAL != nil, NoFailover: dcs.DecodeTags(doc.Tags).NoFailover, WatchdogFailed: dcs.Flag(doc.Watchdog),
	}.Flaw()
}

func (s *Server) fetch(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := s.opt.Peers.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(io.LimitReader(resp.Body, maxBody))
}
