package pgmgr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
)

// A VACUUM FULL of a catalog leaves mappings, without which no earlier change can be decoded. A standby replays them, but
// each restartpoint removes those that none of its slots needs. A copy that waits for the restart doesn't count yet.

func listMappings(ctx context.Context, there *pgconn.PgConn) ([]string, error) {
	names, err := QueryColumn(ctx, there, "SELECT pg_catalog.pg_ls_dir($1, false, false)", mappingsDir)
	if err != nil {
		return nil, fmt.Errorf("list the primary's mappings: %w", err)
	}
	return names, nil
}

// rewrittenAt returns where the rewrite of a mapping began, or 0 for the name of any other file.
func rewrittenAt(name string) events.LSN {
	var database, relation, high, low uint32
	if _, err := fmt.Sscanf(name, "map-%x-%x-%X_%X-", &database, &relation, &high, &low); err != nil {
		return 0
	}
	return events.LSN(high)<<32 | events.LSN(low)
}

// completeMappings gets back the mappings that this standby has removed between the fetch of a copy and its installation.
// Rewrites that it has not begun to replay are left to the replay: after a promotion, their transaction ids would be used again.
func completeMappings(ctx context.Context, c Config, here, there *pgconn.PgConn, slot string) error {
	r, err := QueryRow(ctx, here, `SELECT restart_lsn, pg_catalog.pg_last_wal_replay_lsn() FROM pg_catalog.pg_replication_slots
		WHERE slot_name = $1 AND restart_lsn IS NOT NULL AND pg_catalog.pg_is_in_recovery()`, slot)
	if errors.Is(err, ErrNoRow) {
		return nil
	} else if err != nil {
		return err
	}
	from, errFrom := events.ParseLSN(r[0])
	replayed, errReplayed := events.ParseLSN(r[1])
	names, err := listMappings(ctx, there)
	if err = errors.Join(errFrom, errReplayed, err); err != nil {
		return err
	}
	for _, name := range names {
		if at := rewrittenAt(name); at < from || at > replayed {
			continue
		}
		content, err := readRemote(ctx, there, mappingsDir+"/"+name)
		if err == nil {
			err = writeMapping(c, name, content)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeMapping writes in place and cuts nothing off, because the replay may be writing the same bytes, and more.
func writeMapping(c Config, name string, content []byte) error {
	path := c.DataPath(mappingsDir + "/" + name)
	if have, err := os.ReadFile(path); err == nil && bytes.HasPrefix(have, content) {
		return nil
	}
	dir, err := os.Stat(c.DataPath(mappingsDir))
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, dir.Mode().Perm()&0o640)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return errors.Join(err, file.Sync(), file.Close(), atomicfile.SyncDir(c.DataPath(mappingsDir)))
}
