package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
)

// ClientConfig configures a client that takes no part in raft, such as the command line's.
type ClientConfig struct {
	// Addrs are the nodes' addresses, as host:port. One that answers is enough.
	Addrs []string
	// Cluster must be the nodes' own; empty matches any.
	Cluster string
	// TLS, or else Secret, must match the nodes' settings.
	TLS    *tls.Config
	Secret string
	// Name goes into the certificate that is made from Secret.
	Name events.NodeName

	tlsHolder *tlsHolder // shared with a Store; if nil, it is made from TLS
	network   network
	now       func() events.Instant
	share     time.Duration // replaces shareMin if it is longer
}

// LogValue keeps the secret out of logs.
func (c ClientConfig) LogValue() slog.Value {
	return slog.GroupValue(slog.Any("addrs", c.Addrs), slog.String("cluster", c.Cluster))
}

// Client uses the store through any of its nodes. It implements dcs.Store.
type Client struct {
	proposer
	addrs []string
	peers *peers
	now   func() events.Instant
	share time.Duration // the least time that a node gets
	// at is the index of the address that answered last.
	at   atomic.Uint32
	news routines.Signal // never notified, because nodes push nothing to a client

	life    context.Context
	end     context.CancelFunc
	watches routines.Group
	closing sync.Once
}

var _ dcs.Store = (*Client)(nil)

// Dial connects to the first node that answers. ErrBroken means that none will until the settings change: the secrets
// differ, or only one side has one.
func Dial(ctx context.Context, cfg ClientConfig) (*Client, error) {
	cfg.Name = cmp.Or(cfg.Name, "client")
	secured, err := tlsOf(cfg.TLS, cfg.Secret, string(cfg.Name))
	if err != nil {
		return nil, err
	}
	if len(cfg.Addrs) == 0 {
		return nil, fmt.Errorf("dial the embedded store: %w: no address", dcs.ErrBroken)
	}
	cfg.TLS = secured
	c := newClient(cfg)
	if _, err := ask(ctx, c, request{Verb: verbHello}); err != nil {
		return nil, errors.Join(fmt.Errorf("dial the embedded store: %w", err), c.Close())
	}
	return c, nil
}

func newClient(cfg ClientConfig) *Client {
	if cfg.network == nil {
		cfg.network = tcp{}
	}
	if cfg.now == nil {
		cfg.now = mono.Now
	}
	if cfg.tlsHolder == nil {
		cfg.tlsHolder = newTLSHolder(cfg.TLS)
	}
	c := &Client{addrs: cfg.Addrs, now: cfg.now, share: max(shareMin, cfg.share)}
	c.proposer = c.propose
	c.life, c.end = context.WithCancel(context.Background())
	c.peers = newPeers(c.life, cfg.network, cfg.tlsHolder, cfg.Cluster)
	return c
}

// shareMin is the least time that a node gets before the next one is asked.
const shareMin = 100 * time.Millisecond

