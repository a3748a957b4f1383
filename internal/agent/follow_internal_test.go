package agent

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// answerAsStandby12 answers each statement as a standby of PostgreSQL 12 answers the question for its upstream.
func answerAsStandby12(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	row := [][]byte{[]byte("t"), []byte("120003"), []byte("host=former"), {}, []byte("f"), []byte("f")}
	client := pgproto3.NewBackend(conn, conn)
	message, err := client.ReceiveStartupMessage()
	for ; err == nil; message, err = client.Receive() {
		switch message.(type) {
		case *pgproto3.StartupMessage:
			client.Send(&pgproto3.AuthenticationOk{})
		case *pgproto3.Query, *pgproto3.Sync:
			client.Send(&pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, len(row))})
			client.Send(&pgproto3.DataRow{Values: row})
			client.Send(&pgproto3.CommandComplete{})
		case *pgproto3.Terminate:
			return
		default:
			continue
		}
		client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = client.Flush() // a failure ends the next read
	}
}

// A vote relies on Certain reaching the server (S31), and a restart on the result naming the upstream.
func TestWhichRefusedFollowAsksForARestart(t *testing.T) {
	dir, err := os.MkdirTemp("", "f") // short, because it holds a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	log := slog.New(slog.DiscardHandler)
	pg, err := pgmgr.New(pgmgr.Config{
		Name: "a", BinDir: dir, DataDir: dir + "/data", RunDir: dir + "/run", Port: 1, UseUnixSocket: true,
		Parameters: map[string]string{"unix_socket_directories": dir},
		Superuser:  pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "replicator"},
	}, &askedKeeper{}, log)
	l, listenErr := net.Listen("unix", dir+"/.s.PGSQL.1")
	if err != nil || listenErr != nil {
		t.Fatal(err, listenErr)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer pg.Close(t.Context())
	defer func() { _ = l.Close() }() // it ends the loop
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			serving.Go(func() { answerAsStandby12(conn) })
		}
	})
	a := &Agent{opt: Options{Postgres: pg}, log: log}
	next := &events.Upstream{Name: "b", Host: dir, Port: 2}
	for act, want := range map[fsm.Follow]bool{{}: false, {Certain: true, Timeline: 2}: true, {Upstream: next}: true} {
		var r events.Result
		err := a.follow(t.Context(), act, &r)
		if !errors.Is(err, pgmgr.ErrRefused) || r.NeedsRestart != want || r.Upstream != act.Upstream {
			t.Errorf("%+v: needs a restart: %t, for %v: %v", act, r.NeedsRestart, r.Upstream, err)
		}
	}
}

// The upstream's timeline 2 began at 0/10. One fake server stands for it, and for the standby.
func TestAStandbyFollowsOnlyOnTheTimelineThatWasChecked(t *testing.T) {
	for name, c := range map[string]struct {
		checked, is events.Timeline
		began, want string
	}{
		"the same timeline":          {2, 2, "0/10", ""},
		"another with that number":   {2, 2, "0/11", "branched off at another position"},
		"it has gone on meanwhile":   {2, 3, "0/10", "was checked for timeline 2"},
		"none had to be checked":     {0, 3, "0/11", ""},
		"the standby doesn't answer": {2, 0, "0/10", ""},
	} {
		rows := map[string][]string{"EXECUTE regent_": nil}
		if c.is != 0 {
			rows["EXECUTE regent_"] = []string{fmt.Sprintf(`{"recovering": true, "recovery_timeline": %d}`, c.is)}
		}
		server := fakepg.Server{System: fakepg.System, Timeline: 2, History: "1\t0/10\n", Recovering: true, Rows: rows}
		s := newStandIn(t, &fsm.State{}, server, pgdata.Control{State: pgdata.StateShutDownInRecovery})
		fakepg.Write(t, s.dir+"/data/pg_wal/00000002.history", "1\t"+c.began+"\n")
		var r events.Result
		next := &events.Upstream{Name: "b", Host: s.dir, Port: 5432}
		err := s.follow(t.Context(), fsm.Follow{Upstream: next, Timeline: c.checked}, &r)
		if tried := r.Upstream == next; tried != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: tried: %t: %v", name, tried, err)
		}
		if d := r.Divergence; c.began == "0/11" && c.want != "" && (d == nil || !strings.Contains(d.Why, c.want) || d.LocalTimeline != 2) {
			t.Errorf("%s: the divergence is %+v", name, d)
		}
	}
}
