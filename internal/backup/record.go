package backup

import (
	"context"
	"errors"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
)

// interruptedWithin replaces recordWithin after a signal, because a service manager is waiting then.
const interruptedWithin = 5 * time.Second

// withStore reads the file and opens the store again for each use, since a DCS migration may happen during a backup. If
// the file can't be read any more, as when only root may, its former content applies.
func (j *job) withStore(ctx context.Context, work func(*session.Session) error) error {
	c, err := j.app.Load()
	if err != nil {
		if c = j.config; c == nil {
			return err
		}
	}
	at, err := j.app.StoreAddress(c, c.Scope)
	if err != nil {
		return err
	}
	s := &session.Session{App: j.app, Config: c, Name: c.Scope}
	if s.Store, err = at.Open(ctx, j.app.Env.Open); err != nil {
		return err
	}
	defer s.Close()
	return work(s)
}

func (j *job) view(ctx context.Context) (c session.Cluster, err error) {
	err = j.withStore(ctx, func(s *session.Session) (err error) {
		c, err = s.View(ctx)
		return err
	})
	return c, err
}

// record saves a result on this host and in the store. One of them is enough, because the agent reports this host's copy.
func (j *job) record(ctx context.Context, r health.BackupRecord) error {
	onHost := backups.Save(j.config.Regent.RunDir, r)
	inStore := j.publish(ctx, backups.OnHost(j.config.Regent.RunDir).Merge(r, time.Now()))
	switch {
	case onHost != nil && inStore != nil:
		return errors.Join(onHost, inStore)
	case onHost != nil:
		j.app.Env.Log.Warn("the result is recorded only in the DCS", "err", onHost)
	case inStore != nil:
		j.app.Env.Log.Warn("the result is recorded only on this member", "err", inStore)
	}
	return nil
}

// publish writes to the store, and retries long enough for it to elect a new leader.
func (j *job) publish(ctx context.Context, r health.BackupRecord) error {
	within := j.recordWithin
	if ctx.Err() != nil {
		within = min(within, interruptedWithin)
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		err := j.withStore(ctx, func(s *session.Session) error {
			c, err := s.View(ctx)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, session.ViewTimeout)
			defer cancel()
			return backups.Publish(ctx, s.Store, c.Stored, r)
		})
		if err == nil || routines.Wait(ctx, j.poll) != nil {
			return err
		}
	}
}

// recordOther records a backup that this command has not made.
func (j *job) recordOther(ctx context.Context) error {
	c, err := j.view(ctx)
	if err != nil {
		return err
	}
	if !c.Initialize.SystemID.Valid() {
		return session.Fail("Nothing was recorded: the DCS has no cluster %s", c.Name)
	}
	run := health.BackupRun{Ended: time.Now().UTC(), System: c.Initialize.SystemID, Repository: j.repository()}
	if err := j.publish(ctx, health.BackupRecord{Good: run}); err != nil {
		return session.Fail("The backup could not be recorded: %v", err)
	}
	j.app.Printf("The backup of %s is recorded.\n", c.Name)
	return nil
}
