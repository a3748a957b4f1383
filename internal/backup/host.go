package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// These limit a question to PostgreSQL, and a checkpoint.
const (
	askWithin        = 30 * time.Second
	checkpointWithin = 30 * time.Minute
)

// server is what this host's PostgreSQL says of itself. A standby leaves LSN and WAL empty.
type server struct {
	Standby bool
	System  events.SystemID
	LSN     events.LSN
	// WAL is the name of the current WAL file.
	WAL string
	// Checkpointed is the timeline of the last checkpoint.
	Checkpointed events.Timeline
}

const serverQuery = `SELECT json_build_object('standby', pg_is_in_recovery(), 'system', system_identifier::text,
 'lsn', CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() - '0/0' END,
 'wal', CASE WHEN NOT pg_is_in_recovery() THEN pg_walfile_name(pg_current_wal_lsn()) END,
 'checkpointed', timeline_id) FROM pg_control_system(), pg_control_checkpoint()`

func (s server) timeline() events.Timeline {
	n, _ := strconv.ParseUint(s.WAL[:min(len(s.WAL), 8)], 16, 32) // 0 is unknown
	return events.Timeline(n)
}

// dynamic returns the dynamic configuration from its copy in the data directory, or else the file's first one.
func (j *job) dynamic() []byte {
	if raw, err := os.ReadFile(filepath.Join(j.config.Postgres.DataDir, "patroni.dynamic.json")); err == nil && json.Valid(raw) {
		return raw
	}
	return j.config.Bootstrap.DCS
}

// query logs in as the agent does.
func (j *job) query(ctx context.Context, sql string) (string, error) {
	d, _ := config.ParseDynamic(j.dynamic()) // invalid values get their defaults, as in the agent
	set, _ := config.Effective(j.config, d, 0)
	cfg := set.Postgres.ForInspection()
	if me, err := user.Current(); err == nil && set.Postgres.Superuser.Username == "" {
		cfg.Superuser.Username = me.Username
	}
	return pgmgr.Inspect(ctx, cfg, nil, sql)
}

// finishPromotion hurries the first checkpoint of a new primary, which may take minutes. Until then the control file has the
// former timeline, and pgBackRest refuses the backup.
func (j *job) finishPromotion(ctx context.Context, s server) {
	if s.Checkpointed == s.timeline() {
		return
	}
	j.app.Println("Waiting for the first checkpoint after the promotion.")
	limited, cancel := context.WithTimeout(ctx, checkpointWithin)
	defer cancel()
	_, err := j.query(limited, "CHECKPOINT") // it returns no row, which counts as an error
	if now, _ := j.askServer(ctx); now.Checkpointed != s.timeline() {
		j.app.Errorf("Warning: that checkpoint has not ended, so the backup may fail: %v\n", err)
	}
}

func (j *job) askServer(ctx context.Context) (s server, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	text, err := j.query(ctx, serverQuery)
	if err == nil {
		err = json.Unmarshal([]byte(text), &s)
	}
	return s, err
}

func (j *job) prepare() error {
	if err := j.load(); err != nil {
		return err
	}
	return BecomeOwner(j.config.Postgres.DataDir, "")
}

// lock waits for any other `regent backup` of this member.
func (j *job) lock(ctx context.Context) (unlock func(), err error) {
	f, err := os.OpenFile(filepath.Join(j.config.Regent.RunDir, "backup.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w: run this as the owner of the data directory, on a host whose agent has been started", err)
	}
	unlock = func() { _ = f.Close() } // nothing was written, and it may be called twice
	for first := true; ; first = false {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if errors.Is(err, syscall.EWOULDBLOCK) {
			if first {
				j.app.Println("Waiting for another backup on this host to end.")
			}
			if err = routines.Wait(ctx, j.poll); err == nil {
				continue
			}
		}
		if err != nil {
			unlock()
			return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
		return unlock, nil
	}
}
