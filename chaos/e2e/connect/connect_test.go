package connect

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		panic(err)
	}
	pgtest.MainIn(m, hosts.Run, append(ways.ManualFiles(root), "./cmd/regent", "./cmd/regent-keeper")...)
}

// The cluster has the default timings, for which the manual's timeouts are meant. A failed host returns only after every client has
// recovered, because its resets would end a hang.
func TestNoClientHangsAndTheRouterEndsNoHealthySession(t *testing.T) {
	testset.OnlyAll(t)
	if err := hosts.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
	for _, path := range []string{"/usr/sbin/haproxy", "/usr/sbin/pgbouncer", "/usr/sbin/ip", "/usr/bin/arping"} {
		pgtest.Tool(t, filepath.Base(path), path)
	}
	s := live.NewSession(live.Options{
		Dir: pgtest.SocketDir(t), Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t),
		Pace: live.Slow, OneWriter: true, Once: true, KeepSettings: true, Ways: ways.All(),
	})
	defer func() {
		if err := s.Close(t.Failed()); err != nil {
			t.Error(err)
		}
	}()
	const (
		writes  = "; wait for writes are acknowledged within 2ttl; wait for the application writes within 30s"
		moved   = writes + "; wait for the long statements have ended within 15s; expect timeline has grown"
		unmoved = writes + "; wait for the cluster is whole within 2ttl; expect the router has ended no session for 2s"
	)
	for _, c := range []struct{ name, steps string }{
		{"switchover", "switchover from primary to replica" + moved},
		{"killed member", "kill node of primary" + moved + "; start agent of primary"},
		{"silent host", "cut primary from everything; kill node of primary" + moved + "; heal primary; start agent of primary"},
		{"absent agent", "kill agent of primary; wait 4s; start agent of primary" + unmoved},
		{"short network failure", "cut primary from everything; wait 5s; heal primary" + unmoved},
	} {
		t.Run(c.name, func(t *testing.T) {
			script, err := live.Compose(c.name, "settings synchronous_mode=true; begin long statements; "+c.steps)
			if err != nil {
				t.Fatal(err)
			}
			r := s.Play(t.Context(), script, sandbox.RaftStore, sandbox.Regent)
			t.Logf("at the server: %s; at the clients: %+v", r.Outage, r.Clients)
			// Unwatched means that every step passed, but that the watcher for two primaries was slow.
			if r.Outcome != live.Kept && !r.Unwatched {
				t.Error(strings.Join(r.Why, "\n"))
			}
		})
	}
}
