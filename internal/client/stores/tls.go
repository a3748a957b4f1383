package stores

import (
	"crypto/tls"
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf"
)

// clientFiles are the TLS files of a store's client. All are optional.
type clientFiles struct {
	// ca is the servers' authority; empty: the system's.
	ca string
	// cert is the client certificate. Its key is in the same file if key is empty.
	cert, key string
	// password of an encrypted key.
	password string
}

// clientTLS refuses files that can't be used. The client's own certificate is read again for
// each connection, so that a renewed one is used without a restart.
func clientTLS(f clientFiles) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.ca != "" {
		var err error
		if cfg.RootCAs, err = tlsconf.Authorities(f.ca); err != nil {
			return nil, err
		}
	}
	if f.cert == "" {
		return cfg, nil
	}
	if _, err := f.certificate(); err != nil {
		return nil, err
	}
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return f.valid(time.Now()) }
	return cfg, nil
}

// valid returns the certificate, or an error if it has expired. The server would reject it too, but its alert is
// usually lost, because it closes the connection at the same time.
func (f clientFiles) valid(now time.Time) (*tls.Certificate, error) {
	pair, err := f.certificate()
	if err == nil && pair.Leaf != nil && now.After(pair.Leaf.NotAfter) {
		return nil, fmt.Errorf("tls certificate %s expired at %s: renew it", f.cert, pair.Leaf.NotAfter.Format(time.RFC3339))
	}
	return pair, err
}

func (f clientFiles) certificate() (*tls.Certificate, error) {
	pair, err := tlsconf.Pair(f.cert, f.key, f.password)
	if err != nil {
		return nil, fmt.Errorf("tls %w", err)
	}
	return &pair, nil
}
