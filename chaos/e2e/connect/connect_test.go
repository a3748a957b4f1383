package connect

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		panic(err)
	}
	pgtest.MainIn(m, testbed.Run, append(ways.ManualFiles(root), "./cmd/regent", "./cmd/regent-keeper")...)
}

// newSession has the default timings, for which the manual's timeouts are meant, and an application that connects in every way.
func newSession(t *testing.T) *live.Session {
	t.Helper()
	testset.OnlyAll(t)
	if err := testbed.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
	for _, path := range []string{"/usr/sbin/haproxy", "/usr/sbin/pgbouncer", "/usr/sbin/ip", "/usr/bin/arping"} {
		pgtest.Tool(t, filepath.Base(path), path)
	}
	s := live.NewSession(live.Options{
		Dir: pgtest.SocketDir(t), Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t),
		Pace: live.Slow, OneWriter: true, Once: true, KeepSettings: true, Ways: ways.All(),
	})
	t.Cleanup(func() {
		if err := s.Close(t.Failed()); err != nil {
			t.Error(err)
		}
	})
	return s
}

func play(t *testing.T, s *live.Session, name, steps string) live.Result {
	t.Helper()
	script, err := live.Compose(name, steps)
	if err != nil {
		t.Fatal(err)
	}
	r := s.Play(t.Context(), script, sandbox.RaftStore, sandbox.Regent)
	t.Logf("at the server: %s; at the clients: %+v", r.Outage, r.Clients)
	// Unwatched means that every step passed, but that the watcher for two primaries was slow.
	if r.Outcome != live.Kept && !r.Unwatched {
		t.Error(strings.Join(r.Why, "\n"))
	}
	return r
}

const (
	writes  = "; wait for writes are acknowledged within 2ttl; wait for the application writes within 30s"
	moved   = writes + "; wait for the long statements have ended within 15s; expect timeline has grown"
	unmoved = writes + "; wait for the cluster is whole within 2ttl; expect the router has ended no session for 2s"
)

// A failed host returns only after every client has recovered, because its resets would end a hang.
func TestNoClientHangsAndTheRouterEndsNoHealthySession(t *testing.T) {
	s := newSession(t)
	for _, c := range []struct{ name, steps string }{
		{"switchover", "switchover from primary to replica" + moved},
		{"killed member", "kill node of primary" + moved + "; start agent of primary"},
		{"silent host", "cut primary from everything; kill node of primary" + moved + "; heal primary; start agent of primary"},
		{"absent agent", "kill agent of primary; wait 4s; start agent of primary" + unmoved},
		{"short network failure", "cut primary from everything; wait 5s; heal primary" + unmoved},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, s, c.name, "settings synchronous_mode=true; begin long statements; "+c.steps)
		})
	}
}

// In failsafe mode an isolated primary runs until its lease ends. Here the application still reaches it. The proxies leave it
// before then, for good, and the other clients when it stops. A member takes over only after it has run for a ttl.
func TestProxiesLeaveAnIsolatedPrimaryThatStillRuns(t *testing.T) {
	r := play(t, newSession(t), "isolated primary",
		"settings synchronous_mode=quorum failsafe_mode=true regent.takeover_in_failsafe=true; expect primary is primary for ttl; "+
			"begin long statements; cut primary from peers; wait for a member beside primary is primary within ttl; "+
			"wait for the proxies have moved on within ttl; expect primary is primary; "+
			"wait for primary is not primary within ttl"+moved+"; heal primary")
	for _, way := range ways.Proxies() {
		if ended := r.Clients[way].Ended; ended > 1 {
			t.Errorf("%s has ended %d sessions of one client", way, ended)
		}
	}
}

// The tests above need these conditions to hold, which proves nothing unless they can fail.
func TestTheConditionsAboutTheApplicationCanFail(t *testing.T) {
	s := newSession(t)
	for _, c := range []struct{ steps, why string }{
		{"freeze node of primary; wait for the application writes within 2s", "no write by"},
		{"wait for the long statements have ended within 2s", "these still wait"},
		{"wait for the proxies have moved on within 2s", "the long statement through"},
		{"switchover from primary to replica" + moved + "; expect the router has ended no session", "a client of the router got an error"},
	} {
		script, err := live.Compose("wrong", "begin long statements; "+c.steps)
		if err != nil {
			t.Fatal(err)
		}
		r := s.Play(t.Context(), script, sandbox.RaftStore, sandbox.Regent)
		if why := strings.Join(r.Why, "\n"); r.Outcome == live.Kept || !strings.Contains(why, c.why) {
			t.Errorf("%s: %s, want a failure with %q:\n%s", c.steps, r.Outcome, c.why, why)
		}
	}
}
