package agent

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// cacheWithin limits how long the agent waits for patroni.dynamic.json when it starts or stops.
	cacheWithin = 2 * time.Second
	// confWithin is the same for postgresql.conf.
	confWithin = time.Second
	// cacheRetry is the minimum time between two attempts to write the file.
	cacheRetry = time.Second
)

// onVolume runs call, and waits for it until grace after ctx has ended. Then it abandons the call, because I/O on a
// hanging volume cannot be interrupted.
func onVolume[T any](ctx context.Context, grace time.Duration, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := call()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
	}
	select {
	case r := <-done:
		return r.value, r.err
	case <-time.After(grace):
		return *new(T), fmt.Errorf("wait for the data volume: %w", context.Cause(ctx))
	}
}

// readCache reads patroni.dynamic.json before the first step. It returns nil if the file's content is unknown.
func (a *Agent) readCache(ctx context.Context) *events.ConfigCache {
	ctx, cancel := context.WithTimeout(ctx, cacheWithin)
	defer cancel()
	found, err := onVolume(ctx, 0, a.opt.Postgres.ReadCache)
	if err != nil {
		a.log.Warn("patroni.dynamic.json is ignored; the dynamic configuration comes from the store, else from the journal, "+
			"else from bootstrap.dcs", "err", err)
	}
	return found
}

// readServerConf reads postgresql.conf before this run can have changed it. If the dynamic configuration is invalid, that
// file may be the only record of what the server runs with.
func (a *Agent) readServerConf(ctx context.Context, pg pgmgr.Config) {
	ctx, cancel := context.WithTimeout(ctx, confWithin)
	defer cancel()
	dir := cmp.Or(pg.ConfigDir, pg.DataDir)
	text, _ := onVolume(ctx, 0, func() ([]byte, error) { // a new member has none
		return os.ReadFile(filepath.Join(dir, cmp.Or(pg.ConfigBaseName, "postgresql")+".conf"))
	})
	a.config.conf, a.config.confDir = string(text), dir
}

// keepCache writes patroni.dynamic.json once per run, and again when the configuration or the data directory changes.
// Like Patroni, it doesn't re-create a deleted file, because a runbook may delete it before stopping the agent.
func (a *Agent) keepCache(ctx context.Context) {
	var written []byte
	var into events.DataID
	failing := false
	for ctx.Err() == nil {
		changed, s := a.Changed(), a.Snapshot()
		if config, data := s.ToCache(), s.Postgres.State.Data; config != nil && (data.ID != into || !bytes.Equal(config, written)) {
			_, err := onVolume(ctx, cacheWithin, func() (any, error) { return nil, a.writeCache(data.ID, config) })
			if err == nil {
				written, into = config, data.ID
				a.observe.kick()
			}
			failed := err != nil && !errors.Is(err, pgmgr.ErrRefused)
			if failed && !failing {
				a.log.Warn("cannot save the dynamic configuration in patroni.dynamic.json; trying again", "err", err)
			}
			failing = failed
			if err != nil {
				routines.Pause(ctx, max(s.Settings.LoopWait, cacheRetry))
			}
		}
		notified(ctx, changed)
	}
}

// writeCache writes the file as Python's json.dump does, but without the DCS migration marker, which is not a setting.
func (a *Agent) writeCache(data events.DataID, config []byte) error {
	doc, err := pyjson.Parse(dcs.KeepMove(nil, config))
	if err != nil {
		return fmt.Errorf("encode the dynamic configuration: %w", err)
	}
	return a.opt.Postgres.WriteCache(data, doc.Spaced())
}
