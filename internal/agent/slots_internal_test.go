package agent

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

func TestFeedbackIsForcedWhereSlotsNeedIt(t *testing.T) {
	const logical = `{"slots":{"cdc":{"database":"shop","plugin":"pgoutput"}}}`
	for _, c := range []struct {
		shared, syncs string
		tags          events.Tags
		forced        bool
	}{
		{shared: logical, forced: true},
		{shared: logical, tags: events.Tags{NoFailover: true}},
		{shared: logical, tags: events.Tags{NoStream: true}},
		{shared: `{"slots":{"backup":{}}}`, syncs: "off"},
		{shared: `{}`, syncs: "True", forced: true},
	} {
		d, _ := config.ParseDynamic([]byte(c.shared))
		server := pgmgr.Config{
			Parameters: map[string]string{"sync_replication_slots": c.syncs},
			Replica:    pgmgr.Own{Parameters: map[string]string{"Hot_Standby_Feedback": "off"}},
		}
		translateSlots(d, &events.Settings{Tags: c.tags}, &server)
		if on, own := server.Parameters["hot_standby_feedback"] == "on", len(server.Replica.Parameters) > 0; on != c.forced || own == c.forced {
			t.Errorf("%+v: %v, on a standby %v", c, server.Parameters, server.Replica.Parameters)
		}
	}
}
