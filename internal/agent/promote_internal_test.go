package agent

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestASlowPrePromoteGetsLongerAfterAFailedPromotion(t *testing.T) {
	for _, tc := range []struct {
		failures    int
		start, want time.Duration
	}{{0, time.Hour, time.Minute}, {1, time.Hour, time.Hour}, {1, 0, time.Minute}} {
		s := fsm.State{Unfit: fsm.Unfit{Count: tc.failures}, Settings: events.Settings{TTL: time.Minute, PrimaryStartTimeout: tc.start}}
		if got := prePromoteTimeout(&s); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

// askedKeeper reports a running server, which ends when it is told to. It notes the grant that would make that writable.
type askedKeeper struct {
	pgmgr.Postmaster
	grant keeper.Grant
	// refusal is its answer to a grant and to a stop.
	refusal error
	// stopped is the last mode of a stop. A server that is stuck doesn't end in a fast one.
	stopped keeper.StopMode
	stuck   bool
}

func (*askedKeeper) Status(context.Context) (keeper.Status, error) {
	return keeper.Status{Alive: true, PID: 1 << 30}, nil
}

func (k *askedKeeper) Extend(_ context.Context, g keeper.Grant) error {
	k.grant = g
	return k.refusal
}

func (k *askedKeeper) Stop(_ context.Context, mode keeper.StopMode) error {
	k.stopped = mode
	return k.refusal
}

func (k *askedKeeper) WaitDown(ctx context.Context) error {
	if k.stuck && k.stopped == keeper.StopFast {
		<-ctx.Done()
	}
	return ctx.Err()
}

// checkpointAt is where the only record in a standIn's WAL begins, and walEnd where it ends.
const checkpointAt, walEnd = fakepg.SegmentSize + 40, fakepg.SegmentSize + 160

// standIn is an agent whose PostgreSQL is a few files and answers. Its scripts leave the file "ran", and fail if there is a "veto".
type standIn struct {
	*Agent
	*askedKeeper
	dir string
}

func newStandIn(t *testing.T, state *fsm.State, server fakepg.Server, control pgdata.Control) standIn {
	dir, err := os.MkdirTemp("", "s") // short, because it holds a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	control.CheckpointTL, control.CheckpointLSN, control.RedoLSN = 1, checkpointAt, checkpointAt
	fakepg.Controldata(t, dir, control)
	fakepg.Write(t, dir+"/data/global/pg_control", "")
	fakepg.Write(t, dir+"/data/pg_wal/000000010000000000000001", fakepg.Segment(1, fakepg.SegmentSize)+string(make([]byte, fakepg.BlockSize)))
	fakepg.Write(t, dir+"/script", "#!/bin/sh\ncd "+dir+"; touch ran; test ! -e veto\n")
	server.Listen(t, dir)
	k, log := &askedKeeper{}, slog.New(slog.DiscardHandler)
	pg, err := pgmgr.New(pgmgr.Config{
		Name: "a", BinDir: dir, DataDir: dir + "/data", RunDir: dir + "/run", Port: 5432, UseUnixSocket: true,
		Parameters: map[string]string{"unix_socket_directories": dir}, PrePromote: dir + "/script", BeforeStop: dir + "/script",
		RecoveryConf: map[string]string{"restore_command": "false"},
		Superuser:    pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "replicator"},
	}, k, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pg.Close(context.Background()) })
	a := &Agent{opt: Options{Postgres: pg}, log: log, mail: newMailbox()}
	state.Settings.TTL, state.Settings.StopWait = time.Minute, time.Minute
	a.published.Store(state)
	return standIn{a, k, dir}
}

// has reports whether a file matches the pattern.
func (s standIn) has(pattern string) bool {
	found, _ := filepath.Glob(s.dir + "/" + pattern)
	return len(found) > 0
}

// sleeper returns the pid of a process that sleeps on after a SIGHUP, as an idle checkpointer does.
func sleeper(t *testing.T) string {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "trap '' HUP; echo; exec sleep 600")
	ready, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	_, _ = ready.Read([]byte{0})
	return strconv.Itoa(cmd.Process.Pid)
}

func validFence() fsm.Fence {
	return fsm.Fence{Revision: 7, Deadline: mono.Now().Add(time.Hour), Budget: time.Minute, Config: 3}
}

