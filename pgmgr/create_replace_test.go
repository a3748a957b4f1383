package pgmgr

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

type runningServer struct{ Postmaster }

func (runningServer) Status(context.Context) (keeper.Status, error) {
	return keeper.Status{Alive: true}, nil
}

const unarchived = "000000010000000000000003"

// replaced is a former primary with one segment that is not archived. Its upstream has forked from it in segment 5. Each way to
// copy that fails at once, so what is left shows what was deleted before.
type replaced struct {
	*Manager
	dir      string
	cfg      Config
	upstream fakepg.Server
	options  CloneOptions
	keeper   Postmaster
}

func newReplaced(t *testing.T, change func(*replaced)) *replaced {
	dir, err := os.MkdirTemp("", "c") // short, because it holds a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // the gate reports what is left
	login := Credentials{Username: "postgres"}
	r := &replaced{dir: dir, keeper: noServer{}, options: CloneOptions{Replace: true, Cause: events.ReplaceRequested}}
	r.upstream = fakepg.Server{System: fakepg.System, Timeline: 2, Position: 6 * fakepg.SegmentSize, History: "1\t0/5000028\tx\n"}
	r.cfg = Config{
		BinDir: dir, DataDir: dir + "/data", RunDir: dir + "/run", Name: "n", Port: 1, Superuser: login, Replication: login, UseUnixSocket: true,
		Parameters: map[string]string{"unix_socket_directories": dir, "archive_mode": "on"},
	}
	fakepg.Controldata(t, dir, pgdata.Control{State: pgdata.StateShutDownInRecovery, CheckpointTL: 1, RedoLSN: 4 * fakepg.SegmentSize})
	for name, content := range map[string]string{
		"postgres": "#!/bin/sh\necho 'postgres (PostgreSQL) 15.4'", "data/PG_VERSION": "15", "data/" + LiveControl: "", "data/base/1/1": "",
		"data/postmaster.opts": "", "data/pg_wal/archive_status/" + unarchived + ".ready": "",
		"data/pg_wal/" + unarchived: fakepg.Segment(1, 3*fakepg.SegmentSize),
	} {
		fakepg.Write(t, dir+"/"+name, content)
	}
	change(r)
	m, err := New(r.cfg, r.keeper, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	r.Manager = m
	if r.upstream.System != "" {
		r.upstream.Listen(t, dir)
	}
	return r
}

func (r *replaced) source() events.Upstream {
	return events.Upstream{Name: "b", Host: r.dir, Port: 5432}
}

// left names what exists.
func (r *replaced) left() string {
	var names []string
	for name, path := range map[string]string{
		"data": r.cfg.DataPath("base/1/1"), "wal": r.cfg.WALPath(unarchived), "opts": r.cfg.DataPath(PostmasterOpts),
		"spooled": SpoolPath(r.cfg, SpoolQueue, unarchived), "marker": r.MarkerPath(), "outside": r.dir + "/wal/" + unarchived,
	} {
		if _, err := os.Lstat(path); err == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestWhatACopyChecksAndSavesBeforeItDeletes(t *testing.T) {
	const untouched = "data opts wal"
	method := func(keepData bool) []Method {
		return []Method{{Name: "m", Command: "false", KeepData: keepData}}
	}
	walDir := func(r *replaced, file string) {
		r.cfg.Basebackup = []Option{{Name: "waldir", Value: r.dir + "/wal"}}
		fakepg.Write(t, r.dir+"/wal/"+file, "")
	}
	for name, c := range map[string]struct {
		change        func(*replaced)
		left, refusal string
	}{
		"an operator asks":        {func(*replaced) {}, "spooled", ""},
		"nobody does":             {func(r *replaced) { r.options.Replace = false }, untouched, "isn't empty"},
		"the source is down":      {func(r *replaced) { r.upstream.System = "" }, untouched, "connect to b"},
		"it has another cluster":  {func(r *replaced) { r.upstream.System = "7000000002" }, untouched, "system identifier"},
		"that is the cause":       {func(r *replaced) { r.upstream.System, r.options.Cause = "7000000002", events.ReplaceOtherCluster }, "", ""},
		"the control file is bad": {func(r *replaced) { fakepg.Write(t, r.dir+"/control", "") }, "spooled", ""},
		"its WAL directory":       {func(r *replaced) { walDir(r, unarchived) }, "spooled", ""},
		"one with other files":    {func(r *replaced) { walDir(r, "photos") }, untouched, "isn't WAL"},
		"a method may use that":   {func(r *replaced) { walDir(r, "photos"); r.cfg.Copies = method(false) }, "spooled", ""},
		"unless it is left out": {func(r *replaced) {
			walDir(r, "photos")
			r.cfg.Copies, r.options.Direct = method(false), true
		}, untouched, "isn't WAL"},
		"or is not the standby cluster's": {func(r *replaced) {
			walDir(r, "photos")
			r.cfg.Copies, r.cfg.Standby = method(false), &StandbyCluster{}
		}, untouched, "isn't WAL"},
		"a method with keep_data": {func(r *replaced) { r.cfg.Copies = method(true) }, "data marker spooled", ""},
		"what the checkpoint needs stays for it": {func(r *replaced) {
			r.cfg.Copies = method(true)
			fakepg.Controldata(t, r.dir, pgdata.Control{State: pgdata.StateShutDownInRecovery, CheckpointTL: 1, RedoLSN: 3 * fakepg.SegmentSize})
		}, "data marker spooled wal", ""},
		"the data can follow": {func(r *replaced) { r.options.Cause = events.ReplaceDiverged }, untouched, "does not confirm"},
		"it was not rewound":  {func(r *replaced) { r.options.Cause = events.ReplaceRewound }, untouched, "does not confirm"},
		"it was": {func(r *replaced) {
			r.options.Cause = events.ReplaceRewound
			fakepg.Write(t, r.cfg.DataPath("backup_label.old"), "BACKUP METHOD: pg_rewind\n")
		}, "spooled", ""},
		"the primary has its WAL": {func(r *replaced) { r.options.Cause = events.ReplaceWALRemoved }, untouched, "may have the WAL"},
		"it has removed that": {func(r *replaced) { r.options.Cause, r.upstream.LacksWAL = events.ReplaceWALRemoved, true },
			"spooled", ""},
		"a tablespace holds other files": {func(r *replaced) { r.upstream.Tablespace = r.dir }, untouched, "may not be this member's"},
		"the check fails": {func(r *replaced) {
			r.options.Cause, r.options.Primary = events.ReplaceDiverged, &events.Upstream{Name: "c", Host: r.dir, Port: 1}
		}, untouched, "connect to c"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplaced(t, c.change)
			checked := r.CheckClone(t.Context(), r.source(), r.options)
			err := r.Clone(t.Context(), r.source(), r.options)
			if (checked == nil) != (c.refusal == "") || err == nil || !strings.Contains(err.Error(), c.refusal) || r.left() != c.left {
				t.Errorf("%q are left, want %q; the check: %v; the copy: %v", r.left(), c.left, checked, err)
			}
		})
	}
}

func TestACopyDoesNotBeginWhileWALOrAServerIsInTheWay(t *testing.T) {
	for want, change := range map[string]func(*replaced){
		"is running": func(r *replaced) { r.keeper = runningServer{} },
		"would be lost": func(r *replaced) {
			r.options.Primary = &events.Upstream{Name: "c", Host: r.dir, Port: 1} // nothing says which WAL survives
		},
		"list WAL": func(r *replaced) {
			r.cfg.Parameters["archive_mode"] = "off"
			fakepg.Write(t, r.cfg.WALPath("unarchived"), "")
		},
	} {
		r := newReplaced(t, change)
		if err := r.Clone(t.Context(), r.source(), r.options); err == nil || !strings.Contains(err.Error(), want) || r.left() != "data opts wal" {
			t.Errorf("%q are left after %v, want %q", r.left(), err, want)
		}
	}
}

func TestOnlyLeftoversAreDeletedForANewClusterOrAfterAFailure(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, own := range []bool{true, false} {
		for name, act := range map[string]func(*replaced) error{
			"marker":               func(r *replaced) error { return r.takeEmptyDir(t.Context(), "bootstrap", verbBootstrap) },
			"":                     func(r *replaced) error { return r.discard(t.Context(), "copy", nil) },
			"data marker opts wal": func(r *replaced) error { return r.discard(ended, "copy", nil) },
		} {
			r, want := newReplaced(t, func(*replaced) {}), "data opts wal"
			if own {
				want = name
				if err := r.markDiscarded(); err != nil {
					t.Fatal(err)
				}
			}
			if err := act(r); r.left() != want || (err != nil) != (!own && name == "marker") {
				t.Errorf("a marker: %t; %q are left, want %q: %v", own, r.left(), want, err)
			}
		}
	}
}

func TestTheMarkerNamesTheWayOfTheCopy(t *testing.T) {
	for want, method := range map[string]Method{VerbClone: {KeepData: true}, verbCopy: {Command: "restore"}} {
		r := newReplaced(t, func(*replaced) {})
		err := errors.Join(os.RemoveAll(r.cfg.DataDir), r.makeRoom(t.Context(), method, Copying{}))
		if k, _ := r.Marked(); err != nil || k.Verb != want || disk.Exists(r.cfg.DataDir) {
			t.Errorf("%+v, want %s: %v", k, want, err)
		}
	}
}

func TestDivergedWALIsSavedBeforeACopy(t *testing.T) {
	for verb, want := range map[string]bool{"": true, VerbRecover: true, VerbRewind: false, VerbClone: true} {
		r := newReplaced(t, func(r *replaced) {
			r.upstream.History = "1\t0/3000028\tx\n"
			fakepg.Write(t, r.cfg.WALPath(unarchived), fakepg.Segment(1, 3*fakepg.SegmentSize)+string(make([]byte, fakepg.BlockSize)))
		})
		if verb == VerbClone { // the files are not that clone's
			fakepg.Write(t, r.cfg.DataPath("regent.removed"), "")
		}
		if verb != "" && r.Mark(verb) != nil {
			t.Fatal("cannot write the marker")
		}
		err := r.Clone(t.Context(), r.source(), r.options)
		if saved, _ := filepath.Glob(r.dir + "/*/*/" + unarchived); (len(saved) > 0) != want || r.left() != "" {
			t.Errorf("with the marker %q, %v are saved and %q left: %v", verb, saved, r.left(), err)
		}
	}
}

func TestNoCopyOrBootstrapBeginsAfterAFailedStep(t *testing.T) {
	room := func(keepData bool) func(*replaced) error {
		return func(r *replaced) error {
			method := Method{Command: "restore", KeepData: keepData}
			return r.makeRoom(t.Context(), method, Copying{warrant: Warrant{Requested: true}})
		}
	}
	take := func(r *replaced) error { return r.takeEmptyDir(t.Context(), "bootstrap", verbBootstrap) }
	for name, act := range map[string]func(*replaced) error{"a copy": room(false), "one with keep_data": room(true), "a bootstrap": take} {
		r := newReplaced(t, func(r *replaced) { r.keeper = runningServer{} })
		if err := os.RemoveAll(r.cfg.DataDir); err != nil || act(r) == nil {
			t.Errorf("%s begins while a server runs on a deleted directory: %v", name, err)
		}
	}
	r := newReplaced(t, func(*replaced) {})
	if err := r.markDiscarded(); err != nil || procs.Failing("fsync", func() error { return take(r) }) == nil {
		t.Errorf("a bootstrap begins although the leftovers may come back: %v", err)
	}
	r = newReplaced(t, func(*replaced) {})
	lock := r.cfg.RunDir + "/archive.lock"
	if err := errors.Join(os.Remove(lock), os.Symlink("none/lock", lock)); err != nil || room(true)(r) == nil {
		t.Errorf("a method overwrites the data without a marker: %v", err)
	}
}
