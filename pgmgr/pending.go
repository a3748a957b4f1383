package pgmgr

import (
	"context"
	"encoding/json"
	"errors"
	"maps"

	"github.com/jackc/pgx/v5/pgconn"
)

// change is a parameter change that needs a restart, in Patroni's format. The new value is "?" if it is unknown.
type change struct {
	Old string `json:"old_value"`
	New string `json:"new_value"`
}

// changes maps parameter names to their pending changes.
type changes map[string]change

// pendingSQL lists the changes that need a restart: the current value with its unit, and the last value in the files.
// Not every role may read pg_file_settings. If files is false, the new value is null.
func pendingSQL(files bool) string {
	next, undone := "NULL", "false"
	if files {
		next = "(SELECT f.setting FROM pg_catalog.pg_file_settings f WHERE pg_catalog.lower(f.name) = s.name ORDER BY f.seqno DESC LIMIT 1)"
		// PostgreSQL leaves the flag set when a line that was added is removed again.
		undone = "s.source = 'default' AND " + next + " IS NULL"
	}
	return `SELECT name, pg_catalog.current_setting(name), ` + next +
		` FROM pg_catalog.pg_settings s WHERE NOT (` + undone + `) AND ` + pendingWhere
}

// pendingWhere leaves out what the agent itself changes with a member's role.
const pendingWhere = `pending_restart
       AND name NOT IN ('hot_standby', 'restore_command', 'primary_conninfo', 'primary_slot_name', 'data_directory')
       AND name NOT LIKE 'recovery\_target%'`

// askPending reads the changes that wait for a restart.
func askPending(ctx context.Context, conn *pgconn.PgConn) (changes, error) {
	result := conn.ExecParams(ctx, pendingSQL(true), nil, nil, nil, nil).Read()
	if result.Err != nil && sqlCode(result.Err) != "" {
		result = conn.ExecParams(ctx, pendingSQL(false), nil, nil, nil, nil).Read()
	}
	if result.Err != nil {
		return nil, result.Err
	}
	out := changes{}
	for _, row := range result.Rows {
		if len(row) != 3 {
			return nil, errors.New("read pg_settings: expected three columns")
		}
		c := change{Old: string(row[1]), New: "?"}
		if row[2] != nil {
			c.New = string(row[2])
		}
		out[string(row[0])] = c
	}
	return out, nil
}

// and merges in the parameters that a standby had to raise. If both have a parameter, the entry of c wins.
func (c changes) and(raised changes) changes {
	out := changes{}
	maps.Copy(out, raised)
	maps.Copy(out, c)
	return out
}

// document returns the JSON that is published, or nil if no change is pending.
func (c changes) document() json.RawMessage {
	if len(c) == 0 {
		return nil
	}
	b, err := json.Marshal(c)
	if err != nil {
		return nil // strings always can be encoded
	}
	return b
}
