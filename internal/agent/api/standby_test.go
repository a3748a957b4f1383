package api

import (
	"context"
	"errors"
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
		w.remoteIs()
		w.put("leader " + string(w.opt.Name))
		post("/promote-cluster", "{}", 412, "Cluster is already in the required state")
		post("/demote-cluster", `{"primary_slot_name":"a"}`, 400, "At least host, port or restore_command should be specified")
		post("/demote-cluster", `{"host":"far"}`, 202, "demotion started")

		far := events.RemoteServer{At: events.Upstream{Host: "far", Port: 5432}, Primary: true, Position: 9}
		w.remoteIs(&far)
		w.sync()
		w.agent.change(func(s *fsm.State) {
			w.agent.server = events.PostgresState{Running: true, Ready: true, InRecovery: true, Received: 8}
			s.Settings.Standby, s.Postgres.State = &events.StandbyCluster{Remote: far.At}, w.agent.server
			s.Settings.ConfigVersion = s.Store.View.Config.Version
		})
		const primary = "far:5432 is still a primary: demote its cluster first, with `regent demote-cluster` there"
		post("/promote-cluster", "{}", 409, primary)
		far.Primary = false
		post("/promote-cluster", "{}", 409,
			"far:5432 has WAL up to 0/9, and the standby leader up to 0/8: make it the only host of standby_cluster to get the rest, "+
				"or lose it with `regent promote-cluster --ignore-remote`")
		far.Position = 8
		post("/promote-cluster", "{}", 202, "promotion started")
		wantReply(w.t, w.do(w.t.Context(), "GET", "/config", ""), 200, `{"ttl": 30}`)
		if len(journaled) != 3 || journaled[1] != "promote-cluster was refused: "+primary {
			w.t.Errorf("the three refusals are journaled as %q", journaled)
		}

		journaled = nil
		w.remoteIs()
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

// remoteIs sets the remote's servers that can be reached.
func (w *world) remoteIs(servers ...*events.RemoteServer) {
	w.server.opt.ExamineRemote = func(context.Context, events.Upstream) (all []events.RemoteServer, _ error) {
		for _, one := range servers {
			all = append(all, *one)
		}
		return all, nil
	}
}

func (w *world) isStandbyCluster() bool {
	return strings.Contains(w.stored("config"), "standby_cluster")
}

const otherKey = `members/other {"api_url":"http://other:8008/patroni","role":"replica","timeline":2,`

// afterDisaster makes this member a standby leader that may be promoted: its remote is gone, and its replica has the same WAL.
func (w *world) afterDisaster() {
	w.put("leader "+string(w.opt.Name), `config {"standby_cluster":{"host":"far"}}`, otherKey+`"state":"running","xlog_location":8}`)
	w.peers["other:8008"] = `{"timeline":2,"xlog":{"replayed_location":8}}`
	w.remoteIs()
	w.agent.change(func(s *fsm.State) {
		w.agent.server = events.PostgresState{
			Running: true, Ready: true, InRecovery: true, Timeline: 2, Received: 8, Data: events.DataDir{SystemID: "1"},
		}
		s.Settings.Standby, s.Postgres.State = &events.StandbyCluster{Remote: events.Upstream{Host: "far", Port: 5432}}, w.agent.server
		s.Settings.ConfigVersion = s.Store.View.Config.Version
	})
}

func TestNoClusterIsPromotedOnAnUnknownFact(t *testing.T) {
	const ignore, switchover, repeat = "--ignore-remote", "`regent switchover --candidate other`", "repeat `regent promote-cluster`"
	type change = func(*world)
	state := func(f func(*fsm.State)) change { return func(w *world) { w.agent.change(f) } }
	remote := func(servers ...*events.RemoteServer) change { return func(w *world) { w.remoteIs(servers...) } }
	answer := func(status string) change { return func(w *world) { w.peers["other:8008"] = status } }
	onlyKey := func(rest string) change {
		return func(w *world) { delete(w.peers, "other:8008"); w.put(otherKey + rest) }
	}
	meanwhile := func(key string) change {
		return func(w *world) {
			w.server.opt.ExamineRemote = func(context.Context, events.Upstream) ([]events.RemoteServer, error) { w.put(key); return nil, nil }
		}
	}
	demoted := &events.RemoteServer{System: "1", Timeline: 2, Position: 8, Demoted: true}
	for name, c := range map[string]struct {
		change change
		wayOut string // empty: it is promoted
	}{
		"all is known":                       {func(*world) {}, ""},
		"the settings lack the remote":       {state(func(s *fsm.State) { s.Settings.Standby = nil }), ignore},
		"the settings are outdated":          {state(func(s *fsm.State) { s.Settings.ConfigVersion-- }), ignore},
		"the remote was never followed":      {state(func(s *fsm.State) { s.Postgres.Wrote = true }), ignore},
		"the leader does not answer":         {func(w *world) { w.agent.server.Ready = false }, ignore},
		"the unreachable remote sends WAL":   {func(w *world) { w.agent.server.Streaming = true }, ignore},
		"the remote refuses":                 {remote(&events.RemoteServer{Refuses: "no TLS"}), ignore},
		"one server of the remote is frozen": {remote(demoted, &events.RemoteServer{Refuses: "timeout", Busy: true}), ignore},
		"the remote is another system":       {remote(&events.RemoteServer{System: "2", Primary: true}), ignore},
		"a member has more":                  {answer(`{"timeline":2,"xlog":{"replayed_location":9}}`), switchover},
		"a member has a later timeline":      {answer(`{"timeline":3,"xlog":{"replayed_location":7}}`), switchover},
		"a member has abandoned WAL":         {answer(`{"timeline":1,"xlog":{"replayed_location":9}}`), ""},
		"a member is replaying":              {answer(`{"timeline":2,"xlog":{"replayed_location":7},"regent":{"replaying":true}}`), ignore},
		"a member is starting":               {answer(`{"regent":{"down_at":7}}`), ignore},
		"a member is starting in a swap":     {func(w *world) { answer(`{}`)(w); w.remoteIs(demoted) }, ""},
		"only a key, with the same WAL":      {onlyKey(`"state":"running","xlog_location":8}`), ""},
		"only a key, with more":              {onlyKey(`"state":"running","xlog_location":9}`), ignore},
		"only a key, without a position":     {onlyKey(`"state":"starting"}`), ignore},
		"only a key, without data":           {onlyKey(`"state":"creating replica"}`), ""},
		"the leader changes":                 {meanwhile("leader other"), repeat},
		"the remote changes":                 {meanwhile(`config {"standby_cluster":{"host":"near"}}`), repeat},
		"a member returns":                   {meanwhile(`members/third {"state":"starting"}`), repeat},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.afterDisaster()
				c.change(w)
				got := string(w.do(w.t.Context(), "POST", "/promote-cluster", "{}").body)
				if w.isStandbyCluster() != (c.wayOut != "") || !strings.Contains(got, c.wayOut) {
					w.t.Fatalf("got %q, want %q", got, c.wayOut)
				}
				got = string(w.do(w.t.Context(), "POST", "/promote-cluster", `{"ignore_remote":true}`).body)
				if c.wayOut != repeat && w.isStandbyCluster() != (c.wayOut == switchover) {
					w.t.Errorf("with ignore_remote: %q", got)
				}
			})
		})
	}
}

