package api

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/daemon/pooler"
)

// pooler answers POST /pooler by handing the connection to the hub. The connection outlives the API: an agent that
// shuts down closes the API first, and pauses the pools afterwards.
func (s *Server) pooler(_ context.Context, r *request) *reply {
	switch hub := s.opt.Poolers; {
	case r.header.Get("Upgrade") != pooler.Protocol:
		return inText(http.StatusBadRequest, "this is for `regent pgbouncer`")
	case hub == nil || hub.Full():
		return inText(http.StatusServiceUnavailable, "no more poolers are accepted")
	}
	return &reply{
		code: http.StatusSwitchingProtocols, kind: "application/x-ndjson",
		headers: [][2]string{{"Connection", "Upgrade"}, {"Upgrade", pooler.Protocol}},
		stream: func(_ context.Context, conn net.Conn) {
			if conn.SetDeadline(time.Time{}) == nil {
				s.conns.spare(conn)
				s.opt.Poolers.Serve(conn, s.agent)
			}
		},
	}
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

func (s *Server) describePoolers(o *object) {
	if s.opt.Poolers == nil {
		return
	}
	all := s.opt.Poolers.Poolers()
	var each object
	for _, name := range slices.Sorted(maps.Keys(all)) {
		each.text(name, all[name])
	}
	if len(all) > 0 {
		o.mapping("poolers", &each)
	}
}
