package session

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"

	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
)

// ErrUnreachable means that the request was never sent, so nothing has happened.
var ErrUnreachable = errors.New("member unreachable")

// unsent is an ErrUnreachable that doesn't call the member unreachable.
type unsent struct{ error }

func (u unsent) Unwrap() []error { return []error{ErrUnreachable, u.error} }

// maxReply is the most bytes of a reply that are read.
const maxReply = 1 << 20

// restCaller calls members over HTTP or HTTPS.
type restCaller struct {
	client *http.Client
	auth   config.BasicAuth
}

// NewCaller prepares calls with the settings of the ctl section: user and password,
// authority, client certificate.
func NewCaller(c config.Ctl) (Caller, error) {
	client, err := restclient.New(c)
	if err != nil {
		return nil, err
	}
	return &restCaller{auth: c.Auth, client: client}, nil
}

// Connect opens a connection and closes it.
func Connect(ctx context.Context, addr string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// Call implements Caller.
func (r *restCaller) Call(ctx context.Context, method, target string, body []byte) (int, []byte, error) {
	connected := false
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected = true },
	})
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return 0, nil, fmt.Errorf("call %s: %w: %w", target, ErrUnreachable, err)
	}
	if len(body) > 0 {
		req.Header.Set("Content-Type", "application/json")
	}
	if r.auth.Username != "" {
		req.SetBasicAuth(r.auth.Username, r.auth.Password.Reveal())
	}
	resp, err := r.client.Do(req)
	switch {
	case errors.As(err, new(*restclient.TLSError)): // the member may refuse a client certificate after the connection is made
		return 0, nil, unsent{err}
	case err != nil && !connected, errors.As(err, new(restclient.MisdirectedError)):
		return 0, nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	case err != nil:
		return 0, nil, err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if err != nil {
		return 0, nil, fmt.Errorf("read the reply of %s: %w", target, err)
	}
	if why := resp.Header.Get("Regent-Reason"); why != "" {
		if bytes.HasPrefix(reply, []byte("<!DOCTYPE")) { // the error page says no more than the status and the header
			reply = []byte(http.StatusText(resp.StatusCode))
		}
		reply = append(reply, ": "+why...)
	}
	return resp.StatusCode, reply, nil
}

// Endpoint is an address of a member's REST API, made from the one that it publishes.
func Endpoint(apiURL, path string) (string, error) {
	u, err := url.Parse(apiURL)
	if err != nil || u.Host == "" {
		return "", fmt.Errorf("%w: the member publishes no address of its REST API", ErrUnreachable)
	}
	path, query, _ := strings.Cut(path, "?")
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: "/" + path, RawQuery: query}).String(), nil
}
