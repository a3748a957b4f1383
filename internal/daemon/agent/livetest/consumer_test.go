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

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// consume streams from the primary like a client that answers every keepalive and never confirms anything new, as
// change-data-capture tools do. PostgreSQL waits for such a client for ever when it shuts down.
func (c *cluster) consume(logical bool) {
	c.t.Helper()
	cfg, err := pgconn.ParseConfig(c.primary.DSN())
	c.must(err)
	cfg.RuntimeParams["replication"], cfg.RuntimeParams["application_name"] = "database", "consumer"
	conn, err := pgconn.ConnectConfig(c.ctx, cfg)
	c.must(err)
	var at string
	c.must(c.primary.Look(c.ctx, &at, "SELECT pg_current_wal_flush_lsn()::text"))
	var high, low uint64
	_, err = fmt.Sscanf(at, "%X/%X", &high, &low)
	c.must(err)
	command := "START_REPLICATION " + at
	if logical {
		_, err = conn.Exec(c.ctx, "CREATE_REPLICATION_SLOT consumer TEMPORARY LOGICAL pgoutput").ReadAll()
		c.must(err)
		command = "START_REPLICATION SLOT consumer LOGICAL 0/0 (proto_version '1', publication_names 'everything')"
	}
	conn.Frontend().Send(&pgproto3.Query{String: command})
	c.must(conn.Frontend().Flush())
	status := []byte{'r'}
	for range 3 { // written, flushed, applied
		status = binary.BigEndian.AppendUint64(status, high<<32|low)
	}
	status = append(status, make([]byte, 9)...) // no time, no request for a reply
	ctx, cancel := context.WithCancel(c.ctx)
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
	c.t.Cleanup(func() { cancel(); running.Wait() })
	c.await("the consumer streams", func() bool {
		return c.holds(c.primary, "SELECT count(*) = 1 FROM pg_stat_replication WHERE application_name = 'consumer' AND state = 'streaming'")
	})
}

// startLogical starts a cluster of two whose primary publishes all tables.
func startLogical(t *testing.T, parameters string) *cluster {
	t.Helper()
	c := start(t, sandbox.Options{Nodes: 2, Shared: shortStopWait})
	c.must(c.primary.PatchConfig(c.ctx, `{"postgresql": {"parameters": {"wal_level": "logical"`+parameters+`}}}`))
	for _, n := range c.Nodes() {
		c.await(n.Name()+" needs a restart", func() bool {
			return c.holds(n, "SELECT pending_restart FROM pg_settings WHERE name = 'wal_level'")
		})
	}
	c.regent("Success", "restart", "demo", "--force")
	c.whole()
	c.exec(c.primary, "CREATE PUBLICATION everything FOR ALL TABLES")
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
				c.await(args[0]+" ends", func() bool { return len(done) > 0 })
				if out := <-done; !strings.Contains(out, want) {
					t.Fatalf("%s:\n%s", args[0], out)
				}
				t.Logf("%s took %s", args[0], time.Since(began).Round(time.Millisecond))
				c.whole()
			}
			c.consume(true)
			ends("Successfully switched over", "switchover", "--force")
			c.consume(true)
			ends("Success: restart", "restart", "demo", c.primary.Name(), "--force")
			c.consume(false)
			ends("Successfully switched over", "switchover", "--force")

			c.consume(true)
			w.keepsWriting()
			c.must(c.primary.StopAgent(c.ctx))
			w.lostNothing(c.standbys()[0])
			for _, n := range c.Nodes() {
				if log := c.serverLog(n); strings.Contains(log, "immediate shutdown") {
					t.Errorf("%s was not shut down cleanly:\n%s", n.Name(), log)
				}
			}
		})
	}
}
