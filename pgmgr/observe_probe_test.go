package pgmgr

import (
	"log/slog"
	"os"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The login probe may get in before the first observation of the new server is answered.
func TestAStartingServerIsNotAsFullAsTheOneBefore(t *testing.T) {
	m := Offline(Config{DataDir: t.TempDir()}, slog.New(slog.DiscardHandler))
	m.usedUp.Store(true)
	m.observeServer(t.Context(), &events.PostgresState{PID: os.Getpid(), Data: events.DataDir{ControlState: pgdata.StateCrashRecovery}})
	if m.usedUp.Load() {
		t.Error("max_connections still counts as used up")
	}
}
