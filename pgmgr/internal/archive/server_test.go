package archive

import (
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// server answers the few questions that this package has for the local server and for an upstream, whose WAL ends in segment 7.
type server struct {
	system     string
	timeline   events.Timeline
	recovering bool
	// skips is true if the upstream's timeline has forked from timeline 1.
	skips bool
	// failed is the file at which the archiver has failed.
	failed string
}

func (s server) listen(t *testing.T, dir string) {
	l, err := net.Listen("unix", dir+"/.s.PGSQL.5432")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close() // it ends the loop
		serving.Wait()
	})
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			serving.Go(func() { s.serve(conn) })
		}
	})
}

func (s server) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	client := pgproto3.NewBackend(conn, conn)
	_, err := client.ReceiveStartupMessage()
	client.Send(&pgproto3.AuthenticationOk{})
	client.Send(&pgproto3.ParameterStatus{Name: "in_hot_standby", Value: map[bool]string{true: "on", false: "off"}[s.recovering]})
	for client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'}); err == nil && client.Flush() == nil; {
		var message pgproto3.FrontendMessage
		switch message, err = client.Receive(); message := message.(type) {
		case *pgproto3.Query:
			s.answer(client, message.String)
			client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		case *pgproto3.Parse:
			s.answer(client, message.Query)
		case *pgproto3.Sync:
			client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		}
	}
}

func (s server) answer(client *pgproto3.Backend, sql string) {
	var row [][]byte
	history := pgdata.HistoryFile(s.timeline)
	if s.skips {
		history = pgdata.HistoryFile(2)
	}
	switch {
	case sql == "IDENTIFY_SYSTEM":
		row = [][]byte{[]byte(s.system), []byte(strconv.Itoa(int(s.timeline))), []byte("0/7000050")}
	case strings.HasPrefix(sql, "TIMELINE_HISTORY"):
		row = [][]byte{[]byte(history), []byte(contentOf(history))}
	case strings.Contains(sql, "last_failed_wal") && s.failed != "":
		row = [][]byte{[]byte(s.failed)}
	}
	client.Send(&pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, len(row))})
	if row != nil {
		client.Send(&pgproto3.DataRow{Values: row})
	}
	client.Send(&pgproto3.CommandComplete{})
}
