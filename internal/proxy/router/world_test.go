package router

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/proxy/link"
)

const (
	sslRequest    = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	cancelRequest = "\x00\x00\x00\x10\x04\xd2\x16\x2epid_key_"
)

// world is a router in virtual time. A server answers a first message with its one-letter name, and then echoes.
type world struct {
	*testing.T
	*Router
	running sync.WaitGroup
	faults  sync.Map // by member
	cancels sync.Map // the members that got a cancel request
}

// pipes is a listener. A nil connection stands for a lack of descriptors.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn := <-p; conn != nil {
		return conn, nil
	}
	return nil, syscall.EMFILE
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return nil }

func play(t *testing.T, story func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t}
		w.Router = newRouter(Settings{Scope: "shop", Client: &http.Client{Transport: w},
			ReadCheck: "/replica", Wait: time.Minute, ServerTimeout: 20 * time.Second, MaxConnections: 10},
			"test", slog.New(slog.DiscardHandler))
		w.dial, w.listeners = w.reach, map[kind]net.Listener{writes: make(pipes), reads: make(pipes)}
		ctx, cancel := context.WithCancel(t.Context())
		defer w.running.Wait()
		defer cancel()
		w.running.Go(func() { w.Router.Run(ctx) })
		w.serves("a", 1)
		story(w)
	})
}

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	answer := httptest.NewRecorder()
	if fault, _ := w.faults.Load(r.URL.Host); fault == "lags" {
		answer.WriteHeader(http.StatusServiceUnavailable)
	}
	return answer.Result(), nil
}

func (w *world) reach(ctx context.Context, _, address string) (net.Conn, error) {
	name := address[:1]
	fault, _ := w.faults.Load(name)
	switch fault {
	case "refuses":
		return nil, syscall.ECONNREFUSED
	case "has no descriptor":
		return nil, syscall.EMFILE
	case "is silent":
		ctx, cancel := context.WithTimeout(ctx, dialWithin)
		defer cancel()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	ours, theirs := net.Pipe()
	w.running.Go(func() {
		defer theirs.Close()
		switch first, err := readFirst(theirs); {
		case err != nil, fault == "hangs up":
		case string(first) == cancelRequest:
			w.cancels.Store(name, true)
		case fault == "is frozen":
			_, _ = io.Copy(io.Discard, theirs)
		default:
			_, _ = io.Copy(theirs, io.MultiReader(strings.NewReader(name), theirs))
		}
	})
	return ours, nil
}

func (w *world) says(name string, n link.Notice) {
	n.Name, n.Host, n.Port = events.NodeName(name), name, 5432
	w.board.Post("http://"+name, n)
	synctest.Wait()
}

func (w *world) serves(name string, on events.Timeline) {
	w.says(name, link.Notice{Serves: true, Timeline: on})
}
func (w *world) stops(name string)   { w.says(name, link.Notice{}) }
func (w *world) follows(name string) { w.says(name, link.Notice{Standby: true}) }
func (w *world) loses(name string)   { w.board.Lost("http://" + name); synctest.Wait() }

func (w *world) client(k kind, first string) net.Conn {
	ours, theirs := net.Pipe()
	w.listeners[k].(pipes) <- theirs
	w.running.Go(func() { _, _ = io.WriteString(ours, first) })
	synctest.Wait()
	return ours
}

// heard returns what a client receives within 50 ms, or "nothing", or "closed".
func heard(c net.Conn) string {
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	buffer := make([]byte, 1000)
	switch n, err := c.Read(buffer); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "nothing"
	case err != nil:
		return "closed"
	default:
		return string(buffer[:n])
	}
}

func (w *world) hears(c net.Conn, want string) {
	w.Helper()
	if got := heard(c); got != want && (len(want) < 10 || !strings.Contains(got, want)) {
		w.Errorf("the client hears %q, want %q", got, want)
	}
}

func (w *world) session(k kind, on string) net.Conn {
	w.Helper()
	c := w.client(k, sslRequest)
	w.hears(c, on)
	return c
}

func (w *world) works(c net.Conn) {
	w.Helper()
	_, _ = io.WriteString(c, "query")
	w.hears(c, "query")
}

func (w *world) shows(name, labels string, value int) {
	w.Helper()
	synctest.Wait()
	if line := fmt.Sprintf("regent_router_%s{scope=\"shop\"%s} %d\n", name, labels, value); !strings.Contains(string(w.metrics()), line) {
		w.Errorf("the metrics lack %s%s", line, w.metrics())
	}
}
