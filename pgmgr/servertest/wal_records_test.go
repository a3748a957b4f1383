package servertest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

func TestWALIsReadAsPgWaldumpReadsIt(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	c, err := a.Control(a.ctx())
	a.must("read the control file", err)
	size := events.LSN(c.WALSegmentSize)
	path := func(at events.LSN) string { return a.Config().WALPath(c.WALFile(c.CheckpointTL, at)) }
	position := func(sql string) events.LSN {
		at, err := events.ParseLSN(a.sql(sql))
		a.must(sql, err)
		return at
	}
	long := fmt.Sprintf("SELECT pg_logical_emit_message(true, 'long', repeat('x', %d))", 2*c.WALSegmentSize)
	a.sql("SELECT pg_create_physical_replication_slot('all_wal', true)")
	from := position("SELECT pg_current_wal_flush_lsn()")
	a.sql("CREATE TABLE sizes AS SELECT repeat('x', n % 300) FROM generate_series(1, 5000) n")
	a.sql("SELECT pg_switch_wal()")
	cut := position(long)
	a.kill()
	a.must("lose the end of a record", os.Remove(path(cut))) // the next start overwrites it
	a.startPrimary()
	end := position(long)
	a.kill()

	var dump, complaint strings.Builder
	_, _ = a.RunTool(a.ctx(), pgmgr.Tool{ // the end of the WAL is an error
		Name: "pg_waldump", Args: []string{"--start=" + from.String(), path(from), path(end)}, Stdout: &dump, Stderr: &complaint,
	})
	var want, got []string
	printed := regexp.MustCompile(`lsn: (\S+), prev \S+ desc: (\S+)`)
	for line := range strings.Lines(dump.String()) {
		if found := printed.FindStringSubmatch(line); found != nil {
			at, _ := events.ParseLSN(found[1])
			want = append(want, fmt.Sprint(at, found[2] == "COMMIT", found[2] == "CHECKPOINT_SHUTDOWN"))
		}
	}
	a.wrapped("pg_waldump", "exit 127")
	wal := walread.WAL{Dir: a.Config().WALPath(""), Control: c, Timeline: c.CheckpointTL}
	a.must("scan", wal.Scan(a.ctx(), from, func(r walread.Record) bool {
		got = append(got, fmt.Sprint(r.Start, r.Settles(), r.IsShutdown()))
		if found, err := a.WALRecordAt(a.ctx(), c, c.CheckpointTL, from); err != nil || found.Start != r.Start {
			t.Fatalf("the record after %s is at %s (%v), want %s", from, found.Start, err, r.Start)
		}
		from = r.Start + 1
		return true
	}))
	if !slices.Equal(got, want) || len(want) < 5000 {
		t.Fatalf("read %d records, up to %s, and pg_waldump %d: %s%s", len(got), from, len(want), &complaint,
			pgproc.LastLines(dump.String(), 10))
	}

	last, err := os.ReadFile(path(end))
	a.must("read the last segment", err)
	clear(last[end%size:])
	a.must("lose the last commit", os.WriteFile(path(end), last, 0o600))
	if got, _, err := a.CrashedLSN(a.ctx()); err != nil || got != end {
		t.Errorf("with a last record in three segments, the WAL ends at %s (%v), want %s", got, err, end)
	}
	last[(end-8)%size]++
	a.must("damage that record", os.WriteFile(path(end), last, 0o600))
	if got, _, err := a.CrashedLSN(a.ctx()); err != nil || got > end-2*size {
		t.Errorf("with a damaged record up to %s, the WAL ends at %s (%v)", end, got, err)
	}
	a.must("make it unreadable", os.Chmod(path(end), 0))
	if got, _, err := a.CrashedLSN(a.ctx()); err == nil {
		t.Errorf("with an unreadable segment, the WAL ends at %s", got)
	}

	c, err = a.Control(a.ctx())
	a.must("read the control file", err)
	a.must("encrypt", os.WriteFile(path(c.CheckpointLSN), bytes.Repeat([]byte("?"), c.WALSegmentSize), 0o600))
	if _, err := a.WALRecordAt(a.ctx(), c, c.CheckpointTL, c.CheckpointLSN); !errors.Is(err, pgmgr.ErrUnavailable) {
		t.Errorf("WAL in an unknown format, without pg_waldump: %v", err)
	}
}

func TestWALThatARecoveryHasLeftOutDoesNotCount(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.sql("SELECT pg_wal_replay_pause()")
	a.sql("CREATE TABLE kept ()")
	a.sql("SELECT pg_create_restore_point('before')")
	a.sql("SELECT pg_switch_wal()")
	a.sql("CREATE TABLE left_out ()")
	a.stop() // it waits until b has all WAL
	b.kill()
	const conf = "restore_command = false\nrecovery_target_name = before\nrecovery_target_action = promote\nhot_standby = off\n"
	cfg := b.Config()
	b.must("ask for a recovery", errors.Join(os.Rename(cfg.DataPath(pgmgr.StandbySignal), cfg.DataPath(pgmgr.RecoverySignal)),
		os.WriteFile(cfg.ConfFile(), []byte(conf), 0o600)))
	mustRun(t, cfg.Tool("postgres"), "--single", "-D", cfg.DataDir, "postgres")
	end, _, err := b.ShutdownLSN(b.ctx())
	b.must("find the shutdown checkpoint", err)
	c, err := b.Control(b.ctx())
	b.must("read the control file", err)
	next := end + events.LSN(c.WALSegmentSize) // PostgreSQL recycles its spare segments in the order of the directory
	b.must("recycle that one first", disk.ReplaceFile(a.Config().WALPath(c.WALFile(1, next)), cfg.WALPath(c.WALFile(2, next))))
	if held, err := pgmgr.ReadHeld(b.ctx(), cfg, cfg.DataDir); err != nil || held.Timeline != 2 || held.End != end {
		t.Errorf("the data holds %+v (%v), want WAL up to %s on timeline 2", held, err, end)
	}
}
