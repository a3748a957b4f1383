package api

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/fsm"
)

// While the store has lost the configuration, members use the one that they remember. A change applies to that one, so
// maintenance mode can still be ended.
func TestAConfigurationThatTheStoreHasForgottenCanBeChanged(t *testing.T) {
	bubble(t, func(w *world) {
		w.store.Forget()
		w.agent.change(func(s *fsm.State) {
			s.Memory.System, s.Memory.Config = s.Postgres.State.Data.SystemID, json.RawMessage(`{"ttl":30,"pause":true}`)
		})
		wantReply(w.t, w.do(w.t.Context(), "PATCH", "/config", `{"pause":null}`), 200, `{"ttl": 30}`)
		v, err := w.client.View(w.t.Context(), dcs.Linearizable)
		if err != nil {
			w.t.Fatal(err)
		}
		if kv, _ := v.Get(dcs.KeyConfig); string(kv.Value) != `{"ttl":30}` {
			w.t.Errorf("the store has %s", kv.Value)
		}
	})
}
