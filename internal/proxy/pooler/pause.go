package pooler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/proxy/link"
)

// sweepFor is how long PgBouncer gets to close its idle connections to a former leader. Meanwhile it may begin to check one.
const sweepFor = time.Second

// names returns the names to pause for the configured databases.
func (s *sidecar) names() (names []string) {
	for _, d := range s.Databases {
		if d.Name == everyDatabase {
			return []string{everyDatabase}
		}
		names = append(names, d.Name)
	}
	return names
}

// inherit takes over the pause of an earlier sidecar, whose watchdog may have ended too. It also puts back the settings that
// that one has changed, because the first reload would otherwise wait until there is a leader.
func (s *sidecar) inherit(ctx context.Context) {
	n, err := readNote(s.notePath)
	if err != nil {
		s.Log.Warn("it is unknown which pools were paused, so all are resumed", "err", err)
		n = &note{Databases: s.names(), Boot: mono.BootID()}
	}
	s.paused = n
	if n != nil {
		if err := s.protectPause(ctx, n); err != nil {
			s.Log.Warn("cannot start the watchdog for a pause of an earlier sidecar", "err", err)
		}
	}
	if s.console.setting(ctx, loginRetry) == shortRetry {
		_, _ = s.console.run(ctx, "RELOAD") // point repeats it, and reports an error
	}
}

// protectPause writes the note and starts the watchdog, so that a pause ends even if this process dies. No pause begins
// without that.
func (s *sidecar) protectPause(ctx context.Context, n *note) error {
	if err := n.write(s.notePath); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, link.IdleTimeout)
	defer cancel()
	guard := s.Guard()
	if err := startGuard(ctx, guard, orders{Login: s.console.login, Path: s.notePath, Note: *n}); err != nil {
		if s.paused == nil { // otherwise the next sidecar needs the note to learn of the pause
			err = errors.Join(err, removeNote(s.notePath))
		}
		return fmt.Errorf("start the watchdog of a pause: %w", err)
	}
	s.paused, s.guard = n, guard
	return nil
}

// pause makes clients wait, and returns nil when no transaction is left. The pools stay paused even if some are left.
func (s *sidecar) pause(ctx context.Context) error {
	if s.paused != nil {
		return nil // already paused for an earlier change; its time limit still applies
	}
	have, err := s.console.databases(ctx)
	if err != nil {
		return err
	}
	names := slices.DeleteFunc(s.names(), func(name string) bool { return name != everyDatabase && have[name]["paused"] != "0" })
	if err := s.protectPause(ctx, &note{Databases: names, Boot: mono.BootID(), Until: mono.Now().Add(s.PauseTimeout)}); err != nil {
		return err
	}
	err = s.drain(ctx, names)
	switch {
	case says(err, "already"): // an operator has paused all of PgBouncer, and will resume it
		return s.forget()
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("transactions or sessions outlast drain_timeout (%s), and end with the primary", s.DrainTimeout)
	case errors.Is(err, context.Canceled):
		return nil
	case err == nil:
		s.Log.Info("the pools are paused")
	}
	return err
}

// drain pauses the databases in parallel, because PAUSE answers only when the last transaction has ended. It stops
// waiting when there is a new leader.
func (s *sidecar) drain(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, s.DrainTimeout)
	var pausing, watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for now, news := s.board.Read(); now.Leader == nil; now, news = s.board.Read() {
			select {
			case <-news:
			case <-ctx.Done():
				return
			}
		}
	})
	s.console.awaitLogins(ctx, min(loginWithin, s.DrainTimeout/4))
	errs := make([]error, len(names))
	for i, name := range names {
		pausing.Go(func() {
			c := console{login: s.console.login}
			defer c.close()
			_, errs[i] = c.await(ctx, on("PAUSE", name))
		})
	}
	pausing.Wait()
	return errors.Join(errs...)
}

func (s *sidecar) resume(ctx context.Context) error {
	if s.paused == nil {
		return nil
	}
	// A PgBouncer that was hanging may still have an unread PAUSE on another connection. Once it answers, it has read
	// that.
	if _, err := s.console.databases(ctx); err != nil {
		return err
	}
	if err := s.console.resume(ctx, s.paused.Databases); err != nil {
		return err
	}
	s.Log.Info("the pools are resumed")
	return s.forget()
}

func (s *sidecar) forget() error {
	if s.guard != nil {
		dismiss(s.guard)
	}
	s.paused, s.guard = nil, nil
	return removeNote(s.notePath)
}

// sweep kills connections that hang on a former leader. If its host is dead, they would fill the pool until TCP times
// out. PgBouncer can only kill all connections of a database, including its clients', and that leaves the database
// paused.
func (s *sidecar) sweep(ctx context.Context, leader *link.Notice) error {
	if s.sweepUntil == 0 {
		return nil
	}
	stuck, err := s.stuck(ctx, leader)
	if err != nil {
		return err
	}
	for _, name := range stuck {
		s.Log.Warn("connections hang on the former primary; the database's clients have to connect again", "database", name)
	}
	if err := s.kill(ctx, stuck); err != nil || mono.Now() < s.sweepUntil {
		return err
	}
	if s.loginRetry != "" {
		if err := s.console.set(ctx, loginRetry, s.loginRetry); err != nil {
			return err
		}
	}
	s.sweepUntil, s.loginRetry = 0, ""
	return nil
}

// kill closes all connections of the databases, and resumes them.
func (s *sidecar) kill(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := s.protectPause(ctx, &note{Databases: names, Boot: mono.BootID(), Until: mono.Now().Add(commandWithin)}); err != nil {
		return err
	}
	for _, name := range names {
		if _, err := s.console.run(ctx, on("KILL", name)); err != nil {
			return err
		}
	}
	return s.resume(ctx)
}

// beginSweep shortens server_login_retry until the sweep ends. If that fails, the first login to the new leader may wait that long.
func (s *sidecar) beginSweep(ctx context.Context) {
	s.sweepUntil = mono.Now().Add(sweepFor)
	if value := s.console.setting(ctx, loginRetry); value != "" { // the reload has just read it from the file
		s.loginRetry = value
		_ = s.console.set(ctx, loginRetry, shortRetry)
	}
}

// stuck returns the databases that wait on connections from before the last reload. A former leader that could be reached has
// closed its own before another member serves.
func (s *sidecar) stuck(ctx context.Context, leader *link.Notice) (names []string, err error) {
	have, err := s.console.databases(ctx)
	if err != nil {
		return nil, err
	}
	servers, err := s.console.run(ctx, "SHOW SERVERS")
	ours := s.names()
	for _, server := range servers {
		name := server["database"]
		follows := slices.Contains(ours, name) || slices.Contains(ours, everyDatabase) && leadsTo(have[name], leader)
		hangs := server["close_needed"] == "1" && server["state"] != "idle" && server["state"] != "used"
		if follows && hangs && have[name]["paused"] == "0" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, err
}
