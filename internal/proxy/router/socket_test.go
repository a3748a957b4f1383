package router

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

// The data is more than the kernel buffers, so writes are partial, and both directions wait.
func TestASocketCarriesBothDirectionsUntilItIsClosed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	sent := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	plain, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn := asSocket(plain).(*socket)
	var running sync.WaitGroup
	running.Go(func() {
		if peer, err := l.Accept(); err == nil {
			_, _ = io.CopyN(peer, peer, int64(len(sent)))
			_ = peer.Close()
		}
	})
	running.Go(func() {
		if n, err := conn.Write(sent); n != len(sent) || err != nil {
			t.Errorf("%d bytes were written: %v", n, err)
		}
	})
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the echo of %d bytes differs: %v", len(got), err)
	}
	running.Wait()
	if _, err := conn.Write(sent); err == nil {
		t.Error("a write to a closed peer succeeds")
	}
	_ = conn.Close()
	if _, err := conn.Read(sent); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a read after the end: %v", err)
	}
}
