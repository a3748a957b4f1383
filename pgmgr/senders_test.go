package pgmgr

import (
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestAStopDoesNotWaitForAConsumerWhoseSlotTheSuccessorHas(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("wal_level", "logical")
	a.startPrimary().sql("SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
	s := session.Local(a.config(), "consumer")
	s.Params = map[string]string{"replication": "database"}
	consumer, err := s.Connect(a.ctx())
	a.must("log in", err)
	defer session.HangUp(consumer)
	consumer.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION SLOT cdc LOGICAL 0/0"})
	a.must("start to consume", consumer.Frontend().Flush()) // it never confirms
	a.insert(1)
	a.eventually("the slot is in use", func() error {
		if a.sql("SELECT active FROM pg_replication_slots") != "t" {
			return errors.New("not yet")
		}
		return nil
	})
	a.must("stop", a.Stop(a.ctx(), StopOptions{Checkpoint: true, Prepared: true, ImmediateAfter: time.Hour, Resumable: []string{"cdc"}}))
	if state := a.observe().Data.ControlState; state != pgdata.StateShutDown {
		t.Errorf("the shutdown was not clean: %s", state)
	}
}
