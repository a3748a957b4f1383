package pooler

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/proxy/link"
	"github.com/pgregent/regent/internal/sandbox/recorded"
)

type idleMember struct{}

func (idleMember) Snapshot() *fsm.State     { return &fsm.State{} }
func (idleMember) Changed() <-chan struct{} { return nil }

func TestAHoldIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		answer      func(n link.Notice, r *link.Report, conn net.Conn)
		limit, want time.Duration
	}{
		"it pauses":        {func(n link.Notice, r *link.Report, _ net.Conn) { r.Held = n.Hold }, time.Hour, 0},
		"it dies":          {func(_ link.Notice, _ *link.Report, conn net.Conn) { _ = conn.Close() }, time.Hour, 0},
		"it never pauses":  {func(link.Notice, *link.Report, net.Conn) {}, time.Hour, time.Minute + answerWithin},
		"it falls silent":  {func(link.Notice, *link.Report, net.Conn) { <-time.After(time.Hour) }, time.Hour, link.IdleTimeout},
		"the stop hurries": {func(link.Notice, *link.Report, net.Conn) {}, time.Millisecond, time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := NewHub(slog.New(slog.DiscardHandler))
			ours, theirs := net.Pipe()
			var running sync.WaitGroup
			defer running.Wait()
			defer h.Close()
			running.Go(func() { h.Serve(ours, idleMember{}) })
			running.Go(func() {
				r := link.Report{Name: "app", Drain: time.Minute}
				_ = link.Receive(theirs, func(n link.Notice) {
					if n.Hold != "" {
						c.answer(n, &r, theirs)
					}
					_ = json.NewEncoder(theirs).Encode(r)
				})
			})
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), c.limit)
			defer cancel()
			began := time.Now()
			h.Hold(ctx)
			if time.Since(began) != c.want {
				t.Errorf("%s: the hold took %s, not %s", name, time.Since(began), c.want)
			}
		})
	}
}

func TestAFileOfSomebodyElsesIsLeftAlone(t *testing.T) {
	const theirs = "[databases]\napp = host=db\n"
	path := filepath.Join(t.TempDir(), "pgbouncer.ini")
	if err := os.WriteFile(path, []byte(theirs), 0o600); err != nil {
		t.Fatal(err)
	}
	s := sidecar{File: path}
	if Prepare(path) == nil || s.point(t.Context(), &link.Notice{Host: "db", Port: 1}, true) == nil {
		t.Error("it is taken")
	}
	if text, _ := os.ReadFile(path); string(text) != theirs {
		t.Errorf("it has %q", text)
	}
	if text, err := render(nil, &link.Notice{Host: "two words", Port: 1}); err == nil {
		t.Errorf("for a host that is none: %q", text)
	}
}

func TestAPauseOf722babaIsRead(t *testing.T) {
	stored, err := os.ReadFile("testdata/722baba/databases.ini.paused-1c291ca3")
	if err != nil {
		t.Fatal(err)
	}
	// A pause counts only in the boot in which it began.
	stored = regexp.MustCompile(`"boot":"[^"]+"`).ReplaceAll(stored, fmt.Appendf(nil, `"boot":%q`, mono.BootID()))
	path := filepath.Join(t.TempDir(), "note")
	if err := os.WriteFile(path, stored, 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := readNote(path)
	if err != nil {
		t.Fatal(err)
	}
	recorded.Whole(t, stored, n)
}
