package api

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestAPromotionWaitsUntilTheRemoteHasNoMore(t *testing.T) {
	bubble(t, func(w *world) {
		post := func(path, body string, code int, text string) {
			w.t.Helper()
			wantReply(w.t, w.do(w.t.Context(), "POST", path, body), code, text)
		}
		var journaled []string
		w.server.opt.Tell = func(ev events.Event) {
			r := ev.(events.LeaderRequestRefused)
			if !strings.HasPrefix(r.Why, r.Command+" was ") || r.Overridden != strings.Contains(r.Why, "accepted") {
				w.t.Errorf("journaled %+v", r)
			}
			journaled = append(journaled, r.Why)
		}
		w.put("leader " + string(w.opt.Name))
		post("/promote-cluster", "{}", 412, "Cluster is already in the required state")
		post("/demote-cluster", `{"primary_slot_name":"a"}`, 400, "At least host, port or restore_command should be specified")
		post("/demote-cluster", `{"host":"far"}`, 202, "demotion started")

		far := events.RemoteServer{At: events.Upstream{Host: "far", Port: 5432}, Primary: true, Position: 9}
		w.server.opt.ExamineRemote = func(context.Context, events.Upstream) ([]events.RemoteServer, error) {
			return []events.RemoteServer{far}, nil
		}
		w.agent.change(func(s *fsm.State) {
			w.agent.server = events.PostgresState{Running: true, Ready: true, InRecovery: true, Received: 8}
			s.Settings.Standby, s.Postgres.State = &events.StandbyCluster{Remote: far.At}, w.agent.server
		})
		post("/promote-cluster", "{}", 409, "far:5432 is still a primary: demote its cluster first")
		far.Primary = false
		post("/promote-cluster", "{}", 409,
			"far:5432 has WAL up to 0/9, and the standby leader up to 0/8: make it the only host of standby_cluster to get the rest")
		far.Position = 8
		post("/promote-cluster", "{}", 202, "promotion started")
		wantReply(w.t, w.do(w.t.Context(), "GET", "/config", ""), 200, `{"ttl": 30}`)
		if len(journaled) != 3 || journaled[1] != "promote-cluster was refused: far:5432 is still a primary: demote its cluster first" {
			w.t.Errorf("the three refusals are journaled as %q", journaled)
		}

		journaled = nil
		w.agent.change(func(s *fsm.State) {
			s.Store.View.Members = []events.Member{{Name: w.opt.Name, Slots: []events.SlotReport{{Name: "cdc", Logical: true}}}}
		})
		post("/demote-cluster?drop_slots=true", `{"host":"far"}`, 202, "demotion started")
		post("/promote-cluster", `{"ignore_remote":true}`, 202, "promotion started")
		if want := []string{
			"demote-cluster was accepted, although the consumers of these logical slots will miss changes (--drop-slots): cdc",
			"promote-cluster was accepted, although the remote was not checked (--ignore-remote)",
		}; !slices.Equal(journaled, want) {
			w.t.Errorf("the overrides are journaled as %q", journaled)
		}
	})
}
