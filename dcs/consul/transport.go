package consul

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/dial"
)

// dialTimeout limits connecting. It is short, because the Consul agent is nearby.
const dialTimeout = 3 * time.Second

// newTransport creates the HTTP transport. It uses only HTTP/1.1, with one connection per running request, so that
// canceling one request affects no other.
func newTransport(secure *tls.Config) *http.Transport {
	dialer := net.Dialer{
		Timeout: dialTimeout,
		// Keepalives detect a dead host while a blocking query waits.
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3},
	}
	return &http.Transport{
		DialContext:         dial.With(dialer),
		TLSClientConfig:     secure,
		TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{},
		TLSHandshakeTimeout: dialTimeout,
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     time.Minute,
	}
}

// callError is a request that got no answer.
type callError struct {
	// left is true if part of the request may have reached the Consul agent.
	left bool
	err  error
}

func (e *callError) Error() string { return e.err.Error() }
func (e *callError) Unwrap() error { return e.err }

// answerError is an answer with an unexpected HTTP status.
type answerError struct {
	code int
	text string
}

func (e *answerError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.text) }

// observed is a transport whose errors record how far a request got. It turns every status other than OK, Conflict and
// Not Found into an error, so that all kinds of requests are classified alike.
type observed struct{ base http.RoundTripper }

func (o observed) RoundTrip(r *http.Request) (*http.Response, error) {
	var left atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { left.Store(true) }}
	resp, err := o.base.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err != nil {
		return nil, &callError{left: left.Load(), err: err}
	}
	switch resp.StatusCode {
	case http.StatusOK, http.StatusNotFound, http.StatusConflict:
		return resp, nil
	case http.StatusTooManyRequests:
		if r.URL.Path == "/v1/operator/autopilot/health" { // there it means that a server is unhealthy, and the body says which
			return resp, nil
		}
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1024))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		text = []byte(err.Error())
	}
	return nil, &answerError{code: resp.StatusCode, text: strings.TrimSpace(string(text))}
}

// effect says what a request could have done.
type effect bool

const (
	reads  effect = false
	writes effect = true
)

// classify gives an error of a request its class. An error that has one keeps it.
func classify(op string, does effect, err error) error {
	if err == nil {
		return nil
	}
	for _, class := range []error{dcs.ErrRefused, dcs.ErrUnavailable, dcs.ErrUnknown, dcs.ErrBroken} {
		if errors.Is(err, class) {
			return err
		}
	}
	return book.On(fmt.Errorf("%s: %w: %w", op, classOf(does, err), err))
}

func classOf(does effect, err error) error {
	if answer, ok := errors.AsType[*answerError](err); ok {
		return classOfAnswer(does, answer)
	}
	if isPermanent(err) {
		return dcs.ErrBroken
	}
	var call *callError
	errors.As(err, &call)
	// An answer that was cut off is not a callError, because the request had arrived.
	if does == reads || (call != nil && !call.left) {
		return dcs.ErrUnavailable
	}
	return dcs.ErrUnknown
}

// untouched lists the answers that mean that a server did not start on the request.
var untouched = []string{
	"No cluster leader", "node is not the leader", "No known Consul servers",
	"No path to datacenter", "rate limit", "Too many requests",
	// A node or check that a session should depend on is missing or failing.
	"Missing node registration", "Missing check", "in critical state",
}

// permanentAnswers lists the answers that only an operator can fix. Older servers answer an unknown token with status
// 500.
var permanentAnswers = []string{"Permission denied", "ACL not found", "ACL disabled", "Invalid Session TTL", "cross datacenter lock"}

func classOfAnswer(does effect, answer *answerError) error {
	switch {
	case answer.code == http.StatusForbidden, answer.code == http.StatusUnauthorized,
		answer.code == http.StatusBadRequest, answer.code == http.StatusRequestEntityTooLarge,
		contains(answer.text, permanentAnswers...):
		return dcs.ErrBroken
	case does == reads, answer.code == http.StatusTooManyRequests, contains(answer.text, untouched...):
		return dcs.ErrUnavailable
	default:
		return dcs.ErrUnknown
	}
}

// isPermanent reports whether a connection will fail however often it is retried, because one side rejected the other's
// certificate or does not use TLS. No request was read then.
func isPermanent(err error) bool {
	var verification *tls.CertificateVerificationError
	if errors.As(err, &verification) || contains(err.Error(), "server gave HTTP response to HTTPS client") {
		return true
	}
	var alert *net.OpError
	return errors.As(err, &alert) && alert.Op == "remote error" && contains(alert.Error(), "certificate", "handshake failure")
}

func contains(text string, any ...string) bool {
	return slices.ContainsFunc(any, func(part string) bool { return strings.Contains(text, part) })
}
