package agent_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent"
)

// An agent that has just been thawed, or is overloaded, reports that its server doesn't answer. If maintenance mode has
// left that server without a deadline, trusting the report would cause two primaries.
func TestAPrimaryLivesThoughItsAgentDoesNotKnow(t *testing.T) {
	n := newWorld(t).add("pg01")
	n.await("lead", leading)
	dazed := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		rw.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(rw, `{"state":"unknown","role":"primary"}`)
	}))
	defer dazed.Close()
	server, _ := events.Member{Name: n.name, ConnURL: fmt.Sprintf("postgres://127.0.0.1:%d/postgres", n.port)}.Upstream()
	p, _ := agent.Ask(n.agent, t.Context(), fsm.PeerAddr{Name: n.name, APIURL: dazed.URL, Postgres: &server})
	if !p.Reachable || !p.Primary || p.AtLeast {
		t.Errorf("it isn't taken for a living primary: %+v", p)
	}
}
