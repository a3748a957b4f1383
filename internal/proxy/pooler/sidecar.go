package pooler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/proxy/link"
)

// Options are the sidecars' dependencies. All fields but Auth are required.
type Options struct {
	config.PgBouncer
	Scope string
	// Client connects to the members, with Auth.
	Client *http.Client
	Auth   config.BasicAuth
	// Guard prepares a process that runs the function Guard.
	Guard func() *exec.Cmd
	Log   *slog.Logger
}

// Run runs one sidecar for each admin console. When finish asks, they end as soon as nothing is paused. When ctx
// ends, they end at once, and leave a pause to the next sidecar or to the watchdog.
func Run(ctx context.Context, o Options, finish *Finish) {
	var running sync.WaitGroup
	defer running.Wait()
	var all []*sidecar
	for _, at := range o.Admin { // each reads the file before any rewrites it
		all = append(all, newSidecar(o, at))
	}
	for i, s := range all {
		ctx, end := context.WithCancel(ctx)
		links := &link.Links{Board: s.board, Log: s.Log, Access: func() link.Access {
			return link.Access{Members: o.Members, Client: o.Client, Auth: o.Auth}
		}}
		running.Go(func() { links.Run(ctx) })
		running.Go(func() {
			defer end()
			s.run(ctx, finish.asked)
			if ctx.Err() == nil {
				s.retireIfMeant(ctx, finish, o.Admin[i])
			}
		})
	}
}

// sidecar manages one PgBouncer process. Only run uses the fields after board.
type sidecar struct {
	Options
	board *link.Board

	console  console
	notePath string
	paused   *note     // nil if no sidecar has paused anything
	guard    *exec.Cmd // the watchdog of that pause
	held     string
	leader   events.NodeName // the member that the pools point to
	found    string          // the address that an earlier sidecar has left in the file
	loaded   string          // the file content that PgBouncer is known to have loaded
	defaults string          // the leader's Defaults, since PgBouncer has last forgotten those before
	seen     link.Notice     // the leader at that time
	evicted  string
	trouble  string
	// sweepUntil is how long to look for connections to the former leader; 0 if there was none. loginRetry is the
	// server_login_retry to put back then.
	sweepUntil events.Instant
	loginRetry string
}

func newSidecar(o Options, at config.Address) *sidecar {
	l := login{Host: at.Host, Port: at.Port, Username: o.Username, Password: o.Password.Reveal()}
	host, _ := os.Hostname() // without it the console alone is the name
	o.Log = o.Log.With("pooler", l.String())
	return &sidecar{
		Options: o, console: console{login: l}, found: addressIn(o.File), defaults: defaultsIn(o.File),
		board:    link.NewBoard(link.Report{Name: host + " " + l.String(), Scope: o.Scope, Drain: o.DrainTimeout, Trouble: "starting"}),
		notePath: fmt.Sprintf("%s.paused-%08x", o.File, crc32.ChecksumIEEE([]byte(l.String()))),
	}
}

func (s *sidecar) run(ctx context.Context, finish <-chan struct{}) {
	defer s.console.close()
	s.inherit(ctx)
	for finishing := false; !finishing || s.paused != nil; {
		now, news := s.board.Read()
		err := s.reconcile(ctx, now)
		if ctx.Err() != nil {
			return
		}
		s.publishStatus(err)
		again := link.BeatEvery
		if s.paused != nil || finishing {
			again = guardPollEvery
		}
		select {
		case <-ctx.Done():
			return
		case <-finish:
			finishing, finish = true, nil
		case <-news:
		case <-time.After(again):
		}
	}
}

// reconcile does what the situation requires. Whatever fails is retried at the next call.
func (s *sidecar) reconcile(ctx context.Context, now link.Situation) error {
	asked := now.Hold != "" && now.Hold != s.held
	if asked {
		s.held = now.Hold
	}
	var err error
	switch {
	case now.Leader != nil: // then a member that asks for a hold has been deposed
		// Point this process to the leader even if another one can't be reached.
		missed := s.reachesAll(ctx)
		if err = s.point(ctx, now.Leader, missed == nil); err == nil {
			stale := s.refresh(ctx, now.Leader)
			if err = s.resume(ctx); err == nil {
				if errors.Is(missed, errSharedPort) { // KILL pauses, and RESUME could reach another process
					return missed
				}
				return cmp.Or(s.sweep(ctx, now.Leader), stale, missed)
			}
		}
	case asked:
		if missed := s.reachesAll(ctx); errors.Is(missed, errSharedPort) {
			return missed
		}
		return s.pause(ctx)
	case s.leader == "":
		err = Prepare(s.File)
	}
	if s.paused != nil && mono.Now() >= s.paused.Until {
		if failed := s.resume(ctx); failed != nil {
			return failed
		}
		s.Log.Warn("pause_timeout was over before the pools had a primary; clients may see errors")
	}
	if err == nil && now.Hold != "" && s.trouble != "" {
		return errors.New(s.trouble) // the leader may not have read it yet
	}
	return err
}

