package daemon

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/config/restclient"
)

// peers is the HTTP client for the other members' REST APIs. It keeps one connection to each.
type peers struct {
	*http.Client
	clientCert atomic.Pointer[tls.Certificate] // the client certificate
	log        *slog.Logger
	failures   sync.Map // when a TLS error was last logged, by address
}

// newPeers continues without a client certificate if that can't be read, because a running server needs its agent.
func newPeers(c config.Ctl, log *slog.Logger) *peers {
	own, err := restclient.Certificate(c)
	if err != nil {
		log.Error("cannot load the client certificate; requests to other members go without one until it is fixed and reloaded", "err", err)
		own = &tls.Certificate{}
	}
	p := &peers{log: log}
	p.clientCert.Store(own)
	p.Client = &http.Client{Transport: restclient.Transport{Failed: p.logFailure, Transport: &http.Transport{
		// These limits end a connection attempt that outlives its request. If it succeeds, the next request uses it.
		DialContext: dial.With(net.Dialer{Timeout: restclient.ConnectTimeout}), TLSHandshakeTimeout: restclient.ConnectTimeout,
		IdleConnTimeout: 30 * time.Second, MaxIdleConnsPerHost: 1,
		// As in Patroni, agents don't verify each other's certificates. The information they request is public, and the store
		// has the final say.
		TLSClientConfig: &tls.Config{
			InsecureSkipVerify:   true, //nolint:gosec // see above
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return p.clientCert.Load(), nil },
		},
	}}}
	return p
}

// logFailure logs a TLS error, at most once in ten minutes for each member. Most callers only note that there was no answer.
func (p *peers) logFailure(host string, err *restclient.TLSError) {
	if last, logged := p.failures.Load(host); !logged || time.Since(last.(time.Time)) > 10*time.Minute {
		p.failures.Store(host, time.Now())
		p.log.Error("a TLS error keeps this agent from asking another member", "address", host, "cause", err.Cause, "remedy", err.Remedy)
	}
}
