package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
)

// peers is the HTTP client for the other members' REST APIs. It keeps one connection to each.
type peers struct {
	*http.Client
	transport atomic.Pointer[restclient.Transport]
	log       *slog.Logger
	failures  sync.Map // when a TLS error was last logged, by address
}

// newPeers continues if a certificate can't be read, because a running server needs its agent.
func newPeers(c *config.Config, log *slog.Logger) *peers {
	secure, err := peerTLS(c)
	if err != nil {
		log.Error("cannot load a certificate of the section ctl; requests to other members may fail until it is fixed and reloaded", "err", err)
	}
	p := &peers{log: log}
	p.Client = &http.Client{Transport: p}
	p.use(secure)
	return p
}

// peerTLS returns a usable configuration even with an error. That has no client certificate, or trusts no authority.
//
// As in Patroni, agents by default don't verify each other's certificates. The information they request is public, and
// the store has the final say.
func peerTLS(c *config.Config) (*tls.Config, error) {
	own, err := restclient.Certificate(c.Ctl)
	if err != nil {
		own = &tls.Certificate{}
	}
	secure := &tls.Config{
		InsecureSkipVerify:   !c.Regent.VerifyMembers, //nolint:gosec // see above
		ServerName:           c.Ctl.ServerName,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil },
	}
	if c.Regent.VerifyMembers && c.Ctl.CACert != "" {
		var unread error
		if secure.RootCAs, unread = tlsconf.Authorities(c.Ctl.CACert); unread != nil {
			secure.RootCAs, err = x509.NewCertPool(), errors.Join(err, fmt.Errorf("read ctl.cacert: %w", unread))
		}
	}
	return secure, err
}

// use makes all further requests with this configuration.
func (p *peers) use(secure *tls.Config) {
	former := p.transport.Swap(&restclient.Transport{Failed: p.logFailure, Transport: &http.Transport{
		// These limits end a connection attempt that outlives its request. If it succeeds, the next request uses it.
		DialContext: dial.With(net.Dialer{Timeout: restclient.ConnectTimeout}), TLSHandshakeTimeout: restclient.ConnectTimeout,
		IdleConnTimeout: 30 * time.Second, MaxIdleConnsPerHost: 1, TLSClientConfig: secure,
	}})
	if former != nil {
		former.CloseIdleConnections()
	}
}

// RoundTrip implements http.RoundTripper.
func (p *peers) RoundTrip(req *http.Request) (*http.Response, error) {
	return p.transport.Load().RoundTrip(req)
}

// CloseIdleConnections is what the client's method of that name calls.
func (p *peers) CloseIdleConnections() { p.transport.Load().CloseIdleConnections() }

// logFailure logs a TLS error, at most once in ten minutes for each member. Most callers only note that there was no answer.
func (p *peers) logFailure(host string, err *restclient.TLSError) {
	if last, logged := p.failures.Load(host); !logged || time.Since(last.(time.Time)) > 10*time.Minute {
		p.failures.Store(host, time.Now())
		p.log.Error("a TLS error keeps this agent from asking another member", "address", host, "cause", err.Cause, "remedy", err.Remedy)
	}
}
