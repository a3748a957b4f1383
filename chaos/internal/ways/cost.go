package ways

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Rates returns how many transactions a second `pgbench -S` makes through each way. The ways take turns, there and back, so that
// a change of the host's speed hits all alike.
func (a *Application) Rates(ctx context.Context, one, other Way) (map[string]float64, error) {
	if _, err := a.pgbench(ctx, "-i", "-q", "--unlogged-tables", a.cluster.DSN()); err != nil {
		return nil, err
	}
	rates := map[string]float64{}
	for _, w := range []Way{one, other, other, one} {
		said, err := a.pgbench(ctx, "-n", "-S", "-c", "8", "-T", "2", a.dsn(w))
		if err != nil {
			return nil, err
		}
		var rate float64
		_, figure, _ := strings.Cut(said, "tps = ")
		if _, err := fmt.Sscan(figure, &rate); err != nil {
			return nil, fmt.Errorf("read pgbench's rate in %q: %w", said, err)
		}
		rates[string(w)] += rate / 2
	}
	return rates, nil
}

func (a *Application) pgbench(ctx context.Context, args ...string) (string, error) {
	said, err := a.output(a.command(ctx, "pgbench", args...))
	if err != nil {
		return "", fmt.Errorf("pgbench: %w: %s", err, said)
	}
	return said, nil
}

// RouterMemory returns the resident MiB of a new router with that many idle sessions. So many backends would not fit on a small
// host, so its only member is a mock, whose server echoes. Each session has first filled whatever buffers the router gives it.
func (a *Application) RouterMemory(ctx context.Context, sessions int) (rss float64, err error) {
	var echoing sync.WaitGroup
	defer echoing.Wait()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer server.Close()
	echoing.Go(func() {
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			echoing.Go(func() {
				defer conn.Close()
				_, _ = io.Copy(struct{ io.Writer }{conn}, struct{ io.Reader }{conn}) // wrapped, since splice would take descriptors
			})
		}
	})
	agent := httptest.NewServer(mockAgent(server.Addr().(*net.TCPAddr).Port))
	defer agent.Close()
	// The router runs beside the mock, in this process's own network namespace.
	router, err := a.serve(nil, "idle.yml", routerFile(agent.URL), a.regent(), "router")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, router.Kill()) }()
	payload := make([]byte, 32<<10)
	copy(payload, []byte{0, 0, 0, 9, 0, 3, 0, 0, 0}) // an empty startup message
	for open := 0; open < sessions; {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", routerPort))
		if err != nil && open == 0 && router.PID() != 0 && sandbox.Pause(ctx, reconnectAfter) == nil {
			continue // it is starting
		}
		if err == nil {
			defer conn.Close()
			err = exchange(conn, payload)
		}
		open++
		if err != nil {
			return 0, fmt.Errorf("open session %d: %w; the router logged: %s", open, err, router.Tail(3))
		}
	}
	rss, _, _, err = testbed.ProcessUsage(router.PID())
	return rss, err
}

func exchange(conn net.Conn, payload []byte) error {
	unlimited := conn.SetDeadline(time.Now().Add(10 * time.Second))
	_, unsent := conn.Write(payload)
	_, unread := io.ReadFull(conn, payload)
	return errors.Join(unlimited, unsent, unread)
}

// mockAgent answers as Patroni does on a primary without standbys.
func mockAgent(port int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/leader":
			_, _ = fmt.Fprintf(w, `{"state": "running", "role": "primary", "timeline": 1, "patroni": {"scope": "demo", "name": "mock"}}`)
		case "/cluster":
			_, _ = fmt.Fprintf(w, `{"members": [{"name": "mock", "role": "leader", "state": "running", "api_url": "http://%s/patroni",
				"host": "127.0.0.1", "port": %d, "timeline": 1}]}`, r.Host, port)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}
}
