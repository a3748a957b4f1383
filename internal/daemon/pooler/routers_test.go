package pooler

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/daemon/link"
)

// A router shows no password, so nothing that it says may delay a stop or displace a sidecar.
func TestARouterCanOnlyNameItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHub(slog.New(slog.DiscardHandler))
		var running sync.WaitGroup
		defer running.Wait()
		defer h.Close()
		connect := func(serve func(io.ReadWriteCloser, Member), reports ...link.Report) (hangUp func()) {
			ours, theirs := net.Pipe()
			running.Go(func() { serve(ours, idleMember{}) })
			running.Go(func() { _, _ = io.Copy(io.Discard, theirs) })
			for _, r := range reports {
				_ = json.NewEncoder(theirs).Encode(r) // the roster shows whether it arrived
			}
			synctest.Wait()
			return func() { _ = theirs.Close(); synctest.Wait() }
		}
		connect(h.Serve, link.Report{Name: "app db:6432"})()
		connect(h.ServeRouter, link.Report{Name: "app db:6432", Retires: true})()
		connect(h.ServeRouter, link.Report{Name: "pod [::1]:1", Ephemeral: true})()
		connect(h.ServeRouter, link.Report{Name: "dead *:1"})()
		connect(h.ServeRouter, link.Report{Name: "two\nlines :1"})
		connect(h.ServeRouter, link.Report{Name: "web :1", Ephemeral: true, Drain: time.Hour, Trouble: "text"}, link.Report{Name: "other :1"})
		got := ""
		for _, p := range h.Known().Known {
			got += fmt.Sprintf("%s%s %t; ", p.Name, p.Trouble, p.Retired)
		}
		if got != "app db:6432 false; router on app db:6432 true; router on dead *:1 false; "+
			"router on pod [::1]:1 true; router on web :1 false; " {
			t.Errorf("the roster, and who is retired: %s", got)
		}
		began := time.Now()
		if h.Hold(t.Context()); time.Since(began) > 0 {
			t.Error("a hold has waited for a router")
		}
		<-time.After(time.Second)
		for i := range maxRoster {
			if hangUp := connect(h.ServeRouter, link.Report{Name: fmt.Sprint("many :", i)}); i >= maxRouters-2 {
				hangUp()
			}
		}
		if first := h.Known().Known[0].Name; first != "app db:6432" || !h.Full(true) || h.Full(false) {
			t.Errorf("the roster begins with %s; full for routers: %t, for sidecars: %t", first, h.Full(true), h.Full(false))
		}
	})
}

func TestInMaintenanceModeAPrimaryServesWithoutItsLease(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fsm.State)
		serves bool
	}{
		"its agent stops":                  {func(*fsm.State) {}, true},
		"its agent starts without a store": {func(s *fsm.State) { s.Store.View, s.Store.Known = events.ClusterView{}, false }, true},
		"its agent has yet to ask":         {func(s *fsm.State) { s.Store = fsm.State{}.Store }, false},
		"another member leads":             {func(s *fsm.State) { s.Store.View.Leader.Name = "b" }, false},
		"it is a standby":                  {func(s *fsm.State) { s.Postgres.State.InRecovery = true }, false},
		"the mode is off":                  {func(s *fsm.State) { s.Settings.Pause = false }, false},
	} {
		s := &fsm.State{Self: "a", Phase: fsm.Stopping}
		s.Settings.Pause, s.Store.Known, s.Store.DownSince, s.Store.View.Leader.Name = true, true, 1, "a"
		s.Postgres.State = events.PostgresState{Running: true, Ready: true}
		if c.change(s); s.Serves(2) != c.serves {
			t.Errorf("%s: it serves: %t", name, !c.serves)
		}
	}
}
