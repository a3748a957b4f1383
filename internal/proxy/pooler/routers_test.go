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
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/proxy/link"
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
		h.Hold(t.Context())
		if time.Since(began) > 0 {
			t.Error("a hold has waited for a router")
		}
		<-time.After(time.Second)
		for i := range maxRoster {
			hangUp := connect(h.ServeRouter, link.Report{Name: fmt.Sprint("many :", i)})
			if i >= maxRouters-2 {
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
		c.change(s)
		if s.Serves(2) != c.serves {
			t.Errorf("%s: it serves: %t", name, !c.serves)
		}
	}
}

type fixedMember struct {
	idleMember
	state *fsm.State
}

func (m fixedMember) Snapshot() *fsm.State { return m.state }

func TestALeaderServesWhileItsStopIsSlowToBegin(t *testing.T) {
	for name, c := range map[string]struct {
		takes  time.Duration
		fenced bool
		want   string
	}{
		"a quick one":       {slowAfter / 2, false, "stops at 125ms"},
		"a slow one":        {time.Minute, false, "true at 250ms, false at 1m0s, stops at 1m0.1s"},
		"the keeper fences": {time.Minute, true, "stops at 1m0.1s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &fsm.State{Self: "a", Phase: fsm.Demoting, Op: &fsm.Flight{Kind: fsm.Stop{}.Kind()}}
			s.Settings.ConnURL, s.Keeper.Fencing = "postgres://a:5432/postgres", c.fenced
			s.Postgres.State = events.PostgresState{Running: true, Ready: true}
			s.Holder.Revision, s.Failsafe.Until = 1, mono.Now().Add(time.Hour)
			h, began := NewHub(slog.New(slog.DiscardHandler)), time.Now()
			ours, theirs := net.Pipe()
			got, serves := "", false
			var running sync.WaitGroup
			running.Go(func() { h.ServeRouter(ours, fixedMember{state: s}) })
			running.Go(func() {
				_ = link.Receive(theirs, func(n link.Notice) {
					if n.Serves != serves {
						got, serves = got+fmt.Sprintf("%t at %s, ", n.Serves, time.Since(began)), n.Serves
					}
					_ = json.NewEncoder(theirs).Encode(link.Report{})
				})
			})
			done := h.Prepare(t.Context())
			<-time.After(c.takes)
			done()
			done()
			h.Close()
			running.Wait()
			if got += fmt.Sprint("stops at ", time.Since(began)); got != c.want {
				t.Errorf("%s: it serves: %s", name, got)
			}
		})
	}
}