func TestWhatAPromotionNeeds(t *testing.T) {
	const names, checkpointer = "sync_priority", "'checkpointer'"
	b, hold := &events.SyncNames{Names: []events.NodeName{"b"}}, &events.SyncNames{Hold: true}
	pid := sleeper(t)
	for name, c := range map[string]struct {
		act fsm.Promote
		// fails is a query, "veto" or "grant".
		fails              string
		promotes, obstacle bool
	}{
		"asynchronous mode":                       {fsm.Promote{}, names, true, false},
		"the sync key names a standby":            {fsm.Promote{Sync: b, Verify: true}, "", true, false},
		"whose name can't be set":                 {fsm.Promote{Sync: b, Verify: true}, names, false, true},
		"which the checkpointer may not know":     {fsm.Promote{Sync: b, Verify: true}, checkpointer, false, true},
		"the key names none":                      {fsm.Promote{Sync: &events.SyncNames{}}, names, true, false},
		"strict mode":                             {fsm.Promote{Sync: hold}, checkpointer, true, false},
		"strict mode, and commits would not wait": {fsm.Promote{Sync: hold}, names, false, false},
		"pre_promote fails":                       {fsm.Promote{}, "veto", false, false},
		"no time is left for a stop":              {fsm.Promote{}, "grant", false, false},
	} {
		rows := map[string][]string{"SELECT pg_catalog.pg_is_in_recovery()": {"t"}, "pg_walfile_name": {"00000005"}, checkpointer: {pid, "t"}}
		if c.act.Sync != nil {
			rows[names] = []string{c.act.Sync.Text(), "on", "[]"}
		}
		if c.fails != "" {
			rows[c.fails] = nil
		}
		state := &fsm.State{}
		state.Postgres.State.Timeline, state.Bypass.Since = 1, 1
		s := newStandIn(t, state, fakepg.Server{Rows: rows}, pgdata.Control{State: pgdata.StateShutDownInRecovery})
		c.act.Fence, c.act.Above, c.act.Taken = validFence(), 4, []events.HistoryLine{{Timeline: 1, LSN: 0xABC}}
		switch c.fails {
		case "veto":
			fakepg.Write(t, s.dir+"/veto", "")
		case "grant":
			c.act.Fence.Budget = 2 * time.Hour
		}
		var r events.Result
		err := s.promote(t.Context(), c.act, &r)
		if (err == nil) != c.promotes || (s.grant != keeper.Grant{}) != c.promotes || r.Obstacle != c.obstacle ||
			c.obstacle && !errors.Is(err, pgmgr.ErrRefused) {
			t.Errorf("%s: the keeper got %+v, obstacle: %t: %v", name, s.grant, r.Obstacle, err)
		}
		if !c.promotes {
			continue
		}
		want := keeper.Grant{Revision: 7, Deadline: c.act.Fence.Deadline, Budget: time.Minute, Config: 3}
		if s.grant != want || r.Timeline != 5 {
			t.Errorf("%s: promoted to timeline %d under %+v", name, r.Timeline, s.grant)
		}
		taken, _ := os.ReadFile(s.dir + "/data/pg_wal/00000002.history")
		if !s.has("ran") || !strings.Contains(string(taken), "0/ABC") || !s.has("data/pg_wal/00000004.history") || !s.has("run/archive-rule.sh") {
			t.Errorf("%s: pre_promote has not run, a timeline's number is not reserved, or the archive is not guarded", name)
		}
	}
}

func TestOnlyTheRecordedDataStartsAsAPrimary(t *testing.T) {
	late := validFence()
	late.Budget = 2 * time.Hour
	for name, c := range map[string]struct {
		act    fsm.StartPrimary
		starts bool
		has    events.LSN
	}{
		"as recorded":                {fsm.StartPrimary{Data: "id", Reach: walEnd, Fence: validFence()}, true, 0},
		"other data":                 {fsm.StartPrimary{Data: "other", Reach: walEnd, Fence: validFence()}, false, 0},
		"an older snapshot":          {fsm.StartPrimary{Data: "id", Reach: walEnd + 1, Fence: validFence()}, false, walEnd},
		"no time is left for a stop": {fsm.StartPrimary{Fence: late}, false, 0},
	} {
		s := newStandIn(t, &fsm.State{}, fakepg.Server{}, pgdata.Control{State: pgdata.StateShutDown})
		fakepg.Write(t, s.dir+"/data/pg_wal/archive_status/regent.id", "id a\n")
		s.refusal = keeper.ErrRefused // which ends the start
		var r events.Result
		if err := s.startPrimary(t.Context(), c.act, &r); err == nil || (s.grant.Revision == 7) != c.starts || r.Position != c.has {
			t.Errorf("%s: the keeper got %+v, and the WAL ends at %s: %v", name, s.grant, r.Position, err)
		}
	}
}
