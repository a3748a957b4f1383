package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/routines"
)

// peerTarget holds the addresses at which another member is monitored.
type peerTarget struct {
	name             events.NodeName
	apiURL, postgres string
}

// heartbeat is a line of GET /pulse.
type heartbeat struct {
	Name, Misses  events.NodeName
	Refused       bool
	Leads, Elects events.Revision
}

// watchHeartbeats monitors the members whose heartbeats the state machine asks for.
func (a *Agent) watchHeartbeats(ctx context.Context) {
	wanted := func() (out []peerTarget) {
		for _, p := range a.Snapshot().Listens() {
			out = append(out, peerTarget{p.Name, p.APIURL, p.Postgres.Addr()})
		}
		return out
	}
	a.forEachPeer(ctx, wanted, func(ctx context.Context, t peerTarget) {
		listen(a.to(ctx, t.name), a.opt.Peers, &a.distances, t, a.heard)
	})
}

// heard passes the event to the state machine, unless the current state already has it.
func (a *Agent) heard(ev events.PulseChanged) {
	if a.Snapshot().Hears(ev.Member).Last != ev {
		a.mail.put(ev)
	}
}

// listen keeps reporting whether a member is alive, until ctx ends. It probes the member's PostgreSQL only while no
// heartbeats arrive, because a primary is still alive while its agent restarts.
func listen(ctx context.Context, client *http.Client, far *distances, t peerTarget, tell func(events.PulseChanged)) {
	say := func(p events.Pulse, said heartbeat) {
		if ctx.Err() == nil {
			tell(events.PulseChanged{Member: t.name, Pulse: p, Misses: said.Misses, Refused: said.Refused, Leads: said.Leads, Elects: said.Elects})
		}
	}
	const soon = 5 * time.Millisecond // the processes on a failing host don't all end at the same instant
	last, pause := time.Now(), soon
	for ctx.Err() == nil {
		agent := heartbeats(ctx, client, t, far.roundTrip(t.name), func(said heartbeat) {
			last, pause = time.Now(), soon
			say(events.PulseBeats, said)
		})
		switch server := probePostmaster(ctx, t.postgres, far.roundTrip(t.name)); {
		case server == nil && !reachedAnotherPod(agent):
			last = time.Now()
			say(events.PulseServes, heartbeat{})
		case errors.Is(agent, syscall.ECONNREFUSED) && errors.Is(server, syscall.ECONNREFUSED):
			say(events.PulseGone, heartbeat{})
		case errors.Is(server, dial.ErrUnresolved): // nothing was asked, so nothing is known
		case time.Since(last) >= events.PulseLate:
			say(events.PulseSilent, heartbeat{})
		}
		routines.Pause(ctx, pause)
		pause = min(2*pause, events.PulseEvery)
	}
}

// heartbeats reads heartbeats from one connection until one is overdue. The first may take longer, because of the
// handshakes. The error only tells the caller how the connection has failed, and is not shown to anybody.
func heartbeats(ctx context.Context, client *http.Client, t peerTarget, roundTrip time.Duration, beat func(heartbeat)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	overdue := time.AfterFunc(events.PulseLate+requestTrips*roundTrip, cancel)
	defer overdue.Stop()
	to, err := url.Parse(t.apiURL)
	if err != nil {
		return err
	}
	to.Path = "/pulse"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, to.String(), nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		var said heartbeat
		if json.Unmarshal(lines.Bytes(), &said) != nil || said.Name != t.name {
			break // the address may now belong to another member
		}
		overdue.Reset(events.PulseLate / 2)
		beat(said)
	}
	return io.ErrUnexpectedEOF
}

// probePostmaster checks that a postmaster is working, without logging in or causing a line in its log. A working
// postmaster closes a connection on which nothing is sent. If it is frozen, the kernel accepts the connection but it
// stays open.
func probePostmaster(ctx context.Context, addr string, roundTrip time.Duration) error {
	end := time.Now().Add(events.PulseLate/2 + 2*roundTrip)
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	conn, err := dial.TCP(ctx, addr)
	if err == nil {
		defer conn.Close()
		err = errors.Join(conn.SetDeadline(end), conn.(*net.TCPConn).CloseWrite())
	}
	if err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	return err
}
