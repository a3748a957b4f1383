package embedded

import (
	"context"
	"math/rand"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

// distance is a network of pipes whose links between sites behave like TCP over 40 ms of round trip, with 5 ms of jitter
// and 0.5 % of loss. It needs virtual time.
type distance struct {
	*pipes
	sites map[string]string // by address

	mu  sync.Mutex // guards the rest
	rng *rand.Rand
	cut map[[2]string]bool // by pair of sites
}

// delay is how long a packet takes. A lost one is sent again after the round trip plus 200 ms.
func (d *distance) delay() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	delay := 15*time.Millisecond + time.Duration(d.rng.Int63n(int64(10*time.Millisecond)))
	if d.rng.Intn(200) == 0 {
		delay += 245 * time.Millisecond
	}
	return delay
}

func (d *distance) cutLink(a, b string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cut[pair(a, b)] = true
}

func (d *distance) isCut(link [2]string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cut[link]
}

// distantEnd is the network as the nodes of one site see it.
type distantEnd struct {
	*distance
	site    string
	copying *sync.WaitGroup
}

func (e distantEnd) Dial(ctx context.Context, addr string) (net.Conn, error) {
	link := pair(e.site, e.sites[addr])
	if link[0] == link[1] {
		return e.pipes.Dial(ctx, addr)
	}
	if e.isCut(link) {
		<-ctx.Done()
	}
	if !routines.Pause(ctx, e.delay()+e.delay()) {
		return nil, ctx.Err()
	}
	far, err := e.pipes.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	ours, near := net.Pipe()
	e.carry(link, near, far)
	e.carry(link, far, near)
	return ours, nil
}

// carry copies one direction of a connection, in order.
func (e distantEnd) carry(link [2]string, from, to net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 256)
	e.copying.Go(func() {
		defer close(packets)
		for buf := make([]byte, 1<<14); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			packets <- packet{slices.Clone(buf[:n]), time.Now().Add(e.delay())}
		}
	})
	e.copying.Go(func() {
		defer to.Close()
		for p := range packets {
			routines.Pause(context.Background(), time.Until(p.due))
			if !e.isCut(link) {
				_ = to.SetWriteDeadline(time.Now().Add(time.Minute))
				_, _ = to.Write(p.data) // the other direction notices a closed connection
			}
		}
	})
}
