package router

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestNewConnectionsWaitDuringAChange(t *testing.T) {
	play(t, func(w *world) {
		old := w.session(writes, "a")
		w.stops("a")
		early := w.session(writes, "nothing")
		w.works(old)
		w.shows("waiting_connections", "", 1)
		w.shows("has_primary", "", 0)
		w.serves("a", 1) // the change is called off
		w.hears(early, "a")
		w.works(old)

		w.stops("a")
		w.loses("a")
		late := w.session(writes, "nothing")
		w.serves("b", 2)
		w.hears(late, "b")
		w.hears(old, "closed")
		w.shows("closed_sessions_total", `,reason="replaced"`, 2)
	})
}

func TestAClientThatNoServerHasAnsweredGoesToTheSuccessor(t *testing.T) {
	for _, fault := range []string{"refuses", "is silent", "is frozen", "hangs up"} {
		t.Run(fault, func(t *testing.T) {
			play(t, func(w *world) {
				old := w.session(writes, "a")
				w.faults.Store("a", fault)
				c := w.client(writes, sslRequest)
				<-time.After(11 * time.Second)
				w.hears(c, "nothing")
				w.serves("b", 2) // a has not taken its word back
				w.hears(c, "b")
				w.works(c)
				w.hears(old, "closed")
			})
		})
	}
}

func TestAnUnreachableAgentEndsNoSession(t *testing.T) {
	play(t, func(w *world) {
		c := w.session(writes, "a")
		w.follows("b")
		w.loses("a")
		for _, fault := range []string{"", "refuses", "has no descriptor", "is frozen", ""} {
			w.faults.Store("a", "is silent")
			<-time.After(19 * time.Second)
			w.faults.Store("a", fault)
			<-time.After(5 * time.Minute)
			w.works(c)
		}
		w.session(writes, "a")
		w.serves("b", 1) // after a major upgrade, or in a standby cluster
		w.hears(c, "closed")
	})
}

func TestSessionsOnADeadHostEndWithoutASuccessor(t *testing.T) {
	play(t, func(w *world) {
		w.follows("b")
		<-time.After(settleFor)
		reader, writer := w.session(reads, "b"), w.session(writes, "a")
		w.faults.Store("a", "is silent") // only to new connections, because its agent answers
		w.faults.Store("b", "is silent")
		w.loses("b")
		<-time.After(25 * time.Second)
		w.hears(reader, "closed")
		w.works(writer)
		w.shows("closed_sessions_total", `,reason="unreachable"`, 1)
	})
}

func TestReadsAreSpreadAndFallBackToThePrimary(t *testing.T) {
	play(t, func(w *world) {
		first := w.session(reads, "nothing") // the standbys have not been heard yet
		w.follows("b")
		<-time.After(settleFor)
		w.hears(first, "b")
		w.session(reads, "b")
		w.follows("c")
		<-time.After(checkEvery)
		w.session(reads, "c")
		w.session(reads, "c")
		if got := heard(w.client(reads, sslRequest)) + heard(w.client(reads, sslRequest)); got != "bc" && got != "cb" {
			t.Errorf("two more readers went to %s", got)
		}
		w.faults.Store("b", "lags")
		w.faults.Store("c", "refuses")
		<-time.After(checkEvery)
		last := w.session(reads, "a")
		w.serves("b", 2)
		w.hears(last, "closed")
		w.works(first)
	})
}

func TestAWaitEndsWithAReason(t *testing.T) {
	play(t, func(w *world) {
		w.faults.Store("a", "refuses")
		c, mute := w.client(writes, sslRequest), w.client(writes, "")
		<-time.After(time.Minute - time.Second)
		w.hears(c, "nothing")
		<-time.After(time.Second)
		w.hears(c, "no server within 1m0s: connect to a: connection refused")
		w.hears(mute, "closed")
		w.hears(w.client(writes, "GET / HTTP/1.1\r\n"), "closed")
		w.shows("refused_total", `,reason="timeout"`, 1)
		w.shows("connections", "", 0)
	})
}

func TestTheLimitCountsWaitingClientsAndSparesCancelRequests(t *testing.T) {
	play(t, func(w *world) {
		w.listeners[writes].(pipes) <- nil
		busy := w.session(writes, "a")
		w.stops("a")
		var waiting net.Conn
		for range 9 {
			waiting = w.session(writes, "nothing")
		}
		w.session(reads, "max_connections is 10")
		w.hears(w.client(writes, cancelRequest), "closed")
		if _, got := w.cancels.Load("a"); !got {
			t.Error("the cancel request was not passed on")
		}
		_ = waiting.Close()
		w.shows("connections", "", 9)
		w.session(writes, "nothing")

		set := *w.settings.Load()
		set.MaxConnections = 11
		if w.Reload(set) != nil {
			t.Error("a new limit is refused")
		}
		set.Listen.Port, set.MaxConnections = 1, 1
		if w.Reload(set) == nil {
			t.Error("a new address is accepted")
		}
		w.session(writes, "nothing")
		w.works(busy)
	})
}

func TestBytesPassUnchanged(t *testing.T) {
	play(t, func(w *world) {
		sent := make([]byte, 1<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
		w.stops("a")
		hello := "\x16\x03\x01\x01\x04\xd2\x16\x2e" + strings.Repeat("x", 0x104-3) // TLS, although it has a cancel request's code
		c := w.client(writes, hello+string(sent))
		w.serves("b", 2)
		got := make([]byte, 1+len(sent))
		if _, err := io.ReadFull(c, got); err != nil || got[0] != 'b' || !bytes.Equal(got[1:], sent) {
			t.Errorf("the echo differs: %v", err)
		}
	})
}

// An encrypted cancel request looks like one more reader.
func TestReadersCanKeepToOneStandby(t *testing.T) {
	play(t, func(w *world) {
		set := *w.settings.Load()
		set.OneStandby = true
		w.apply(set)
		w.follows("c")
		<-time.After(settleFor + checkEvery/2)
		w.session(reads, "c")
		w.follows("b")
		<-time.After(checkEvery)
		for range 6 {
			w.session(reads, "c")
		}
		w.faults.Store("c", "lags")
		<-time.After(checkEvery)
		w.session(reads, "b")
	})
}

func TestLocalhostIsServedOverIPv6Too(t *testing.T) {
	free, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6: ", err)
	}
	at := config.Address{Host: "127.0.0.1", Port: pgtest.FreePort(t)}
	_ = free.Close() // it was only a probe
	set := Settings{Listen: at, BothLoopbacks: true, MaxConnections: 1, ServerTimeout: time.Minute}
	r, err := Listen(t.Context(), set, "test", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { r.Run(t.Context()) })
	c, err := net.Dial("tcp", fmt.Sprint("[::1]:", at.Port))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = io.WriteString(c, sslRequest) // the answer shows a failure
	if answer, err := io.ReadAll(c); !strings.Contains(string(answer), "no server within") {
		t.Errorf("%q, %v", answer, err)
	}
}
