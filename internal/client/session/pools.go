package session

import (
	"context"
	"encoding/json"
	"net/http"
)

// EvictPools has the PgBouncers disconnect the clients of a database that was replaced, and forget its time zone and other settings.
// It warns if that is not confirmed.
func (s *Session) EvictPools(ctx context.Context, primary Member, database string) {
	caller, err := s.Env.Dial(s.Config.Ctl)
	r := ReplyOf(0, nil, err)
	if err == nil {
		body, _ := json.Marshal(map[string]string{"database": database}) // strings can't fail
		r = s.Call(ctx, caller, primary, http.MethodPost, "evict-pools", body, ReplyTimeout)
	}
	if r.Status != http.StatusOK {
		s.Errorf("Warning: a PgBouncer may still give clients of %s the former time zone and date style. Restart it. %s: %s\n",
			Printable(database), primary.Name, r)
	}
}
