package tlsconf

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"
)

// Files name a node's certificate, its key and the authority that issued every
// node's certificate, all in PEM.
type Files struct {
	Cert, Key, CA string
}

// FromFiles returns the configuration of a node for both ends of a connection. All three
// files are read again for every connection, so that renewed ones are used without a
// restart, and a mistake in them shows in the error of the next connection. To change
// the authority, put both into CA until every node's certificate is from the new one.
func FromFiles(f Files) (*tls.Config, error) {
	if _, err := Authorities(f.CA); err != nil {
		return nil, err
	}
	if _, err := f.certificate(); err != nil {
		return nil, err
	}
	cfg := base()
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return f.certificate() }
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return f.certificate() }
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		roots, err := Authorities(f.CA)
		if err != nil {
			return err
		}
		return verify(state, roots, time.Now(), ErrUntrusted)
	}
	return cfg, nil
}

func (f Files) certificate() (*tls.Certificate, error) {
	cert, err := Pair(f.Cert, f.Key, "")
	if err != nil {
		return nil, fmt.Errorf("tls %w", err)
	}
	return &cert, nil
}

// These errors explain a failed handshake to an operator.
var (
	// ErrSecretDiffers means that the two ends' certificates were derived from different secrets.
	ErrSecretDiffers = errors.New("the cluster secret differs")
	// ErrUntrusted means that the configured authority did not issue the peer's certificate.
	ErrUntrusted = errors.New("the peer's certificate isn't from the configured authority")
	// ErrRefused means that the peer rejected this node's certificate, which is from files.
	ErrRefused = errors.New("the peer refused our certificate: it isn't from the peer's authority, or has expired")
	// ErrPlain means that this end speaks TLS and the peer doesn't.
	ErrPlain = errors.New("the peer speaks plain text, this node TLS: give both the same cluster secret")
)
