package pooler

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/lab/recorded"
)

type idleMember struct{}

func (idleMember) Snapshot() *fsm.State     { return &fsm.State{} }
func (idleMember) Changed() <-chan struct{} { return nil }

func TestAHoldIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		answer      func(n notice, r *report, conn net.Conn)
		limit, want time.Duration
	}{
		"it pauses":        {func(n notice, r *report, _ net.Conn) { r.Held = n.Hold }, time.Hour, 0},
		"it dies":          {func(_ notice, _ *report, conn net.Conn) { _ = conn.Close() }, time.Hour, 0},
		"it never pauses":  {func(notice, *report, net.Conn) {}, time.Hour, time.Minute + answerWithin},
		"it falls silent":  {func(notice, *report, net.Conn) { <-time.After(time.Hour) }, time.Hour, idleTimeout},
		"the stop hurries": {func(notice, *report, net.Conn) {}, time.Millisecond, time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := NewHub(slog.New(slog.DiscardHandler))
			ours, theirs := net.Pipe()
			var running sync.WaitGroup
			defer running.Wait()
			defer h.Close()
			running.Go(func() { h.Serve(ours, idleMember{}) })
			running.Go(func() {
				r := report{Name: "app", Drain: time.Minute}
				_ = receive(theirs, func(n notice) {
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
			if h.Hold(ctx); time.Since(began) != c.want {
				t.Errorf("%s: the hold took %s, not %s", name, time.Since(began), c.want)
			}
		})
	}
}

func TestPoolsNeverGoBackToADeposedPrimary(t *testing.T) {
	b := newBoard(report{})
	for i, step := range []struct {
		who      events.NodeName
		timeline events.Timeline // on which it serves; 0: it doesn't
		want     events.NodeName
	}{
		{"a", 1, "a"}, {"b", 2, "b"}, {"a", 1, "b"},
		{"b", 0, ""},                // restarts, while a is cut off
		{"a", 0, ""}, {"a", 1, "a"}, // a restored cluster
		{"b", 1, ""},
	} {
		b.post(string(step.who), notice{Name: step.who, Serves: step.timeline != 0, Timeline: step.timeline})
		if now, _ := b.read(); (now.leader == nil) != (step.want == "") || now.leader != nil && now.leader.Name != step.want {
			t.Errorf("step %d: %+v, want %q", i, now.leader, step.want)
		}
	}
}

func TestAMemberThatTakesNoPoolersIsFollowed(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/primary":
			fmt.Fprint(w, `{"patroni": {"scope": "shop"}}`)
		case "/cluster":
			fmt.Fprintf(w, `{"members": [{"name": "a", "role": "leader", "api_url": "http://%s/patroni", "host": "db", "port": 5433}]}`, r.Host)
		default:
			w.WriteHeader(http.StatusNotImplemented)
		}
	}))
	defer member.Close()
	o := Options{Scope: "another", Client: member.Client(), Log: slog.New(slog.DiscardHandler)}
	if newSidecar(o, config.Address{}).poll(t.Context(), member.URL) {
		t.Error("a member of another cluster is followed")
	}
	o.Scope, o.Members = "shop", []string{member.URL}
	s := newSidecar(o, config.Address{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	_, news := s.board.read()
	running.Go(func() { s.keepLinks(ctx) })
	select {
	case <-news:
	case <-ctx.Done():
	}
	if now, _ := s.board.read(); now.leader == nil || now.leader.Host != "db" || now.leader.Port != 5433 {
		t.Errorf("the leader: %+v", now.leader)
	}
}

func TestAFileOfSomebodyElsesIsLeftAlone(t *testing.T) {
	const theirs = "[databases]\napp = host=db\n"
	path := filepath.Join(t.TempDir(), "pgbouncer.ini")
	if err := os.WriteFile(path, []byte(theirs), 0o600); err != nil {
		t.Fatal(err)
	}
	s := sidecar{Options: Options{PgBouncer: config.PgBouncer{File: path}}}
	if Prepare(path) == nil || s.point(t.Context(), &notice{Host: "db", Port: 1}, true) == nil {
		t.Error("it is taken")
	}
	if text, _ := os.ReadFile(path); string(text) != theirs {
		t.Errorf("it has %q", text)
	}
	if text, err := render(nil, &notice{Host: "two words", Port: 1}); err == nil {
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
