package succession

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhatSpeaksAgainstPromotingAStandbyCluster(t *testing.T) {
	leader := events.PostgresState{Timeline: 2, Received: 100, Replayed: 90, Data: events.DataDir{SystemID: "1"}}
	server := func(host string, timeline events.Timeline, at events.LSN) RemoteServer {
		return RemoteServer{At: events.Upstream{Host: host, Port: 5432}, System: "1", Timeline: timeline, Position: at}
	}
	writable := server("w", 1, 50)
	writable.Primary = true
	foreign := writable
	foreign.System = "2"
	with := func(change func(*RemoteServer), others ...RemoteServer) []RemoteServer {
		s := server("x", 1, 100)
		change(&s)
		return append(others, s)
	}
	forked, streams := func(s *RemoteServer) { s.Forked = "why" }, func(s *RemoteServer) { s.StreamsFrom = "y:5432" }
	refuses, advances := func(s *RemoteServer) { s.System, s.Refuses = "", "why" }, func(s *RemoteServer) { s.Later = 101 }
	source := RemoteServer{At: events.Upstream{Host: "s", Port: 5432}, Indirect: true, Refuses: "why"}
	itself := server("y", 2, 100)
	itself.Indirect = true
	for name, c := range map[string]struct {
		servers            []RemoteServer
		objection, missing string
	}{
		"nobody answers":                       {},
		"a primary":                            {servers: []RemoteServer{server("x", 2, 200), writable}, objection: "w:5432 is still a primary"},
		"a primary of another system":          {servers: []RemoteServer{foreign}, objection: "another database system"},
		"another system beside an answer":      {servers: []RemoteServer{foreign, server("x", 2, 100)}},
		"a refusal by a standby's source":      {servers: with(func(*RemoteServer) {}, source), objection: "s:5432 is running"},
		"a refusal by a demoted one's source":  {servers: with(func(s *RemoteServer) { s.Demoted = true }, source)},
		"the same WAL":                         {servers: []RemoteServer{server("x", 2, 100)}},
		"more WAL":                             {servers: []RemoteServer{server("x", 2, 101)}, missing: "x:5432 has WAL up to 0/65"},
		"more on an older timeline":            {servers: []RemoteServer{server("x", 1, 101)}},
		"a fork":                               {servers: with(forked, itself), objection: "x:5432 has WAL that this cluster can't receive"},
		"a fork that the remote has abandoned": {servers: with(forked, server("y", 2, 100))},
		"a fork of a server that is not named": {servers: with(func(s *RemoteServer) { s.Forked, s.Indirect = "why", true }, server("y", 1, 9))},
		"a stream from an unknown server":      {servers: with(streams), objection: "x:5432 streams from y:5432"},
		"a stream from a standby":              {servers: with(streams, itself)},
		"a stream to a demoted cluster":        {servers: with(func(s *RemoteServer) { s.StreamsFrom, s.Demoted = "nat:1", true })},
		"new WAL":                              {servers: with(advances), objection: "still gets new WAL"},
		"a standby that catches up":            {servers: with(advances, server("y", 2, 101)), missing: "y:5432"},
		"a refused login":                      {servers: with(refuses), objection: "x:5432 is running"},
		"a refused login beside an answer":     {servers: with(refuses, server("y", 2, 100)), objection: "x:5432 is running"},
		"a failed comparison":                  {servers: with(func(s *RemoteServer) { s.Refuses = "why" }), objection: "x:5432 is running"},
		"the first with the most": {
			servers: []RemoteServer{server("x", 2, 101), server("y", 3, 200), server("z", 2, 200)}, missing: "y:5432",
		},
	} {
		if end, objection := CheckRemote(c.servers, leader); !says(objection, c.objection) || !says(end.Missing(leader), c.missing) {
			t.Errorf("%s: %q, %q", name, objection, end.Missing(leader))
		}
	}
}
