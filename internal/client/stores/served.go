package stores

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"sync/atomic"

	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/internal/config"
)

// ServedBy returns the certificates that a node of the embedded store shows to a new connection, even if they have
// expired. It returns nil if the node doesn't answer, or if the store uses no certificate files.
func ServedBy(ctx context.Context, r config.Raft, addr string) []*x509.Certificate {
	if r.CertFile == "" {
		return nil
	}
	secured, err := RaftSecurity(r).TLS("client")
	if err != nil {
		return nil
	}
	var shown atomic.Pointer[[]*x509.Certificate]
	shown.Store(new([]*x509.Certificate))
	verify := secured.VerifyConnection
	secured.VerifyConnection = func(s tls.ConnectionState) error {
		shown.Store(&s.PeerCertificates)
		return verify(s)
	}
	if client, err := embedded.Dial(ctx, embedded.ClientConfig{Addrs: []string{addr}, TLS: secured}); err == nil {
		_ = client.Close() // only the handshake was needed
	}
	return *shown.Load()
}