// publishStatus sends the sidecar's state to the members, and logs each problem once.
func (s *sidecar) publishStatus(err error) {
	trouble := ""
	if err != nil {
		trouble = err.Error()
	}
	if trouble != "" && trouble != s.trouble {
		s.Log.Warn("cannot manage the pools", "err", err)
	}
	s.trouble = trouble
	if trouble == "" && s.leader == "" && s.paused == nil {
		trouble = "no primary is known yet"
	}
	s.board.Amend(func(r *link.Report) { r.Held, r.Evicted, r.Trouble = s.held, s.evicted, trouble })
}

// point makes PgBouncer open its new connections to the leader. all is false if there are other PgBouncer processes
// that no sidecar reaches.
func (s *sidecar) point(ctx context.Context, to *link.Notice, all bool) error {
	want, err := render(s.Databases, to)
	if err != nil {
		return err
	}
	have, err := readOwn(s.File)
	if text := want + s.defaultsLine(); err == nil && have != text {
		err = replace(s.File, text) // write it first, so that a stopped PgBouncer starts with it
	}
	if err != nil {
		return err
	}
	if s.loaded == want && s.verify(ctx, to) == nil {
		return nil
	}
	s.loaded = ""
	missed := s.leader == "" && s.found != "" && s.found != addressOf(to) // the primary has changed while no sidecar ran
	moves := missed || s.leader != "" && s.leader != to.Name
	if !moves {
		err = s.console.betweenLogins(ctx, func() error { return s.reload(ctx, to) })
	} else if err = s.reload(ctx, to); err == nil { // a login to the former leader may hang
		s.beginSweep(ctx)
	}
	if err != nil {
		return err
	}
	s.loaded, s.leader = want, to.Name
	if all {
		s.Log.Info("the pools point to the primary", "member", string(to.Name), "host", to.Host, "port", to.Port)
	}
	return nil
}

// reload checks where the pools point afterwards, because the answer to RELOAD is unreliable. Before PgBouncer 1.25 it
// succeeds even if the files are invalid. Since 1.25 it fails for any mistake, although the lines before the mistake
// have been applied.
func (s *sidecar) reload(ctx context.Context, to *link.Notice) error {
	_, failed := s.console.run(ctx, "RELOAD")
	if failed == nil {
		return s.verify(ctx, to)
	}
	if !says(failed, "RELOAD failed") {
		return failed
	}
	if err := cmp.Or(s.verify(ctx, to), s.verifyFallback(ctx, to)); err != nil {
		return fmt.Errorf("%w: %w", failed, err)
	}
	s.Log.Warn("PgBouncer has the new primary, but reports an error in its configuration; see its log, and fix that before PgBouncer restarts",
		"err", failed)
	return nil
}

// probeDatabase is a database name without a line of its own. No client connects to it, and PgBouncer forgets it after
// autodb_idle_timeout.
const probeDatabase = "regent_probe"

// verifyFallback checks where the "*" line points. PgBouncer doesn't show that line, only the databases that it has
// created from it. RECONNECT creates one.
func (s *sidecar) verifyFallback(ctx context.Context, to *link.Notice) error {
	if !slices.Contains(s.names(), everyDatabase) {
		return nil
	}
	if _, err := s.console.run(ctx, on("RECONNECT", probeDatabase)); err != nil {
		return err
	}
	have, err := s.console.databases(ctx)
	if err == nil && !leadsTo(have[probeDatabase], to) {
		return fmt.Errorf("the line for %s doesn't lead to %s after a reload: see PgBouncer's log", everyDatabase, to.Name)
	}
	return err
}

// verify checks that the databases with a line of their own point to the leader.
func (s *sidecar) verify(ctx context.Context, to *link.Notice) error {
	have, err := s.console.databases(ctx)
	if err != nil {
		return err
	}
	for _, d := range s.Databases {
		if d.Name != everyDatabase && !leadsTo(have[d.Name], to) {
			return fmt.Errorf("database %s doesn't lead to %s after a reload: pgbouncer.ini needs `%%include %s` below [databases], "+
				"and no other line for it; else see PgBouncer's log", d.Name, to.Name, s.File)
		}
	}
	return nil
}

func leadsTo(database map[string]string, to *link.Notice) bool {
	return database["host"] == to.Host && database["port"] == strconv.Itoa(to.Port)
}
