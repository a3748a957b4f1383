package api

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"

	"github.com/pgregent/regent/internal/base/tlsconf"
)

// refuseHandshake ends a connection whose TLS handshake has failed, so that the client learns why. A client that speaks
// plain HTTP gets an answer. Any other has got an alert, which a connection reset would destroy.
func (s *Server) refuseHandshake(conn net.Conn, access *access, err error) {
	if header, is := errors.AsType[tls.RecordHeaderError](err); is && header.Conn != nil {
		out := inText(http.StatusUpgradeRequired, "this port speaks TLS: use https\n")
		out.headers = append(out.headers, [2]string{"Upgrade", "TLS/1.2, HTTP/1.1"})
		s.send(conn, access, out)
	}
	hangUp(conn, !clientIsGone(err))
}

var errHandshake = errors.New("the client speaks TLS, and this port doesn't")

// beginsHandshake reports whether the client has sent a TLS handshake instead of a request. That need not contain the end
// of a line, for which the server would wait.
func (q *requests) beginsHandshake() bool {
	first, _ := q.buffered.Peek(1) // reading the request meets the same error
	return len(first) == 1 && tlsconf.FirstByteIsTLS(first[0])
}
