package api

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config"
)

const (
	// maxHead limits a request's line and headers, and maxBody its body. A configuration has a few kB, and no store
	// accepts more than maxBody.
	maxHead = 64 << 10
	maxBody = 1 << 20
	// headWithin is the timeout for the TLS handshake and the request's head, bodyWithin for its body, and writeWithin for
	// the reply. A slower client would only keep others out.
	headWithin  = 5 * time.Second
	bodyWithin  = 10 * time.Second
	writeWithin = 5 * time.Second
	// lingerWithin is how long the server keeps reading from a client that is still sending. The client then gets the
	// reply instead of a connection reset.
	lingerWithin = 500 * time.Millisecond
	// idleWithin is how long a kept connection waits for another request. againWithin applies instead if the client may be
	// waiting for the connection to close.
	idleWithin  = 2 * time.Minute
	againWithin = 250 * time.Millisecond
)

// request is one request as far as it has been read: the body comes later, if its
// handler wants it.
type request struct {
	method string
	// path is the request's path without the query. Leading slashes are collapsed to one.
	path   string
	query  url.Values
	header http.Header
	// length of the body; negative when the client didn't say.
	length int64
	// streams is set if the body is chunked, which this server doesn't accept.
	streams bool
	body    io.Reader
	conn    net.Conn
	line    string // for the log
	host    string // the Host header
	// idle is how long the connection is kept for another request; 0: it is closed.
	idle time.Duration
	// listen reports that the server waits for the body, and heard that the body is complete. heard returns false if the
	// server is stopping.
	listen func()
	heard  func() bool
	// closed is closed with the connection.
	closed <-chan struct{}
}

var errHead = fmt.Errorf("the request's head is longer than %d bytes", maxHead)

// requests reads the requests of one connection.
type requests struct {
	conn     net.Conn
	noted    notingReader
	limited  io.LimitedReader
	buffered *bufio.Reader
	count    int
}

func requestsOf(conn net.Conn) *requests {
	q := &requests{conn: conn, noted: notingReader{from: conn}}
	q.limited.R = &q.noted
	q.buffered = bufio.NewReader(&q.limited)
	return q
}

// another waits for the next request to begin.
func (q *requests) another(within time.Duration) bool {
	q.limited.N = maxHead
	if q.conn.SetReadDeadline(time.Now().Add(within)) != nil {
		return false
	}
	_, err := q.buffered.Peek(1)
	return err == nil && q.conn.SetReadDeadline(time.Now().Add(headWithin)) == nil
}

// idleAfter returns how long to keep the connection open after a request. Patroni closes every connection, and some
// clients depend on that. Hand-written clients read until the connection ends. Python's http.client, which sends
// "Accept-Encoding: identity", fails on a kept connection that has closed since.
func (q *requests) idleAfter(in *http.Request) time.Duration {
	reads := in.Method == http.MethodGet || in.Method == http.MethodHead || in.Method == http.MethodOptions
	switch encoding := in.Header.Get("Accept-Encoding"); {
	case in.Close || !reads || in.ContentLength != 0:
		return 0
	case q.count > 1 || strings.EqualFold(in.Header.Get("Connection"), "keep-alive") || strings.Contains(encoding, "gzip"):
		return idleWithin
	case in.Host != "" && encoding == "":
		return againWithin
	default:
		return 0
	}
}

// next reads a request's head.
func (q *requests) next() (*request, error) {
	noted, limited := &q.noted, &q.limited
	limited.N = maxHead
	q.count++
	if q.beginsHandshake() {
		return nil, errHandshake
	}
	in, err := http.ReadRequest(q.buffered)
	switch {
	case err != nil && limited.N <= 0:
		return nil, errHead
	case err != nil && noted.err != nil:
		return nil, fmt.Errorf("read the request: %w", noted.err)
	case err != nil:
		return nil, fmt.Errorf("read the request: %w", err)
	}
	limited.N = maxBody + 1
	target, _, _ := strings.Cut(in.RequestURI, "#")
	path, rawQuery, _ := strings.Cut(target, "?")
	if strings.HasPrefix(path, "//") {
		path = "/" + strings.TrimLeft(path, "/")
	}
	query, _ := url.ParseQuery(rawQuery) // what can't be read is left out
	r := &request{
		method: in.Method, path: path, query: query, header: in.Header, length: -1, conn: q.conn, host: in.Host, idle: q.idleAfter(in),
		streams: len(in.TransferEncoding) > 0, body: in.Body,
		line: in.Method + " " + in.RequestURI + " " + in.Proto,
	}
	if in.Header.Get("Content-Length") != "" && !r.streams {
		r.length = in.ContentLength
	}
	return r, nil
}

// notingReader records the error that ended reading. Without it, a truncated line would look like a malformed one.
type notingReader struct {
	from io.Reader
	err  error
}

// Read implements io.Reader.
func (n *notingReader) Read(b []byte) (int, error) {
	got, err := n.from.Read(b)
	if err != nil {
		n.err = err
	}
	return got, err
}

// param returns a query parameter. Empty values count as absent. Of several values the first counts.
func (r *request) param(name string) (string, bool) {
	for _, v := range r.query[name] {
		if v != "" {
			return v, true
		}
	}
	return "", false
}

// read reads the whole body, or returns the reply that refuses it. An optional body without a length counts as empty.
func (r *request) read(optional bool) ([]byte, *reply) {
	switch {
	case r.length < 0 && optional:
		return nil, nil
	case r.length < 0:
		return nil, page(http.StatusLengthRequired)
	case r.length > maxBody:
		return nil, page(http.StatusRequestEntityTooLarge)
	}
	if err := r.conn.SetReadDeadline(time.Now().Add(bodyWithin)); err != nil {
		return nil, badRequest("The connection has ended")
	}
	r.listen()
	body, err := io.ReadAll(r.body) // allocates for what arrives, not for what was announced
	if err != nil || int64(len(body)) != r.length {
		return nil, badRequest(fmt.Sprintf("Content-Length is %d, and only %d bytes of the body arrived", r.length, len(body)))
	}
	r.length = 0
	if !r.heard() {
		return nil, page(http.StatusServiceUnavailable)
	}
	return body, nil
}

