package pgmgr

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
)

func TestOnlyAServerThatCannotBeReachedIsAbsent(t *testing.T) {
	for name, c := range map[string]struct {
		answer       string
		closes, want bool
	}{
		"a server without TLS":     {answer: "N"},
		"a server with TLS":        {answer: "S"},
		"a frozen server":          {},
		"a proxy without a server": {closes: true, want: true},
	} {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		serving.Go(func() {
			if conn, err := l.Accept(); err == nil {
				defer conn.Close()
				_, _ = io.WriteString(conn, c.answer)
				if !c.closes {
					_, _ = io.Copy(io.Discard, conn)
				}
			}
		})
		if got := serverAbsent(t.Context(), events.Upstream{Host: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port}); got != c.want {
			t.Errorf("%s: absent: %t", name, got)
		}
		l.Close()
		serving.Wait()
	}
	if !serverAbsent(t.Context(), events.Upstream{Host: t.TempDir(), Port: 1}) {
		t.Error("a server without a socket is there")
	}
	for cause, want := range map[error]bool{
		syscall.ECONNREFUSED: true, syscall.EHOSTUNREACH: true, os.ErrDeadlineExceeded: true, dial.ErrUnresolved: true,
		syscall.EMFILE: false, syscall.EACCES: false,
	} {
		if unreachable(&net.OpError{Op: "dial", Err: cause}) != want {
			t.Errorf("%v: unreachable: %t", cause, !want)
		}
	}
}
