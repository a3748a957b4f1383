package api

import (
	"context"
	"net/http"
	"time"

	"github.com/pgregent/regent/fsm"
)

// acknowledgeLostWAL answers POST /acknowledge-lost-wal.
func (s *Server) acknowledgeLostWAL(ctx context.Context, r *request) *reply {
	agent, manages := s.agent.(interface{ AcknowledgeLostWAL() error })
	lost := s.agent.Snapshot().Postgres.State.Data.GivenUp
	if !manages || lost == nil {
		return inText(http.StatusNotFound, "this member reports no lost WAL")
	}
	if err := agent.AcknowledgeLostWAL(); err != nil {
		return inText(http.StatusServiceUnavailable, err.Error())
	}
	s.log.Info("lost WAL was acknowledged", "lost", lost.Loss(), "client", r.conn.RemoteAddr().String())
	// The acknowledgement is already recorded. Wait, so that a client that checks right away sees it.
	s.waitForState(ctx, min(s.agent.Snapshot().Settings.LoopWait+time.Second, 12*time.Second), func(st *fsm.State) bool {
		return st.Postgres.State.Data.GivenUp == nil
	})
	return inText(http.StatusOK, "the lost WAL is acknowledged")
}