func TestADemotionChecksItsLoginFirst(t *testing.T) {
	type servers = []events.RemoteServer
	for name, c := range map[string]struct {
		servers servers
		refused bool
		says    string
	}{
		"a standby":                  {servers{{System: "1"}, {Indirect: true, Refuses: "no TLS"}}, false, "started"},
		"nobody":                     {nil, false, "until it can reach it: no route"},
		"a refusal":                  {servers{{Refuses: "no TLS"}}, true, "no TLS"},
		"a refusal beside a standby": {servers{{System: "1"}, {Refuses: "no TLS"}}, true, "no TLS"},
		"a refusal beside a primary": {servers{{Refuses: "no TLS"}, {System: "1", Primary: true}}, false, "started"},
		"a timeout":                  {servers{{Refuses: "timeout", Busy: true}}, true, "timeout"},
		"a timeout beside a standby": {servers{{System: "1"}, {Refuses: "timeout", Busy: true}}, false, "started"},
		"another system":             {servers{{System: "2", Primary: true}}, true, "another database system"},
	} {
		bubble(t, func(w *world) {
			w.put("leader "+string(w.opt.Name), "initialize 1")
			w.server.opt.ExamineRemote = func(context.Context, events.Upstream) (servers, error) { return c.servers, errors.New("no route") }
			got := string(w.do(w.t.Context(), "POST", "/demote-cluster", `{"host":"far"}`).body)
			if w.isStandbyCluster() == c.refused || !strings.Contains(got, c.says) || strings.Contains(got, "--ignore-remote") != c.refused {
				w.t.Errorf("%s: %s", name, got)
			}
			w.do(w.t.Context(), "POST", "/demote-cluster?ignore_remote=true", `{"host":"far"}`)
			if !w.isStandbyCluster() {
				w.t.Errorf("%s: ignore_remote does not demote", name)
			}
		})
	}
}
