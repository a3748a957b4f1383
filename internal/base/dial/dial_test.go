package dial

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// network is a name server with one name, and hosts. Those below 10.0.0.8 accept, 10.0.0.8 refuses, and the others are
// silent.
type network struct {
	mu        sync.Mutex
	addresses []string // none: the look-up fails
	delay     time.Duration
	lookups   atomic.Int32
	book      book
}

func onNetwork(t *testing.T, story func(*testing.T, *network)) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{}
		n.book.resolve = n.resolve
		story(t, n)
		time.Sleep(lookupLimit)
	})
}

func (n *network) answers(delay time.Duration, addresses ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay, n.addresses = delay, addresses
}

func (n *network) resolve(ctx context.Context, host string) ([]string, error) {
	n.mu.Lock()
	delay, addresses := n.delay, n.addresses
	n.lookups.Add(1)
	n.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if len(addresses) == 0 {
		return nil, &net.DNSError{Name: host, IsNotFound: true}
	}
	return addresses, nil
}

type connection struct {
	net.Conn
	to string
}

func connect(ctx context.Context, _, address string) (net.Conn, error) {
	switch {
	case address < "10.0.0.8":
		return connection{to: address}, nil
	case address == "10.0.0.8:1":
		return nil, syscall.ECONNREFUSED
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func (n *network) dial(host string) (to string, took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	began := time.Now()
	conn, err := n.book.dial(ctx, connect, "tcp", host+":1")
	if err == nil {
		to = conn.(connection).to
	}
	return to, time.Since(began), err
}

func (n *network) reaches(t *testing.T, want string, after time.Duration) {
	t.Helper()
	if to, took, err := n.dial("db"); to != want+":1" || took != after {
		t.Errorf("reached %q after %s (%v), want %s after %s", to, took, err, want, after)
	}
}

func TestTheLastGoodAddressOutlastsTheNameServer(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *network) {
		n.answers(0, "10.0.0.1")
		n.reaches(t, "10.0.0.1", 0)
		n.answers(0)
		n.reaches(t, "10.0.0.1", 0)
		n.answers(time.Hour)
		n.reaches(t, "10.0.0.1", freshWithin)
		n.reaches(t, "10.0.0.1", 0)
		time.Sleep(lookupLimit + 1)
		if n.lookups.Load() != 3 {
			t.Errorf("%d look-ups, although one was still running", n.lookups.Load())
		}
		n.answers(time.Millisecond, "10.0.0.2")
		n.reaches(t, "10.0.0.2", time.Millisecond)
	})
}

func TestASlowAnswerHelpsTheNextCall(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *network) {
		n.answers(5*time.Second, "10.0.0.1")
		if _, _, err := n.dial("db"); !errors.Is(err, ErrUnresolved) {
			t.Errorf("before the first answer: %v", err)
		}
		time.Sleep(5 * time.Second)
		n.reaches(t, "10.0.0.1", freshWithin)
	})
}

func TestAnUnknownNameIsNoRefusal(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *network) {
		var cause *net.DNSError
		if _, _, err := n.dial("db"); !errors.Is(err, ErrUnresolved) || !errors.As(err, &cause) {
			t.Errorf("got %v", err)
		}
		if to, _, _ := n.dial("10.0.0.3"); to != "10.0.0.3:1" || n.lookups.Load() != 1 {
			t.Errorf("an address reaches %q, with %d look-ups in all", to, n.lookups.Load())
		}
	})
}

func TestOfSeveralAddressesTheOneThatWorkedComesFirst(t *testing.T) {
	onNetwork(t, func(t *testing.T, n *network) {
		n.answers(0, "10.0.0.9", "10.0.0.8", "10.0.0.1")
		n.reaches(t, "10.0.0.1", nextAfter)
		n.reaches(t, "10.0.0.1", 0)
		n.answers(0, "10.0.0.8", "10.0.0.8")
		if _, took, err := n.dial("db"); !errors.Is(err, syscall.ECONNREFUSED) || took != 0 {
			t.Errorf("where all refuse: %v after %s", err, took)
		}
	})
}