// reply is an answer. Without a content type it is the status line alone.
type reply struct {
	code    int
	reason  string // of the status line, when not the usual one
	kind    string // content type
	headers [][2]string
	body    []byte
	isPage  bool
	kept    bool // the connection stays open
	// stream, if set, goes on writing to the client after the body, until it returns.
	stream func(ctx context.Context, conn net.Conn)
}

// verdict is the bare answer to a yes-or-no question.
func verdict(ok bool) *reply { return &reply{code: statusOf(ok)} }

func statusOf(ok bool) int {
	if ok {
		return http.StatusOK
	}
	return http.StatusServiceUnavailable
}

// inJSON answers with a JSON value.
func inJSON(code int, body []byte) *reply {
	return &reply{code: code, kind: "application/json", body: body}
}

// inText answers with a sentence, using Patroni's content type.
func inText(code int, text string) *reply {
	return &reply{code: code, kind: "text/html", body: []byte(text)}
}

// page answers with the HTML page of an error.
func page(code int) *reply { return pageSaying(code, http.StatusText(code)) }

// pageSaying is page with another message, which goes into the status line too.
func pageSaying(code int, message string) *reply { return errorPage(code, message, explanation(code)) }

// badRequest is the page of a 400 with its cause as the explanation. Status line and message stay Patroni's.
func badRequest(cause string) *reply {
	return errorPage(http.StatusBadRequest, http.StatusText(http.StatusBadRequest), cause).because(printable(cause))
}

// printable replaces the characters that a header can't hold with spaces.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' {
			return ' '
		}
		return c
	}, text)
}

func errorPage(code int, message, explained string) *reply {
	message = printable(message)
	body := fmt.Sprintf(`<!DOCTYPE HTML>
<html lang="en">
<head><meta charset="utf-8"><title>%d %s</title></head>
<body>
<p>Error code: %d</p>
<p>Message: %s.</p>
<p>Error code explanation: %d - %s.</p>
</body>
</html>
`, code, http.StatusText(code), code, escapeHTML(message), code, escapeHTML(explained))
	return &reply{code: code, reason: message, kind: "text/html;charset=utf-8", body: []byte(body), isPage: true}
}

// escapeHTML leaves quotes alone: clients look for messages that have some.
func escapeHTML(s string) string {
	return strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(s)
}

func explanation(code int) string {
	switch code {
	case http.StatusBadRequest:
		return "The request is not valid HTTP"
	case http.StatusConflict:
		return "Another client changed it at the same time"
	case http.StatusRequestHeaderFieldsTooLarge:
		return "The request's head is longer than " + strconv.Itoa(maxHead) + " bytes"
	case http.StatusLengthRequired:
		return "The request must say how long its body is"
	case http.StatusRequestEntityTooLarge:
		return "The body is longer than " + strconv.Itoa(maxBody) + " bytes"
	case http.StatusNotImplemented:
		return "Server does not support this operation" // clients look for these words
	case http.StatusBadGateway:
		return "The resource does not exist, or the change was not applied"
	case http.StatusServiceUnavailable:
		return "It can't be done at the moment"
	default:
		return "Something is wrong in this server"
	}
}

// encode writes the reply's bytes as of the given time. A reply without headers gets no extra ones.
func (r *reply) encode(server string, now time.Time, extra []config.Header) []byte {
	reason := cmp.Or(r.reason, http.StatusText(r.code))
	b := fmt.Appendf(make([]byte, 0, 256+len(r.body)), "HTTP/1.0 %d %s\r\n", r.code, reason)
	if r.kept {
		b = fmt.Appendf(b, "Connection: keep-alive\r\nContent-Length: %d\r\n", len(r.body))
	}
	if r.kind == "" {
		return append(b, "\r\n"...)
	}
	b = fmt.Appendf(b, "Server: %s\r\nDate: %s\r\n", server, now.UTC().Format(http.TimeFormat))
	if r.isPage {
		b = append(b, "Connection: close\r\n"...)
	}
	b = fmt.Appendf(b, "Content-Type: %s\r\n", r.kind)
	if r.isPage {
		b = fmt.Appendf(b, "Content-Length: %d\r\n", len(r.body))
	}
	for _, h := range r.headers {
		b = fmt.Appendf(b, "%s: %s\r\n", h[0], h[1])
	}
	for _, h := range extra {
		b = fmt.Appendf(b, "%s: %s\r\n", h.Name, h.Value)
	}
	return append(append(b, "\r\n"...), r.body...)
}

// unread reports whether the client may still be sending.
func (r *request) unread() bool { return r == nil || r.streams || r.length > 0 }

// hangUp closes the sending side, because TLS clients treat an end without close_notify as an attack. It then briefly
// reads what the client still sends, because closing with unread data resets the connection and destroys the reply.
func hangUp(conn net.Conn, unread bool) {
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil || !unread {
		return
	}
	if conn.SetReadDeadline(time.Now().Add(lingerWithin)) == nil {
		_, _ = io.Copy(io.Discard, io.LimitReader(conn, maxBody)) // whatever comes is thrown away
	}
}

// clientIsGone reports whether reading ended because the client closed the connection or timed out. No answer is needed
// then.
func clientIsGone(err error) bool {
	var timeout net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || (errors.As(err, &timeout) && timeout.Timeout())
}
