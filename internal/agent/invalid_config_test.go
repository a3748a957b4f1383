package agent

import (
	"encoding/json"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/pgmgr"
)

// Maintenance mode is applied even if the rest of the configuration is invalid.
func TestMaintenanceModeAppliesUnderAnInvalidConfiguration(t *testing.T) {
	j, _, err := journal.Open(t.TempDir(), journal.Options{})
	if err != nil {
		t.Fatal(err)
	}
	a := New(Options{
		Name: "pg01", Log: slog.New(slog.DiscardHandler), Journal: j, Snapshots: &SnapshotSource{},
		Settings: func([]byte, bool) (events.Settings, pgmgr.Config, error) {
			return events.Settings{}, pgmgr.Config{}, errors.New("synchronous_mode is no mode")
		},
	})
	a.timer = time.NewTimer(time.Hour)
	a.state.Settings.TTL = 30 * time.Second
	for i, step := range []struct {
		config string
		paused bool
	}{
		{`{"synchronous_mode":"some","pause":true}`, true},
		{`{"ttl":`, true},
		{`{"synchronous_mode":"some"}`, false},
	} {
		a.applyConfig(t.Context(),
			events.ClusterView{Config: events.DynamicConfig{Version: events.Revision(i + 1), Raw: json.RawMessage(step.config)}})
		if set := a.state.Settings; set.Pause != step.paused || !set.Tags.NoFailover || set.TTL != 30*time.Second {
			t.Errorf("%s: %+v", step.config, set)
		}
	}
}