// each tries the nodes in turn, starting with the one that answered last, until use reports a final result. Each node
// gets a share of the remaining time, so that an unreachable one does not use it all.
func (c *Client) each(ctx context.Context, use func(ctx context.Context, addr string) (final bool, err error)) error {
	if c.life.Err() != nil {
		return fmt.Errorf("%w: the client is closed", dcs.ErrUnavailable)
	}
	err := fmt.Errorf("%w: no address", dcs.ErrUnavailable)
	start := int(c.at.Load())
	for i := range c.addrs {
		at := (start + i) % len(c.addrs)
		share, cancel := ctx, func() {}
		if deadline, ok := ctx.Deadline(); ok {
			left := len(c.addrs) - i
			share, cancel = context.WithTimeout(ctx, max(c.share, time.Until(deadline)/time.Duration(left)))
		}
		var final bool
		if err = c.peers.probe(share, c.addrs[at]); err == nil {
			final, err = use(share, c.addrs[at])
		}
		cancel()
		if final {
			c.at.Store(uint32(at))
			return err
		}
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

// ask sends a read-only request.
func ask(ctx context.Context, c *Client, req request) (response, error) {
	var answer response
	broken := 0
	err := c.each(ctx, func(ctx context.Context, addr string) (bool, error) {
		var err error
		answer, err = c.peers.ask(ctx, addr, req)
		if err == nil {
			return true, nil
		}
		if settingsError(err) {
			broken++
		}
		return false, err
	})
	switch {
	case err == nil:
		return answer, nil
	case broken == len(c.addrs):
		return response{}, fmt.Errorf("%w: %w", dcs.ErrBroken, err)
	default:
		return response{}, fmt.Errorf("%w: %v", dcs.ErrUnavailable, err)
	}
}

// try makes one attempt at a proposal. It tries each node in turn, until one has accepted it or may have.
func (c *Client) try(ctx context.Context, cmd kv.Command) (result kv.Result, fate fate, err error) {
	err = c.each(ctx, func(ctx context.Context, addr string) (bool, error) {
		req := request{Verb: verbPropose, Command: &cmd, Relay: true}
		result, fate, err = callPropose(ctx, c.peers, addr, req)
		// One node with different settings says nothing about the others.
		final := err == nil || fate == perhaps || (errors.Is(err, dcs.ErrBroken) && !settingsError(err))
		return final, err
	})
	return result, fate, err
}

func (c *Client) propose(ctx context.Context, cmd kv.Command) (kv.Result, error) {
	return classed(cmd)(retry(ctx, c.life, cmd, &c.news, c.try))
}

// View implements dcs.Store.
func (c *Client) View(ctx context.Context, consistency dcs.Consistency) (dcs.View, error) {
	if consistency == dcs.Local {
		return c.localView(ctx)
	}
	asked := c.now()
	r, err := c.propose(ctx, kv.Command{V: kv.Version, Op: kv.OpRead})
	if err != nil {
		return dcs.View{}, err
	}
	return viewOf(r, asked, c.now()), nil
}

// localView returns some node's local view. Its age includes the round trip.
func (c *Client) localView(ctx context.Context) (dcs.View, error) {
	asked := c.now()
	answer, err := ask(ctx, c, request{Verb: verbView})
	if err == nil && answer.View == nil {
		err = fmt.Errorf("%w: an answer without a view", dcs.ErrUnavailable)
	}
	if err != nil {
		return dcs.View{}, fmt.Errorf("view: %w", err)
	}
	now := c.now()
	return answer.View.view(now, now.Sub(asked)), nil
}

// Watch implements dcs.Store.
func (c *Client) Watch(ctx context.Context) (<-chan dcs.View, error) {
	out := make(chan dcs.View)
	started := c.watches.Start(func() {
		defer close(out)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.life, cancel)()
		c.feed(ctx, 0, out)
	})
	if !started {
		return nil, fmt.Errorf("watch: %w: the client is closed", dcs.ErrUnavailable)
	}
	return out, nil
}

// feed forwards views from one node after another until ctx ends, none older than the revision from. It returns the
// last revision that it sent.
func (c *Client) feed(ctx context.Context, from events.Revision, out chan<- dcs.View) events.Revision {
	sent := progress{revision: from}
	for i := int(c.at.Load()); ctx.Err() == nil && len(c.addrs) > 0; i++ {
		dial, cancel := context.WithTimeout(ctx, helloMax)
		answers, gone, end, err := c.peers.stream(dial, c.addrs[i%len(c.addrs)], request{Verb: verbWatch})
		cancel()
		if err == nil {
			c.pass(ctx, answers, gone, out, &sent)
			end()
		}
		routines.Pause(ctx, retryMax)
	}
	return sent.revision
}

// pass forwards the views of one node until the stream ends or times out. It skips views older than the last one sent,
// because this node may be behind the previous one. It also skips the repeated views that serve as keepalives.
func (c *Client) pass(ctx context.Context, answers <-chan response, gone <-chan struct{}, out chan<- dcs.View, sent *progress) {
	var next dcs.View
	var send chan<- dcs.View
	for {
		select {
		case <-ctx.Done():
			return
		case <-gone:
			return
		case <-time.After(watchSilence):
			return
		case answer := <-answers:
			if answer.err() != nil || answer.View == nil {
				return
			}
			if sent.news(answer.View) {
				next, send = answer.View.view(c.now(), 0), out
			}
		case send <- next:
			sent.revision, sent.any, send = next.Revision, true, nil
			sent.known = sent.known || next.Age >= 0
		}
	}
}

// progress records what a watch's reader has received.
type progress struct {
	revision events.Revision
	any      bool
	known    bool // a view whose age was known
}

func (p *progress) news(v *wireView) bool {
	return (!p.any && v.Revision >= p.revision) || v.Revision > p.revision || (v.Revision == p.revision && !p.known && v.Age >= 0)
}

// Close implements dcs.Store.
func (c *Client) Close() error {
	c.closing.Do(func() {
		c.watches.Close()
		c.end()
		c.peers.close()
		c.watches.Wait()
	})
	return nil
}
