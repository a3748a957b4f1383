package pgmgr

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// silentClients finds the backends that still wait for their client's first message or TLS handshake.
//
// A server that is starting, stopping or full forks such a backend only to refuse the client. Before PostgreSQL 18 no shutdown
// signals it, not even an immediate one. The postmaster waits for it until authentication_timeout, before it exits or recovers from
// a crash. It exits on SIGTERM with status 1, which is not a crash. The postmaster accepts no connections during that last wait, so
// no new ones follow.
type silentClients struct {
	postmaster int
	// untitled are the children that still had the postmaster's title at the last check, as these backends do. So has any child for
	// a moment after its fork, which is why it must be seen twice, and not at work.
	untitled []int
}

// end terminates them. They hold up nothing while the checkpointer runs, so until then a slow client gets PostgreSQL's own refusal.
func (s *silentClients) end(log *slog.Logger, all []pgproc.Process) {
	title, before := pgproc.TitleOf(s.postmaster), s.untitled
	last := len(pgproc.OfKind(all, pgproc.KindCheckpointer)) == 0
	s.untitled = nil
	for _, p := range all {
		if title == "" || p.Title != title {
			continue
		}
		if stat := pgproc.StatOf(p.PID); stat.State == "" || stat.PPID != s.postmaster || stat.State == "R" || stat.State == "D" {
			continue
		}
		s.untitled = append(s.untitled, p.PID)
		if last && slices.Contains(before, p.PID) {
			log.Debug("terminating a backend whose client has not logged in", "pid", p.PID)
			p.Terminate()
		}
	}
}

// silentPoll is how often a server that has no process at work is checked for silent clients.
const silentPoll = 200 * time.Millisecond

// WatchSilentClients keeps clients that never log in from holding up the recovery from a backend's crash, or a shutdown that Stop has not
// begun. It sleeps while the server works, and returns when the postmaster has exited or ctx ends.
func (m *Manager) WatchSilentClients(ctx context.Context, postmaster int) {
	silent := silentClients{postmaster: postmaster}
	for routines.Wait(ctx, silentPoll) == nil {
		all := pgproc.OfServer(m.Config().DataDir)
		if !slices.ContainsFunc(all, func(p pgproc.Process) bool { return p.PID == postmaster }) {
			return
		}
		working := slices.Concat(pgproc.OfKind(all, pgproc.KindCheckpointer), pgproc.OfKind(all, pgproc.KindStartup),
			pgproc.OfKind(all, pgproc.KindClient))
		working = slices.DeleteFunc(working, func(p pgproc.Process) bool { return pgproc.StatOf(p.PID).PPID != postmaster })
		if len(working) == 0 {
			silent.end(m.Log, all)
		} else if err := awaitExit(ctx, working[0].PID); err != nil {
			routines.Pause(ctx, 10*silentPoll)
		}
	}
}

func awaitExit(ctx context.Context, pid int) error {
	exit, err := exitOf(pid)
	if err != nil {
		return err
	}
	return exit.await(ctx)
}
