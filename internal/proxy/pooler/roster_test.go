package pooler

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/link"
)

func TestAHubRemembersSidecarsUntilTheyRetire(t *testing.T) {
	path := filepath.Join(t.TempDir(), "poolers.json")
	synctest.Test(t, func(t *testing.T) {
		var h *Hub
		var running sync.WaitGroup
		restart := func() {
			h = NewHub(slog.New(slog.DiscardHandler))
			h.Remember(path)
		}
		connect := func(reports ...link.Report) (hangUp func()) {
			ours, theirs := net.Pipe()
			running.Go(func() { h.Serve(ours, idleMember{}) })
			running.Go(func() { _, _ = io.Copy(io.Discard, theirs) })
			for _, r := range reports {
				_ = json.NewEncoder(theirs).Encode(r) // the roster shows whether it arrived
			}
			synctest.Wait()
			return func() { _ = theirs.Close(); running.Wait() }
		}
		expect := func(want string) {
			t.Helper()
			got := ""
			for _, p := range h.Known().Known {
				got += fmt.Sprintf("%s connected=%t retired=%t for=%s", p.Name, p.Connected, p.Retired, p.For)
			}
			if got != want {
				t.Errorf("%q, want %q", got, want)
			}
		}
		restart()
		connect(link.Report{Name: "stranger", Scope: "another"})()
		hangUp := connect(link.Report{Name: "app", Trouble: "starting"}, link.Report{Name: "app", Trouble: "no console"})
		<-time.After(time.Second)
		expect("app connected=true retired=false for=1s")
		if err := h.Retire("app"); !errors.Is(err, ErrConnected) {
			t.Errorf("the removal of a connected one: %v", err)
		}
		hangUp()
		<-time.After(time.Minute)
		expect("app connected=false retired=false for=1m0s")

		restart()
		began := time.Now()
		h.Hold(t.Context())
		expect("app connected=false retired=false for=0s")
		if time.Since(began) > 0 {
			t.Error("a hold has waited for the missing one")
		}
		if err, other := h.Retire("app"), h.Retire("other"); err != nil || !errors.Is(other, ErrUnknown) {
			t.Errorf("removals: %v, %v", err, other)
		}
		restart()
		expect("app connected=false retired=true for=0s")
		connect(link.Report{Name: "app"})()
		restart()
		expect("app connected=false retired=false for=0s")
		connect(link.Report{Name: "app"}, link.Report{Name: "app", Retires: true})()
		restart()
		expect("app connected=false retired=true for=0s")
	})
}

func TestAllRoutersThatAreGoneRetireAtOnce(t *testing.T) {
	h := NewHub(slog.New(slog.DiscardHandler))
	h.Remember(filepath.Join(t.TempDir(), "poolers.json"))
	h.roster = map[string]entry{health.RouterPrefix + "a": {}, health.RouterPrefix + "b": {}, "app 6432": {}}
	if err := h.Retire(health.GoneRouters); err != nil || len(h.Known().Known) != 3 {
		t.Fatal(err, h.Known())
	}
	for _, p := range h.Known().Known {
		if p.Retired != health.IsRouter(p.Name) {
			t.Errorf("%+v", p)
		}
	}
}
