package api

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/link"
	"github.com/pgregent/regent/internal/proxy/pooler"
)

// pooler answers POST /pooler by handing the connection to the hub. The connection outlives the API: an agent that
// shuts down closes the API first, and pauses the pools afterwards.
func (s *Server) pooler(_ context.Context, r *request) *reply {
	switch hub := s.opt.Poolers; {
	case r.header.Get("Upgrade") != link.Protocol:
		return inText(http.StatusBadRequest, "this is for `regent pgbouncer`")
	case hub == nil || hub.Full(false):
		return inText(http.StatusServiceUnavailable, "no more poolers are accepted")
	}
	return s.handOver(s.opt.Poolers.Serve)
}

// router answers GET /router likewise. It needs no password, because it tells no more than GET /cluster and the health
// checks do, and no action of the agent depends on it.
func (s *Server) router(ctx context.Context, r *request) *reply {
	switch hub := s.opt.Poolers; {
	case r.header.Get("Upgrade") != link.Protocol:
		return s.health(ctx, r)
	case hub == nil || hub.Full(true):
		return inText(http.StatusServiceUnavailable, "no more routers are accepted")
	}
	return s.handOver(s.opt.Poolers.ServeRouter)
}

func (s *Server) handOver(serve func(io.ReadWriteCloser, pooler.Member)) *reply {
	return &reply{
		code: http.StatusSwitchingProtocols, kind: "application/x-ndjson",
		headers: [][2]string{{"Connection", "Upgrade"}, {"Upgrade", link.Protocol}},
		stream: func(_ context.Context, conn net.Conn) {
			if conn.SetDeadline(time.Time{}) == nil {
				s.conns.spare(conn)
				serve(conn, s.agent)
			}
		},
	}
}

// removePooler answers POST /remove-pooler.
func (s *Server) removePooler(_ context.Context, r *request) *reply {
	var asked struct {
		Name string `json:"name"`
	}
	if refusal := r.decode(&asked); refusal != nil {
		return refusal
	}
	err := pooler.ErrUnknown
	if s.opt.Poolers != nil {
		err = s.opt.Poolers.Retire(asked.Name)
	}
	switch {
	case errors.Is(err, pooler.ErrUnknown):
		return inText(http.StatusNotFound, err.Error())
	case errors.Is(err, pooler.ErrConnected):
		return inText(http.StatusConflict, err.Error())
	case err != nil:
		return inText(http.StatusServiceUnavailable, err.Error())
	}
	s.log.Info("a pooler was removed", "pooler", asked.Name, "client", r.conn.RemoteAddr().String())
	return inText(http.StatusOK, "the pooler is removed")
}

// evictPools answers POST /evict-pools.
func (s *Server) evictPools(ctx context.Context, r *request) *reply {
	var asked struct {
		Database string `json:"database"`
	}
	switch refusal := r.decode(&asked); {
	case refusal != nil:
		return refusal
	case asked.Database == "":
		return inText(http.StatusBadRequest, "no database is named")
	case s.opt.Poolers == nil:
	default:
		if missed := s.opt.Poolers.Evict(ctx, asked.Database); len(missed) > 0 {
			return inText(http.StatusServiceUnavailable, "these poolers have not confirmed it: "+strings.Join(missed, ", "))
		}
	}
	return inText(http.StatusOK, "no pool has a client of that database from before")
}

// knownPoolers returns the poolers for a report, without secrets.
func (s *Server) knownPoolers() (all health.Poolers) {
	if s.opt.Poolers != nil {
		all = s.opt.Poolers.Known()
	}
	for i, p := range all.Known {
		all.Known[i].Trouble = s.opt.Secrets.Text(p.Trouble)
	}
	return all
}

// spare stops tracking a connection, so that only its handler closes it, even when the server stops.
func (cs *connections) spare(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	maps.DeleteFunc(cs.open, func(c *connection, _ struct{}) bool { return c.conn == conn })
}

func describePoolers(o *object, all map[string]string) {
	var each object
	for _, name := range slices.Sorted(maps.Keys(all)) {
		each.text(name, all[name])
	}
	if len(all) > 0 {
		o.mapping("poolers", &each)
	}
}
