package patronictl

import (
	"context"
	"net/http"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
)

// acknowledgeLostWAL has a member stop reporting the WAL that it lost when it rejoined.
func acknowledgeLostWAL(ctx context.Context, s *session.Session, c session.Cluster, name events.NodeName) error {
	m, ok := c.Find(name)
	if !ok {
		return session.Fail("%s is not a member of cluster %s", name, s.Name)
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	switch r := s.Call(ctx, caller, m, http.MethodPost, "acknowledge-lost-wal", nil, session.ReplyTimeout); r.Status {
	case http.StatusOK:
		s.Printf("The note on the WAL that %s lost is dismissed\n", name)
		return nil
	case http.StatusNotImplemented:
		return session.Fail("%s runs Patroni or an older Regent. There, the note ends when you remove the directory that it names", name)
	default:
		return session.Fail("%s: %s", name, r.Text)
	}
}
