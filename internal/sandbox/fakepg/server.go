// Package fakepg stands in for PostgreSQL in tests of decisions. It makes the few answers and files that those read.
package fakepg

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

// Server answers the questions that an agent has for an upstream, and for its own archiver. Any other query has no rows.
type Server struct {
	System   events.SystemID
	Timeline events.Timeline
	Position events.LSN
	// History is the content of the timeline's history file.
	History    string
	Recovering bool
	// Failed is the file at which the archiver has failed.
	Failed string
	// Tablespace is the location of one, or "". LacksWAL makes each request for WAL fail as for a removed segment.
	Tablespace string
	LacksWAL   bool
	// Rows has the row for a query that contains the key. Such a query fails if the row is nil.
	Rows map[string][]string
}

// Listen serves the socket of port 5432 in a directory, until the test ends.
func (s Server) Listen(t testing.TB, dir string) {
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

func (s Server) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	client, statements := pgproto3.NewBackend(conn, conn), map[string]string{}
	_, err := client.ReceiveStartupMessage()
	client.Send(&pgproto3.AuthenticationOk{})
	client.Send(&pgproto3.ParameterStatus{Name: "in_hot_standby", Value: map[bool]string{true: "on", false: "off"}[s.Recovering]})
	for client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'}); err == nil && client.Flush() == nil; {
		var message pgproto3.FrontendMessage
		switch message, err = client.Receive(); message := message.(type) {
		case *pgproto3.Query:
			s.answer(client, message.String)
			client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		case *pgproto3.Parse:
			statements[message.Name] = message.Query
		case *pgproto3.Bind:
			s.answer(client, statements[message.PreparedStatement])
		case *pgproto3.Sync:
			client.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		}
	}
}

func (s Server) answer(client *pgproto3.Backend, sql string) {
	var row [][]byte
	for part, values := range s.Rows {
		if !strings.Contains(sql, part) {
			continue
		}
		if values == nil {
			client.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Code: "XX000"})
			return
		}
		for _, value := range values {
			row = append(row, []byte(value))
		}
	}
	switch {
	case sql == "IDENTIFY_SYSTEM":
		row = [][]byte{[]byte(s.System), []byte(strconv.Itoa(int(s.Timeline))), []byte(s.Position.String())}
	case strings.HasPrefix(sql, "TIMELINE_HISTORY"):
		row = [][]byte{[]byte(pgdata.HistoryFile(s.Timeline)), []byte(s.History)}
	case strings.HasPrefix(sql, "START_REPLICATION") && s.LacksWAL:
		client.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Code: "58P01"})
		return
	case strings.Contains(sql, "pg_tablespace_location") && s.Tablespace != "":
		row = [][]byte{[]byte(s.Tablespace)}
	case sql == "SELECT 1 WHERE pg_catalog.pg_is_in_recovery()" && s.Recovering:
		row = [][]byte{[]byte("1")}
	case strings.Contains(sql, "last_failed_wal") && s.Failed != "":
		row = [][]byte{[]byte(s.Failed)}
	}
	client.Send(&pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, len(row))})
	if row != nil {
		client.Send(&pgproto3.DataRow{Values: row})
	}
	client.Send(&pgproto3.CommandComplete{})
}
