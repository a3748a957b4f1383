package embedded

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

// damage is what a link does to the packets of one direction.
type damage string

const (
	dropping  damage = "dropped"
	rejecting damage = "rejected"
	// firewalled drops only the packets of connections that their sender has opened.
	firewalled damage = "firewalled"
)

// damages maps the indexes of a sender and a receiver to the damage between them.
type damages map[[2]int]damage

// cabling is a network whose links can break. Like TCP, it sends what was dropped again after ever longer pauses. It needs
// virtual time.
type cabling struct {
	*pipes
	ctx     context.Context
	addrs   []string
	delay   time.Duration
	broken  atomic.Pointer[damages]
	copying sync.WaitGroup
}

func (c *cabling) damage(from, to int) damage { return (*c.broken.Load())[[2]int{from, to}] }

// plug is the network as one node sees it.
type plug struct {
	*cabling
	node int
}

func (p plug) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to := slices.Index(p.addrs, addr)
	for pause := time.Second; p.damage(p.node, to) != "" || p.damage(to, p.node) == dropping; pause *= 2 {
		if p.damage(p.node, to) == rejecting {
			return nil, syscall.ECONNREFUSED
		}
		if !routines.Pause(ctx, pause) {
			return nil, ctx.Err()
		}
	}
	routines.Pause(ctx, 2*p.delay)
	far, err := p.pipes.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	ours, near := net.Pipe()
	p.carry(near, far, func() damage { return p.damage(p.node, to) })
	p.carry(far, near, func() damage {
		if d := p.damage(to, p.node); d != firewalled {
			return d
		}
		return ""
	})
	return ours, nil
}

// carry copies one direction of a connection, and then its end.
func (c *cabling) carry(from, to net.Conn, state func() damage) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 256)
	c.copying.Go(func() {
		defer close(packets)
		for buf := make([]byte, 1<<12); ; {
			n, err := from.Read(buf)
			packets <- (packet{slices.Clone(buf[:n]), time.Now().Add(c.delay)})
			if err != nil {
				return
			}
		}
	})
	c.copying.Go(func() {
		defer to.Close()
		for p := range packets {
			routines.Pause(c.ctx, time.Until(p.due))
			for pause := 200 * time.Millisecond; state() != "" && state() != rejecting && routines.Pause(c.ctx, pause); {
				pause *= 2
			}
			if state() == rejecting { // only the sender is told
				_ = from.Close()
				for state() == rejecting && routines.Pause(c.ctx, time.Second) {
				}
				_ = to.Close()
			} else if len(p.data) > 0 {
				_, _ = to.Write(p.data) // the other direction notices a closed connection
			}
		}
	})
}
