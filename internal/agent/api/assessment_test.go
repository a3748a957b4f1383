package api

import (
	"testing"

	"github.com/pgregent/regent/internal/health"
)

func TestAReportSaysByAFieldThatItsLastDecisionIsOutdated(t *testing.T) {
	for streamed, want := range map[bool]health.TroubleKind{true: health.JustStopped, false: ""} {
		decided := replicaState()
		decided.Store.View.Leader.Name, decided.Last.Reason.Text, decided.Postgres.State.Streaming = "pg01", "other words", streamed
		now := decided
		now.Postgres.State.Streaming = false
		if got := troubleKind(health.NotStreaming, &decided, &now); got != want || health.TroubleOf(&now).Code != health.NotStreaming {
			t.Errorf("streamed %t: kind %q, trouble %+v", streamed, got, health.TroubleOf(&now))
		}
	}
}
