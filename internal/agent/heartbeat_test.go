package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/client/restclient"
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
		target := peerTarget{name, agent.URL + "/patroni", server.Addr().String()}
		listen(ctx, agent.Client(), &distances{}, target, func(ev events.PulseChanged) {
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
		step.end()
		if first("pg02").Pulse != step.want {
			t.Errorf("it is not heard as %s", step.want)
		}
	}
}

// The peer answers each request after 200 ms, which is more than the race's timeout in this test.
func TestADistantMemberIsWaitedForOnAKeptConnection(t *testing.T) {
	t.Parallel()
	const away = 200 * time.Millisecond
	var opened atomic.Int32
	peer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(away)
		_, _ = fmt.Fprintln(w, `{"state": "running", "role": "replica", "xlog": {"received_location": 7}}`)
	}))
	peer.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			opened.Add(1)
		}
	}
	peer.StartTLS()
	defer peer.Close()
	a, target := &Agent{opt: Options{Peers: peer.Client()}}, peerTarget{"far", peer.URL + "/patroni", peer.Listener.Addr().String()}
	a.published.Store(&fsm.State{})
	a.distances.expect("far")
	if a.distances.roundTrip("far") != farthest {
		t.Error("a member that is being measured counts as near")
	}
	a.distances.note("far", measure(t.Context(), a.opt.Peers, target))
	a.distances.note("far", 0) // a request without an answer
	ctx, cancel := a.allowing(t.Context(), away/2, loginTrips, "far")
	defer cancel()
	if p, _ := a.ask(ctx, fsm.PeerAddr{Name: "far", APIURL: target.apiURL}); p.Position != 7 || p.RoundTrip < away || opened.Load() != 1 {
		t.Errorf("after %d connections: %+v", opened.Load(), p)
	}
	a.distances.expect("dead")
	a.distances.note("dead", 0)
	if a.distances.roundTrip("dead") != 0 {
		t.Error("a member that has never answered delays a race")
	}
}

func TestAnotherMemberAtAnAddressIsNoAnswer(t *testing.T) {
	t.Parallel()
	for sender, counts := range map[string]bool{
		`{"name": "pg02", "scope": "shop"}`: true, `{"scope": "shop"}`: true, `{}`: true, `{"scope": "eu/shop"}`: true,
		`{"name": "pg03", "scope": "shop"}`: false, `{"name": "pg02", "scope": "cart"}`: false, `{"scope": "cart"}`: false,
	} {
		patroni := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = fmt.Fprintf(w, `{"role": "primary", "xlog": {"location": 9}, "patroni": %s}`, sender)
		}))
		a := &Agent{opt: Options{Scope: "shop", Peers: patroni.Client()}}
		a.published.Store(&fsm.State{})
		if p, _ := a.ask(t.Context(), fsm.PeerAddr{Name: "pg02", APIURL: patroni.URL}); p.Answered != counts || p.Primary != counts {
			t.Errorf("%s: %+v", sender, p)
		}
		patroni.Close()
	}
}

func TestAnotherPodsPostmasterIsNoSignOfLife(t *testing.T) {
	t.Parallel()
	pod := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(restclient.HeaderRecipient, "name=pg02&scope=shop&namespace=copy")
		w.WriteHeader(http.StatusMisdirectedRequest)
	}))
	defer pod.Close()
	client := &http.Client{Transport: restclient.Transport{Transport: pod.Client().Transport.(*http.Transport)}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var heard events.Pulse
	listen(ctx, client, &distances{}, peerTarget{"pg02", pod.URL, pod.Listener.Addr().String()}, func(ev events.PulseChanged) {
		heard = ev.Pulse
		cancel()
	})
	if heard != events.PulseSilent {
		t.Errorf("it is heard as %q", heard)
	}
}
