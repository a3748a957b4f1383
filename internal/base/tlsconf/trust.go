package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
)

// TrustingFile returns a copy of a client's configuration for one host, which reads the authorities from the file for
// each connection. A renewed authority is then used without a restart. While the file can't be read, cfg's own
// authorities apply. cfg is returned unchanged if there is no file, or if it verifies nothing.
func TrustingFile(cfg *tls.Config, file, host string) *tls.Config {
	if cfg == nil || file == "" || cfg.InsecureSkipVerify {
		return cfg
	}
	out := cfg.Clone()
	out.InsecureSkipVerify = true // VerifyConnection does that
	out.VerifyConnection = func(s tls.ConnectionState) error {
		o := x509.VerifyOptions{DNSName: host, Roots: cfg.RootCAs, Intermediates: x509.NewCertPool()}
		if roots, err := Authorities(file); err == nil {
			o.Roots = roots
		}
		for _, cert := range s.PeerCertificates[1:] { // a client always gets at least one
			o.Intermediates.AddCert(cert)
		}
		if _, err := s.PeerCertificates[0].Verify(o); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
	return out
}

// Certificates reads all certificates of a file, in their order. The file may also hold a key.
func Certificates(file string) ([]*x509.Certificate, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	all := certificatesIn(content)
	if len(all) == 0 {
		return nil, errors.New("it holds no certificate")
	}
	return all, nil
}
