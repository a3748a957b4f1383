package daemon

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"sync/atomic"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/config/restclient"
)

// peers is the HTTP client for the other members' REST APIs.
type peers struct {
	*http.Client
	clientCert atomic.Pointer[tls.Certificate] // the client certificate
}

// newPeers continues without a client certificate if that can't be read, because a running server needs its agent.
func newPeers(c config.Ctl, log *slog.Logger) *peers {
	own, err := restclient.Certificate(c)
	if err != nil {
		log.Error("cannot load the client certificate; requests to other members go without one until it is fixed and reloaded", "err", err)
		own = &tls.Certificate{}
	}
	p := &peers{}
	p.clientCert.Store(own)
	p.Client = &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, // a refused connection then shows at once that a member is down
		// As in Patroni, agents don't verify each other's certificates. The information they request is public, and the store
		// has the final say.
		TLSClientConfig: &tls.Config{
			InsecureSkipVerify:   true, //nolint:gosec // see above
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return p.clientCert.Load(), nil },
		},
	}}
	return p
}
