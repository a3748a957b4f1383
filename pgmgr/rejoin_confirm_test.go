package pgmgr

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// These tests check that the facts on disk and at the primary reach the pure functions of package choice.

// standbyWithPrimary is a data directory on timeline 2, and a stand-in for its primary, which is further on that timeline.
type standbyWithPrimary struct {
	*Manager
	t       *testing.T
	primary events.Upstream
	// walRemoved is set if the primary refuses each request for WAL.
	walRemoved bool
}

const (
	primaryHistory = "1\t0/5000000\tno recovery target specified\n"
	standbyControl = `Database system identifier: 7000000001
Database cluster state: shut down in recovery
Latest checkpoint location: 0/7000028
Latest checkpoint's REDO location: 0/7000028
Latest checkpoint's TimeLineID: 2
Minimum recovery ending location: 0/7000100
Min recovery ending loc's timeline: 2
Backup start location: 0/0
wal_log_hints setting: on
Data page checksum version: 0
WAL block size: 8192
Bytes per WAL segment: 16777216
max_connections setting: 1
max_worker_processes setting: 1
max_wal_senders setting: 1
max_prepared_xacts setting: 1
max_locks_per_xact setting: 1
`
)

func newStandbyWithPrimary(t *testing.T, walRemoved bool) *standbyWithPrimary {
	dir, err := os.MkdirTemp("", "s") // short, because it holds a socket
	s := &standbyWithPrimary{t: t, primary: events.Upstream{Name: "b", Host: dir, Port: 1}, walRemoved: walRemoved}
	s.must(err)
	t.Cleanup(func() { s.must(os.RemoveAll(dir)) })
	login := Credentials{Username: "postgres"}
	m := Offline(Config{
		DataDir: dir + "/data", RunDir: dir + "/run", BinDir: dir, Superuser: login, Replication: login, UsePgRewind: true,
	}, slog.New(slog.DiscardHandler))
	m.Keeper = statusOnly{status: s.Status}
	s.Manager = m
	s.must(os.Mkdir(dir+"/run", 0o700))
	s.must(os.WriteFile(dir+"/pg_controldata", []byte("#!/bin/sh\nexec cat \"$2/control\"\n"), 0o700))
	s.write("control", standbyControl)
	s.write("PG_VERSION", "15\n")
	s.write(LiveControl, "any")
	s.write("pg_wal/00000002.history", primaryHistory)

	l, err := net.Listen("unix", dir+"/.s.PGSQL.1")
	s.must(err)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close() // it ends the loop
		serving.Wait()
	})
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			serving.Go(func() { s.answerAsPrimary(conn) })
		}
	})
	return s
}

func (*standbyWithPrimary) Status(context.Context) (keeper.Status, error) {
	return keeper.Status{}, nil
}

func (s *standbyWithPrimary) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *standbyWithPrimary) write(name, content string) {
	path := s.Config().DataPath(name)
	s.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)))
}

func (s *standbyWithPrimary) answerAsPrimary(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	client := pgproto3.NewBackend(conn, conn)
	row := func(values ...[]byte) {
		client.Send(&pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, len(values))})
		client.Send(&pgproto3.DataRow{Values: values})
		client.Send(&pgproto3.CommandComplete{})
	}
	_, err := client.ReceiveStartupMessage()
	client.Send(&pgproto3.AuthenticationOk{})
	client.Send(&pgproto3.ParameterStatus{Name: "in_hot_standby", Value: "off"})
	for err == nil {
		client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		err = client.Flush()
		message, _ := client.Receive() // nil once the client has left
		switch query, is := message.(*pgproto3.Query); {
		case !is:
			return
		case query.String == "IDENTIFY_SYSTEM":
			row([]byte("7000000001"), []byte("2"), []byte("0/9000000"))
		case strings.HasPrefix(query.String, "TIMELINE_HISTORY"):
			row([]byte("00000002.history"), []byte(primaryHistory))
		case s.walRemoved:
			client.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Code: CodeUndefinedFile})
		}
	}
}

func TestADeletionNeedsItsCauseInTheFilesOrAtThePrimary(t *testing.T) {
	const rewindLabel = "START WAL LOCATION: 0/7000028\nBACKUP METHOD: pg_rewind\n"
	for name, c := range map[string]struct {
		cause      events.ReplaceCause
		walRemoved bool
		label      string
		want       error
	}{
		"the primary has removed the WAL": {events.ReplaceWALRemoved, true, "", nil},
		"the primary still has the WAL":   {events.ReplaceWALRemoved, false, "", ErrRefused},
		"pg_rewind has made the data":     {events.ReplaceRewound, false, rewindLabel, nil},
		"the data was never rewound":      {events.ReplaceRewound, true, "", ErrRefused},
		"the data has not diverged":       {events.ReplaceDiverged, true, rewindLabel, ErrRefused},
	} {
		s := newStandbyWithPrimary(t, c.walRemoved)
		if c.label != "" {
			s.write(BackupLabel, c.label)
		}
		if err := s.confirmCause(t.Context(), c.cause, s.primary); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// pg_rewind would report success, and leave corrupt data.
func TestAnotherTimelineOfTheSameNumberIsNotRewound(t *testing.T) {
	s := newStandbyWithPrimary(t, true)
	s.write("pg_wal/00000002.history", strings.Replace(primaryHistory, "0/5000000", "0/6000000", 1))
	if d, err := s.Judge(t.Context(), s.primary); err != nil || d.Verdict != events.VerdictClone {
		t.Errorf("got %+v, %v", d, err)
	}
}

func TestTheMarkerOfARewindIsNoEvidenceAgainstOtherFiles(t *testing.T) {
	s := newStandbyWithPrimary(t, false)
	s.must(s.Mark(VerbRewind))
	s.must(s.confirmCause(t.Context(), events.ReplaceDiverged, s.primary))
	s.must(os.Remove(s.Config().DataPath(LiveControl))) // as when an operator has begun to restore a backup
	if err := s.confirmCause(t.Context(), events.ReplaceDiverged, s.primary); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v", err)
	}
}
