package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/routines"
)

// Every error of a Client wraps one of the store's classes, and never ErrRefused. Some also wrap one of these.
var (
	// errConflict means that an object is not as it was read.
	errConflict = errors.New("the object has changed")
	// errForbidden means that a right is missing.
	errForbidden = errors.New("not permitted")
)

// A request is named by its verb and resource, as in a Role.
type request struct {
	verb, namespace, resource, name string
	query                           url.Values
	body                            []byte
}

func (r request) String() string {
	return strings.TrimSpace(r.verb+" "+r.resource+" "+r.name) + " in namespace " + r.namespace
}

// lost returns the class of a request that was sent and got no clear answer.
func (r request) lost() error {
	if r.body != nil && !r.query.Has("dryRun") {
		return dcs.ErrUnknown
	}
	return dcs.ErrUnavailable
}

const (
	tries      = 3
	retryAfter = 50 * time.Millisecond
)

// call sends a request and decodes its answer.
func (c *apiClient) call(ctx context.Context, r request, answer any) error {
	body, err := c.open(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err == nil {
		err = json.Unmarshal(data, answer)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %w", r, r.lost(), err)
	}
	return nil
}

// open repeats a request only while it is known to have had no effect.
func (c *apiClient) open(ctx context.Context, r request) (io.ReadCloser, error) {
	for try := 1; ; try++ {
		body, wait, err := c.send(ctx, r)
		if err == nil {
			return body, nil
		}
		if wait == 0 || try == tries || !errors.Is(err, dcs.ErrUnavailable) || !routines.Pause(ctx, wait) {
			return nil, fmt.Errorf("%s: %w", r, err)
		}
	}
}

// send makes one attempt. wait is 0 if another one would fail too.
func (c *apiClient) send(ctx context.Context, r request) (body io.ReadCloser, wait time.Duration, err error) {
	var connected, reused atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) {
		connected.Store(true)
		reused.Store(i.Reused)
	}})
	method, content := http.MethodGet, "application/json"
	path := c.base + "/api/v1/namespaces/" + url.PathEscape(r.namespace) + "/" + r.resource
	switch r.verb {
	case "create":
		method = http.MethodPost
	case "patch":
		method, content = http.MethodPatch, "application/merge-patch+json"
		fallthrough
	case "get":
		path += "/" + url.PathEscape(r.name)
	}
	req, err := http.NewRequestWithContext(ctx, method, path+"?"+r.query.Encode(), bytes.NewReader(r.body))
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", dcs.ErrBroken, err)
	}
	req.Header.Set("Content-Type", content)
	turn := c.turn.Load()
	resp, err := c.http.Do(req)
	if err != nil {
		c.turn.CompareAndSwap(turn, turn+1)
		if reused.Load() {
			c.Close() // the idle connections are probably dead too
		}
		class := dcs.ErrUnavailable
		if connected.Load() {
			class = r.lost()
		}
		return nil, retryAfter, fmt.Errorf("%w: %s: %w", class, c.base, cmp.Or(errors.Unwrap(err), err))
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, 0, nil
	}
	defer resp.Body.Close()
	wait, err = c.failure(r, resp)
	return nil, wait, err
}

// failure classifies a status. None of them says that a lock is lost.
func (c *apiClient) failure(r request, resp *http.Response) (wait time.Duration, err error) {
	var status struct{ Message string }
	data, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	_ = json.Unmarshal(data, &status) // a proxy's answer has no message
	said, code := fmt.Sprintf("%.500s", strings.TrimSuffix(resp.Status+": "+status.Message, ": ")), resp.StatusCode
	if slices.Contains([]int{401, 429, 500, 503, 504}, code) || slices.Contains(c.retriable, code) {
		seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 8)
		wait = max(retryAfter, time.Duration(seconds)*time.Second)
	}
	switch code {
	case http.StatusConflict:
		return 0, fmt.Errorf("%w: %w", dcs.ErrUnavailable, errConflict)
	case http.StatusForbidden: // not ErrBroken: an API server that is starting answers so too
		return wait, fmt.Errorf("%w: %w: %s", dcs.ErrUnavailable, errForbidden, said)
	case http.StatusUnauthorized, http.StatusNotFound, http.StatusGone, http.StatusTooManyRequests:
		return wait, fmt.Errorf("%w: %s", dcs.ErrUnavailable, said)
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return 0, fmt.Errorf("%w: %s", dcs.ErrBroken, said)
	default:
		return wait, fmt.Errorf("%w: %s", r.lost(), said)
	}
}

// Close closes the idle connections. The client stays usable.
func (c *apiClient) Close() { utilnet.CloseIdleConnectionsFor(c.http.Transport) }
