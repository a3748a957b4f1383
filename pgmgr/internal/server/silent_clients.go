package server

import (
	"slices"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// endSilentClients terminates the backends that still wait for their client's first message or TLS handshake.
//
// A server that is starting, stopping or full forks such a backend only to refuse the client. Before PostgreSQL 18 no shutdown
// signals it, not even an immediate one, and the postmaster waits for it until authentication_timeout. It exits on SIGTERM
// with status 1, which is not a crash. The postmaster accepts no connections during that last wait, so no new ones follow.
//
// These backends still have the postmaster's title. So has any child for a moment after its fork, which is why it must be seen twice.
// They hold up nothing while the checkpointer runs, so until then a slow client gets PostgreSQL's own refusal.
func (s *shutdown) endSilentClients(all []pgproc.Process) {
	title, before := pgproc.TitleOf(s.postmaster), s.untitled
	last := len(pgproc.OfKind(all, pgproc.KindCheckpointer)) == 0
	s.untitled = nil
	for _, p := range all {
		if title == "" || p.Title != title || pgproc.StatOf(p.PID).Parent != s.postmaster {
			continue
		}
		if s.untitled = append(s.untitled, p.PID); last && slices.Contains(before, p.PID) {
			s.m.Log.Debug("terminating a backend whose client has not logged in", "pid", p.PID)
			p.Terminate()
		}
	}
}
