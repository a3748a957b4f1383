package guard

import (
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"
)

// The agent was killed, and its server has stopped. If the keeper stayed, it would keep the data directory locked
// against an agent with another run directory.
func TestAKeeperThatNobodyNeedsEnds(t *testing.T) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "s"), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	g := lateGuard(t, running)
	quit := make(chan struct{})
	f := newFrontend(g, l, l.Addr().String(), slog.New(slog.DiscardHandler), func() { close(quit) })
	f.linger = 300 * time.Millisecond
	f.left <- struct{}{}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f.stayReachable(t.Context(), nil, nil)
	}()
	select {
	case <-quit:
		t.Fatal("it ended beside its server")
	case <-time.After(2 * f.linger):
	}
	g.mu.Lock()
	g.phase = down
	g.mu.Unlock()
	<-quit
	<-ended
}
