// Package restclient makes the HTTP client for the members' REST API from the ctl section of a configuration.
// It also reads a member's status, and the reports that package health assesses.
// The operator's commands, the agent and the PgBouncer sidecar share it.
package restclient

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/config"
)

// ConnectTimeout bounds the TCP connect, and again the TLS handshake. Callers bound the whole request by their context.
const ConnectTimeout = 5 * time.Second

// New returns a client with the CA and the client certificate of the ctl section. It sends no password.
func New(c config.Ctl) (*http.Client, error) {
	secure, err := tlsConfig(c)
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Transport: Transport{Transport: &http.Transport{
			TLSClientConfig:     secure,
			DialContext:         dial.With(net.Dialer{Timeout: ConnectTimeout}),
			TLSHandshakeTimeout: ConnectTimeout,
			DisableKeepAlives:   true, // only a new connection shows whether a request was sent
		}},
		// A member doesn't redirect; a server that does is not a member.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

func tlsConfig(c config.Ctl) (*tls.Config, error) {
	out := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: c.Insecure} //nolint:gosec // asked for by -k or ctl.insecure
	out.ServerName = c.ServerName
	var err error
	if c.CACert != "" {
		if out.RootCAs, err = tlsconf.Authorities(c.CACert); err != nil {
			return nil, fmt.Errorf("read ctl.cacert: %w", err)
		}
	}
	own, err := Certificate(c)
	if err != nil {
		return nil, err
	}
	out.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil }
	return out, nil
}

// Certificate loads the client certificate. It is empty if the section names none.
func Certificate(c config.Ctl) (*tls.Certificate, error) {
	if c.CertFile == "" {
		return &tls.Certificate{}, nil
	}
	pair, err := tlsconf.Pair(c.CertFile, c.KeyFile, c.KeyFilePassword.Reveal())
	if err != nil {
		return nil, fmt.Errorf("read ctl.certfile: %w", err)
	}
	return &pair, nil
}
