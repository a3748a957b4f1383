// Package dial opens TCP connections to the other members, the store and PostgreSQL, also while name servers fail.
//
// The process remembers the addresses that each name last had. A look-up runs apart from its caller's deadline, so a
// slow answer still helps the next call. A caller waits for it only briefly if there are earlier addresses.
package dial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// freshWithin is how long a look-up may take before the earlier addresses are used.
	freshWithin = 50 * time.Millisecond
	// lookupLimit ends a look-up. It leaves time to get past two silent name servers.
	lookupLimit = 30 * time.Second
	// nextAfter is how long one address is tried alone, before the next one is tried beside it.
	nextAfter = 200 * time.Millisecond
)

// ErrUnresolved means that a name has had no address yet. That says nothing about the host.
var ErrUnresolved = errors.New("the name is not resolved")

var shared = &book{resolve: net.DefaultResolver.LookupHost}

// Lookup returns the addresses of a host, first the one that was last connected to.
func Lookup(ctx context.Context, host string) ([]string, error) { return shared.lookup(ctx, host) }

// Rotate makes the next connection to a host try another of its addresses first. It is for a server that accepts connections,
// but doesn't work.
func Rotate(host string) { shared.rotate(host) }

// With returns a replacement for d.DialContext. The Timeout of d applies to each address, and not to the look-up.
func With(d net.Dialer) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return shared.dial(ctx, d.DialContext, network, address)
	}
}

// TCP connects to host:port.
func TCP(ctx context.Context, address string) (net.Conn, error) {
	return With(net.Dialer{})(ctx, "tcp", address)
}

// book has what is known of each name.
type book struct {
	resolve func(ctx context.Context, host string) ([]string, error)

	mu    sync.Mutex // guards names and their entries
	names map[string]*entry
}

type entry struct {
	addresses []string // never modified, only replaced
	err       error    // of the latest look-up
	// done is closed when the running look-up ends. It is nil while none runs.
	done  chan struct{}
	began time.Time
}

func (b *book) lookup(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return []string{host}, nil
	}
	e, done, overdue := b.begin(host)
	select {
	case <-done:
	case <-overdue:
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(e.addresses) == 0 {
		return nil, fmt.Errorf("%s: %w: %w", host, ErrUnresolved, cmp.Or(ctx.Err(), e.err))
	}
	return slices.Clone(e.addresses), nil
}

// begin starts a look-up unless one runs. overdue is nil if there are no earlier addresses.
func (b *book) begin(host string) (e *entry, done <-chan struct{}, overdue <-chan time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.names == nil {
		b.names = map[string]*entry{}
	}
	if e = b.names[host]; e == nil {
		e = &entry{}
		b.names[host] = e
	}
	if e.done == nil {
		e.done, e.began = make(chan struct{}), time.Now()
		go b.refresh(host, e)
	}
	if len(e.addresses) > 0 {
		overdue = time.After(time.Until(e.began.Add(freshWithin)))
	}
	return e, e.done, overdue
}

func (b *book) refresh(host string, e *entry) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupLimit)
	defer cancel()
	found, err := b.resolve(ctx, host)
	b.mu.Lock()
	defer b.mu.Unlock()
	e.err = err
	switch {
	case err != nil:
	case len(e.addresses) > 0:
		e.addresses = preferring(found, e.addresses[0])
	default:
		e.addresses = found
	}
	close(e.done)
	e.done = nil
}

// prefer notes the address at which a host was reached.
func (b *book) prefer(host, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.names[host]; e != nil {
		e.addresses = preferring(e.addresses, address)
	}
}

func (b *book) rotate(host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.names[host]; e != nil && len(e.addresses) > 1 {
		e.addresses = slices.Concat(e.addresses[1:], e.addresses[:1])
	}
}

// preferring moves the address to the front, if the list has it.
func preferring(list []string, address string) []string {
	i := slices.Index(list, address)
	if i <= 0 {
		return list
	}
	return slices.Concat(list[i:i+1], list[:i], list[i+1:])
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (b *book) dial(ctx context.Context, connect dialFunc, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || network != "tcp" {
		return connect(ctx, network, address)
	}
	addresses, err := b.lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	if len(addresses) == 1 {
		return connect(ctx, network, net.JoinHostPort(addresses[0], port))
	}
	conn, at, err := anyOf(ctx, connect, addresses, port)
	if err == nil {
		b.prefer(host, at)
	}
	return conn, err
}

// anyOf connects to whichever address accepts first. If none does, it returns the error of the first address.
func anyOf(ctx context.Context, connect dialFunc, addresses []string, port string) (conn net.Conn, at string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conns, errs := make([]net.Conn, len(addresses)), make([]error, len(addresses))
	var attempts sync.WaitGroup
	for i, address := range addresses {
		ended := make(chan struct{})
		attempts.Go(func() {
			defer close(ended)
			if conns[i], errs[i] = connect(ctx, "tcp", net.JoinHostPort(address, port)); errs[i] == nil {
				cancel()
			}
		})
		select {
		case <-ended:
		case <-time.After(nextAfter):
		}
		if ctx.Err() != nil {
			break
		}
	}
	attempts.Wait()
	for i, c := range conns {
		switch {
		case c == nil:
		case conn == nil:
			conn, at = c, addresses[i]
		default:
			_ = c.Close() // nothing was sent on it
		}
	}
	if conn == nil {
		return nil, "", errs[0]
	}
	return conn, at, nil
}
