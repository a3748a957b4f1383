package pgmgr

import (
	"context"
	"errors"
	"fmt"
)

const (
	syncWaitStatement = "regent_sync_wait"
	syncWaitSQL       = `SELECT pg_catalog.count(*) FROM pg_catalog.pg_stat_get_activity($1) WHERE wait_event = 'SyncRep'`
)

// seeSyncWait returns nil as soon as it has seen that backend wait for a synchronous standby. Observations go on meanwhile.
func (mo *Monitor) seeSyncWait(ctx context.Context, cfg Config, pid uint32) error {
	look := func(ctx context.Context) (waiting int, err error) {
		if mo.Conn == nil {
			return 0, mo.connect(ctx, cfg)
		}
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		err = mo.run(ctx, &waiting, syncWaitStatement, fmt.Sprint(pid))
		if mo.Conn.IsClosed() {
			mo.Conn = nil
		}
		return waiting, err
	}
	for ctx.Err() == nil {
		if waiting, err := inTurn(ctx, &mo.turn, look); waiting > 0 || err != nil {
			return err
		}
	}
	return errors.New("commits don't wait yet")
}
