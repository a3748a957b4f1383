package kube

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// A Queue is a proxy that holds each request back, as an overloaded API server does. It drops a request whose client has given
// up. The events of an open watch pass at once.
type Queue struct {
	server   http.Server
	listener net.Listener
	delay    atomic.Int64
}

// NewQueue puts a queue without a delay before the server. Addr is the queue's from now on, so pods that start later use it. The
// administrator and the controller manager don't. The caller runs it.
func (s *Server) NewQueue() (*Queue, error) {
	route, err := net.Dial("udp", s.opt.Addr) // sends nothing, and finds this process's address in the server's network
	if err != nil {
		return nil, fmt.Errorf("make a queue: %w", err)
	}
	defer route.Close()
	ip := route.LocalAddr().(*net.UDPAddr).IP
	q := &Queue{}
	cert, err := s.certificateFor(ip)
	if err == nil {
		q.listener, err = tls.Listen("tcp", ip.String()+":0", &tls.Config{Certificates: []tls.Certificate{cert}})
	}
	if err != nil {
		return nil, fmt.Errorf("make a queue: %w", err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.opt.Addr})
	q.server.ErrorLog = log.New(io.Discard, "", 0)
	proxy.Transport, proxy.ErrorLog = s.client.Transport, q.server.ErrorLog
	q.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body) // only then does net/http notice a client that hangs up
		if err == nil && procs.Pause(r.Context(), time.Duration(q.delay.Load())) == nil {
			r.Body = io.NopCloser(bytes.NewReader(body))
			proxy.ServeHTTP(w, r)
		}
	})
	s.queue.Store(q)
	return q, nil
}

func (s *Server) certificateFor(ip net.IP) (tls.Certificate, error) {
	ca, err := tls.LoadX509KeyPair(s.CAFile(), s.keyFile())
	if err != nil {
		return ca, err
	}
	leaf := &x509.Certificate{IPAddresses: []net.IP{ip}, NotBefore: ca.Leaf.NotBefore, NotAfter: ca.Leaf.NotAfter}
	der, err := x509.CreateCertificate(rand.Reader, leaf, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: ca.PrivateKey}, err
}

// Delay sets how long each new request waits.
func (q *Queue) Delay(d time.Duration) { q.delay.Store(int64(d)) }

// Run serves until ctx ends.
func (q *Queue) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = q.server.Close() })()
	if err := q.server.Serve(q.listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
