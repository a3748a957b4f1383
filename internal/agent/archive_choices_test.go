package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// followingB is member a, which streams on timeline 2 from the primary b. That has archived all its WAL.
func followingB() *fsm.State {
	s := &fsm.State{Self: "a", Phase: fsm.Following}
	s.Settings.ConfigVersion, s.Settings.LoopWait = 1, 10*time.Second
	s.Postgres.Lasts, s.Postgres.State.Ready, s.Postgres.State.Timeline, s.Postgres.State.Data.SegmentBytes = true, true, 2, 100
	s.Store.Known, s.Store.View.Leader.Name = true, "b"
	s.Store.View.History = events.History{Version: 1, Lines: []events.HistoryLine{{Timeline: 1, LSN: 500}}}
	s.Store.View.Members = []events.Member{
		{Name: "a", Archive: events.Archiving{Known: events.Archived{Timeline: 1, To: 1}, Waiting: 9}},
		{Name: "b", Role: "primary", State: "running", Timeline: 2,
			Archive: events.Archiving{On: true, Known: events.Archived{Timeline: 2, To: 500}}},
	}
	return s
}

func TestWhatTheArchiveSurveyIsToldOfTheCluster(t *testing.T) {
	type peers = pgmgr.ArchivePeers
	third := func(timeline events.Timeline, state string, counts bool) func(*fsm.State, *events.Member, *peers) {
		return func(s *fsm.State, _ *events.Member, want *peers) {
			c := events.Member{Name: "c", ReplicationState: state, Archive: events.Archiving{Known: events.Archived{Timeline: timeline, To: 7}}}
			s.Store.View.Members = append(s.Store.View.Members, c)
			if counts {
				want.Known = append(want.Known, c.Archive.Known)
			}
		}
	}
	deposed := func(role string) func(*fsm.State, *events.Member, *peers) {
		return func(s *fsm.State, _ *events.Member, want *peers) {
			s.Store.View.Members = append(s.Store.View.Members, events.Member{Name: "c", Role: role, State: "running"})
			want.Known = append(want.Known, events.Archived{})
		}
	}
	// Each case changes the state, the leader's key, and what is wanted.
	for name, change := range map[string]func(*fsm.State, *events.Member, *peers){
		"a standby that streams":      func(*fsm.State, *events.Member, *peers) {},
		"it does not answer":          func(s *fsm.State, _ *events.Member, w *peers) { s.Postgres.State.Ready, w.Ready = false, false },
		"without /config":             func(s *fsm.State, _ *events.Member, w *peers) { s.Settings.ConfigVersion, w.Ready = 0, false },
		"the agent is starting":       func(s *fsm.State, _ *events.Member, w *peers) { s.Phase, w.Ready, w.Sound = fsm.Init, false, false },
		"it has no stream":            func(s *fsm.State, _ *events.Member, w *peers) { s.Postgres.Lasts, w.Sound = false, false },
		"it leads":                    func(s *fsm.State, _ *events.Member, w *peers) { s.Store.View.Leader.Name, w.Known = "a", nil },
		"the leader is on timeline 3": func(_ *fsm.State, b *events.Member, w *peers) { b.Timeline, w.LeaderBehind = 3, true },
		"or on an unknown one":        func(_ *fsm.State, b *events.Member, w *peers) { b.Timeline, w.LeaderBehind = 0, true },
		"or ahead of /history":        func(s *fsm.State, _ *events.Member, w *peers) { s.Store.View.History.Lines, w.LeaderBehind = nil, true },
		"it has had no other":         func(s *fsm.State, b *events.Member, _ *peers) { s.Store.View.History, b.Timeline = events.History{}, 1 },
		"it lacks one segment": func(_ *fsm.State, b *events.Member, w *peers) {
			b.Archive.Known.To, w.Known[0].To, w.LeaderBehind = 400, 400, true
		},
		"it runs Patroni": func(_ *fsm.State, b *events.Member, w *peers) { b.Archive.On, w.Untracked, w.Known = false, true, nil },
		"it is starting":  func(_ *fsm.State, b *events.Member, _ *peers) { b.Archive.On, b.State = false, "starting" },
		"it is not promoted yet": func(_ *fsm.State, b *events.Member, w *peers) {
			b.Archive.On, b.Role, w.LeaderBehind = false, "replica", true
		},
		"a standby leader with a range": func(_ *fsm.State, b *events.Member, _ *peers) { b.Role = events.RoleStandbyLeader },
		"one without": func(_ *fsm.State, b *events.Member, w *peers) {
			b.Role, b.Archive.Known, w.Untracked, w.Known = events.RoleStandbyLeader, events.Archived{}, true, nil
		},
		"a primary without": func(_ *fsm.State, b *events.Member, w *peers) {
			b.Archive.Known, w.Known[0], w.LeaderBehind = events.Archived{}, events.Archived{}, true
		},
		"this member is the standby leader": func(s *fsm.State, _ *events.Member, w *peers) {
			s.Phase, s.Settings.Standby, s.Settings.Tags.NoStream, w.Untracked = fsm.Relaying, &events.StandbyCluster{}, true, true
		},
		"a former primary":                      deposed("primary"),
		"a former standby leader":               deposed(events.RoleStandbyLeader),
		"a member on an earlier timeline":       third(1, "", true),
		"one that streams":                      third(2, "streaming", true),
		"one whose timeline 2 may be another's": third(2, "", false),
	} {
		s := followingB()
		want := peers{Ready: true, Sound: true, Known: []events.Archived{{Timeline: 2, To: 500}}}
		change(s, &s.Store.View.Members[1], &want)
		if got := archivePeers(s); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestANewPrimaryLetsItsPredecessorArchiveFirst(t *testing.T) {
	s, turn, began := followingB(), archiveTurn{}, time.Now()
	former := &s.Store.View.Members[1].Archive
	mine := func(second int, want bool, when string) {
		t.Helper()
		if turn.mayArchive(s, began.Add(time.Duration(second)*time.Second)) != want {
			t.Errorf("%s, at second %d: its turn is %t", when, second, !want)
		}
	}
	from := func(second, wait int, when string) {
		t.Helper()
		mine(second, false, when)
		mine(second+wait-1, false, when)
		mine(second+wait, true, when)
	}
	mine(0, true, "as a standby")
	s.Store.View.Leader.Name = "a"
	from(0, 12, "after its promotion")
	former.Waiting = 3
	from(20, 30, "the former primary has a backlog")
	former.Waiting = 2
	mine(60, false, "that shrinks")
	s.Postgres.State.Timeline++
	from(61, 29, "another promotion does not shorten the wait")
	former.Failing = "timeout"
	from(100, 12, "the former primary fails")
	s.Phase, s.Postgres.State.Timeline = fsm.Relaying, 9
	mine(200, true, "as a standby leader")
	s.Phase = fsm.Following
	mine(201, true, "after the cluster's promotion")
	s.Store.View.Leader.Name = "b"
	mine(202, true, "as a standby again")
	s.Store.View.Leader.Name = "a"
	mine(203, false, "after another promotion")
}

// withBacklog returns an agent without a server, and with a file that waits for the archiver. reads counts the calls of
// archive_command and of pg_controldata. With the latter the agent begins to save or archive WAL, or to keep its shutdown checkpoint.
func withBacklog(t *testing.T, dir string, standby *pgmgr.StandbyCluster) (a *Agent, reads func() int) {
	for name, content := range map[string]string{
		"data/global/pg_control": "", "data/pg_wal/00000002.history": "", "data/pg_wal/archive_status/00000002.history.ready": "",
		"pg_controldata": "echo >>" + dir + "/reads",
	} {
		fakepg.Write(t, filepath.Join(dir, name), "#!/bin/sh\n"+content)
	}
	a = &Agent{log: slog.New(slog.DiscardHandler), state: *followingB()}
	who := pgmgr.Credentials{Username: "postgres"}
	pg, err := pgmgr.New(pgmgr.Config{
		BinDir: dir, DataDir: dir + "/data", RunDir: dir + "/run", Name: "a", Port: 1, Superuser: who, Replication: who, Standby: standby,
		Parameters: map[string]string{"archive_command": "echo >>" + dir + "/reads"},
	}, struct{ pgmgr.Postmaster }{}, a.log)
	if err != nil {
		t.Fatal(err)
	}
	a.opt.Postgres = pg
	a.published.Store(&a.state)
	return a, func() int {
		lines, _ := os.ReadFile(dir + "/reads") // there may be none
		return len(lines)
	}
}

func TestTheBacklogIsSavedBeforeAMemberReplaysAnothersWAL(t *testing.T) {
	leader := &events.Upstream{Name: "b"}
	for name, c := range map[string]struct {
		action             fsm.Action
		byArchive, demoted bool
		reads              int
	}{
		"it starts with an upstream":     {action: fsm.StartStandby{Upstream: leader}, reads: 1},
		"it starts without one":          {action: fsm.StartStandby{}},
		"it follows through the archive": {action: fsm.StartStandby{}, byArchive: true, reads: 1},
		"it starts in a demoted cluster": {action: fsm.StartStandby{}, demoted: true, reads: 1},
		"it gets an upstream":            {action: fsm.Follow{Upstream: leader}, reads: 1},
		"it leaves its upstream":         {action: fsm.Follow{}},
	} {
		a, reads := withBacklog(t, t.TempDir(), map[bool]*pgmgr.StandbyCluster{true: {}}[c.demoted])
		a.state.Settings.Tags.NoStream, a.state.Postgres.Compared = c.byArchive, 1
		if err := a.protectBacklog(t.Context(), c.action); err != nil || reads() != c.reads {
			t.Errorf("%s: %d reads, want %d: %v", name, reads(), c.reads, err)
		}
	}
}

func TestOnlyACleanExitWithTheClustersSettingsArchivesTheRest(t *testing.T) {
	for _, c := range []struct {
		version     events.Revision
		code, reads int
	}{{1, 0, 1}, {0, 0, 0}, {1, 1, 0}} {
		a, reads := withBacklog(t, t.TempDir(), nil)
		a.state.Settings.ConfigVersion, a.exit = c.version, &fsm.Exit{Code: c.code}
		a.finishArchiving(t.Context())
		if reads() != c.reads {
			t.Errorf("%+v: %d reads", c, reads())
		}
	}
}

func TestOnlyAMemberThatLedArchivesItsBacklogWhenItExits(t *testing.T) {
	for led, want := range map[bool]int{true: 1, false: 0} {
		dir := t.TempDir()
		a, calls := withBacklog(t, dir, nil)
		fakepg.Controldata(t, dir, pgdata.Control{State: pgdata.StateShutDown})
		a.exit, a.ledLast = &fsm.Exit{}, led
		a.finishArchiving(t.Context())
		if calls() != want {
			t.Errorf("it has led: %t, and archive_command ran %d times", led, calls())
		}
	}
}

// Only the WAL of a member that led up to its shutdown is certain to be part of the cluster's history (S41).
func TestWhetherAMemberLedIsNotedWhenItsShutdownBegins(t *testing.T) {
	for _, c := range []struct {
		stoppedBefore, stops bool
		lease                time.Duration
		led                  bool
	}{{false, true, time.Hour, true}, {false, true, 0, false}, {true, true, time.Hour, false}, {false, false, time.Hour, false}} {
		a, before := &Agent{}, &fsm.State{}
		before.Holder.Revision, before.Failsafe.Until = 1, mono.Now().Add(c.lease)
		if c.stoppedBefore {
			before.Shutdown = "SIGTERM"
		}
		if c.stops {
			a.state.Shutdown = "SIGTERM"
		}
		a.noteShutdown(before)
		if a.ledLast != c.led {
			t.Errorf("%+v: it has led: %t", c, a.ledLast)
		}
	}
}
