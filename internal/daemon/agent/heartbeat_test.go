package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// The parts of a member end one after the other.
func TestAMemberIsGoneOnlyWhenAgentAndServerAre(t *testing.T) {
	t.Parallel()
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintln(w, `{"name": "pg02", "misses": "pg01"}`)
	}))
	defer agent.Close()
	server, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go func() {
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			_ = conn.Close()
		}
	}()
	first := func(name events.NodeName) (heard events.PulseChanged) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		listen(ctx, agent.Client(), heartbeatTarget{name, agent.URL + "/patroni", server.Addr().String()}, func(ev events.PulseChanged) {
			heard = ev
			cancel()
		})
		return heard
	}
	if got := first("pg02"); got != (events.PulseChanged{Member: "pg02", Pulse: events.PulseBeats, Misses: "pg01"}) {
		t.Errorf("all is well: %+v", got)
	}
	if got := first("pg03"); got.Pulse != events.PulseServes {
		t.Errorf("another member's agent answers: %+v", got)
	}
	for _, step := range []struct {
		end  func()
		want events.Pulse
	}{
		{agent.Close, events.PulseServes},
		{func() { _ = server.SetDeadline(time.Now()) }, events.PulseSilent}, // the kernel goes on accepting
		{func() { _ = server.Close() }, events.PulseGone},
	} {
		if step.end(); first("pg02").Pulse != step.want {
			t.Errorf("it is not heard as %s", step.want)
		}
	}
}
