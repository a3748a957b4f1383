package livetest

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// consume streams from the primary like a client that answers every keepalive and never confirms anything new, as
// change-data-capture tools do. PostgreSQL waits for such a client for ever when it shuts down.
func (c *cluster) consume(logical bool) {
	c.T.Helper()
	cfg, err := pgconn.ParseConfig(c.Leader.DSN())
	c.Must(err)
	cfg.RuntimeParams["replication"], cfg.RuntimeParams["application_name"] = "database", "consumer"
	conn, err := pgconn.ConnectConfig(c.Ctx, cfg)
	c.Must(err)
	var at string
	c.Must(c.Leader.Look(c.Ctx, &at, "SELECT pg_current_wal_flush_lsn()::text"))
	var high, low uint64
	_, err = fmt.Sscanf(at, "%X/%X", &high, &low)
	c.Must(err)
	command := "START_REPLICATION " + at
	if logical {
		_, err = conn.Exec(c.Ctx, "CREATE_REPLICATION_SLOT consumer TEMPORARY LOGICAL pgoutput").ReadAll()
		c.Must(err)
		command = "START_REPLICATION SLOT consumer LOGICAL 0/0 (proto_version '1', publication_names 'everything')"
	}
	conn.Frontend().Send(&pgproto3.Query{String: command})
	c.Must(conn.Frontend().Flush())
	status := []byte{'r'}
	for range 3 { // written, flushed, applied
		status = binary.BigEndian.AppendUint64(status, high<<32|low)
	}
	status = append(status, make([]byte, 9)...) // no time, no request for a reply
	ctx, cancel := context.WithCancel(c.Ctx)
	var running sync.WaitGroup
	running.Go(func() {
		defer func() { _ = conn.Close(ctx) }()
		for {
			msg, err := conn.ReceiveMessage(ctx)
			if err != nil {
				return
			}
			if data, ok := msg.(*pgproto3.CopyData); ok && data.Data[0] == 'k' {
				conn.Frontend().Send(&pgproto3.CopyData{Data: status})
				_ = conn.Frontend().Flush() // the next read fails too
			}
		}
	})
	c.T.Cleanup(func() { cancel(); running.Wait() })
	c.Await("the consumer streams", func() bool {
		return c.Holds(c.Leader, "SELECT count(*) = 1 FROM pg_stat_replication WHERE application_name = 'consumer' AND state = 'streaming'")
	})
}

// startLogical starts a cluster of two whose primary publishes all tables.
func startLogical(t *testing.T, parameters string) *cluster {
	t.Helper()
	c := start(t, sandbox.Options{Nodes: 2, Shared: shortStopWait})
	c.Must(c.Leader.PatchConfig(c.Ctx, `{"postgresql": {"parameters": {"wal_level": "logical"`+parameters+`}}}`))
	for _, n := range c.Nodes() {
		c.Await(n.Name()+" needs a restart", func() bool {
			return c.Holds(n, "SELECT pending_restart FROM pg_settings WHERE name = 'wal_level'")
		})
	}
	c.Regent(c.Leader, "Success", "restart", "demo", "--force")
	c.Whole()
	c.exec(c.Leader, "CREATE PUBLICATION everything FOR ALL TABLES")
	return c
}

// The consumer's walsender is terminated and the standby's is not, so the shutdown is clean and the standby has its end.
func TestAConsumerThatConfirmsNothingHoldsUpNoPlannedStop(t *testing.T) {
	for _, titles := range []string{"on", "off"} {
		t.Run("update_process_title="+titles, func(t *testing.T) {
			if titles == "off" {
				testset.OnlyAll(t)
			}
			c := startLogical(t, `, "update_process_title": "`+titles+`"`)
			w := c.write()
			ends := func(want string, args ...string) {
				t.Helper()
				w.keepsWriting()
				began, done := time.Now(), make(chan string, 1)
				wait := c.meanwhile(args...)
				go func() { done <- wait() }()
				c.Await(args[0]+" ends", func() bool { return len(done) > 0 })
				if out := <-done; !strings.Contains(out, want) {
					t.Fatalf("%s:\n%s", args[0], out)
				}
				t.Logf("%s took %s", args[0], time.Since(began).Round(time.Millisecond))
				c.Whole()
			}
			c.consume(true)
			ends("Successfully switched over", "switchover", "--force")
			c.consume(true)
			ends("Success: restart", "restart", "demo", c.Leader.Name(), "--force")
			c.consume(false)
			ends("Successfully switched over", "switchover", "--force")

			c.consume(true)
			w.keepsWriting()
			c.Must(c.Leader.StopAgent(c.Ctx))
			w.lostNothing(c.Standbys()[0])
			for _, n := range c.Nodes() {
				if log := c.ServerLog(n); strings.Contains(log, "immediate shutdown") {
					t.Errorf("%s was not shut down cleanly:\n%s", n.Name(), log)
				}
			}
		})
	}
}
