package tlsconf

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Libpq holds libpq's parameters sslmode, sslcert and so on. Those that are empty have libpq's defaults.
type Libpq struct {
	Mode, Cert, Key, Password string
	RootCert, CRL, CRLDir     string
}

// Config returns a client configuration that accepts the servers that libpq accepts. Unlike libpq, it falls back to the
// system's authorities if a verifying mode has no root certificate at all. The certificate may also be for one of
// the host's aliases.
func (l Libpq) Config(host string, aliases ...string) (*tls.Config, error) {
	home, _ := os.UserHomeDir()
	standard := func(name string) string { return filepath.Join(cmp.Or(home, os.DevNull), ".postgresql", name) }
	cfg := &tls.Config{InsecureSkipVerify: true} // VerifyConnection does that
	if net.ParseIP(host) == nil {
		cfg.ServerName = host
	}
	cert := cmp.Or(l.Cert, standard("postgresql.crt"))
	if _, err := os.Stat(cert); err == nil || l.Cert != "" && !errors.Is(err, fs.ErrNotExist) {
		pair, err := Pair(cert, cmp.Or(l.Key, standard("postgresql.key")), l.Password)
		if err != nil {
			return nil, err
		}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	var t trust
	if l.Mode == "verify-full" || l.RootCert == "system" {
		t.hosts = append([]string{host}, aliases...)
	}
	switch roots, err := os.ReadFile(cmp.Or(l.RootCert, standard("root.crt"))); {
	case l.RootCert == "system":
	case err == nil:
		if t.authorities = certificatesIn(roots); len(t.authorities) == 0 {
			return nil, fmt.Errorf("sslrootcert %s: no certificate in it", l.RootCert)
		}
		if l.CRL == "" && l.CRLDir == "" {
			l.CRL = standard("root.crl")
		}
		t.readLists(l.CRL, l.CRLDir)
	case !strings.HasPrefix(l.Mode, "verify-"):
		return cfg, nil
	case l.RootCert != "":
		return nil, fmt.Errorf("sslrootcert: %w", err)
	}
	cfg.VerifyConnection = func(s tls.ConnectionState) error { return t.verify(s.PeerCertificates) }
	return cfg, nil
}

// trust is what a server's certificate is checked against.
type trust struct {
	// hosts is empty if any name will do.
	hosts []string
	// authorities, or else the system's authorities are trusted.
	authorities []*x509.Certificate
	// lists are revocation lists, in DER. If revocable is set, each issuer must have a current one.
	lists     [][]byte
	revocable bool
}

func blocksIn(content []byte, kind string) (all [][]byte) {
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == kind {
			all = append(all, block.Bytes)
		}
	}
	return all
}

func certificatesIn(content []byte) (all []*x509.Certificate) {
	for _, der := range blocksIn(content, "CERTIFICATE") {
		if cert, err := x509.ParseCertificate(der); err == nil {
			all = append(all, cert)
		}
	}
	return all
}

// readLists reads a file of revocation lists, and a directory that `openssl rehash` has prepared. libpq checks no
// revocation if it can't read the file.
func (t *trust) readLists(file, dir string) {
	if file != "" {
		content, _ := os.ReadFile(file)
		if t.lists = blocksIn(content, "X509 CRL"); len(t.lists) == 0 {
			return
		}
	}
	t.revocable = true
	entries, _ := os.ReadDir(dir) // without lists, every certificate is rejected
	for _, e := range entries {
		if hashed, _ := filepath.Match("????????.r[0-9]*", e.Name()); hashed {
			content, _ := os.ReadFile(filepath.Join(dir, e.Name()))
			t.lists = append(t.lists, blocksIn(content, "X509 CRL")...)
		}
	}
}

func (t trust) verify(presented []*x509.Certificate) error {
	if len(presented) == 0 {
		return errors.New("the server has no certificate")
	}
	o := x509.VerifyOptions{Intermediates: x509.NewCertPool()}
	for _, cert := range presented[1:] {
		o.Intermediates.AddCert(cert)
	}
	if len(t.authorities) > 0 {
		o.Roots = x509.NewCertPool()
	}
	for _, cert := range t.authorities { // OpenSSL ends a chain only at a self-signed certificate
		if bytes.Equal(cert.RawIssuer, cert.RawSubject) {
			o.Roots.AddCert(cert)
		} else {
			o.Intermediates.AddCert(cert)
		}
	}
	chains, err := presented[0].Verify(o)
	if err != nil {
		return err
	}
	for i, chain := 0, chains[0]; t.revocable && i < len(chain); i++ {
		if err := t.checkRevocation(chain[i], chain[min(i+1, len(chain)-1)]); err != nil {
			return err
		}
	}
	if len(t.hosts) > 0 && NameFor(presented[0], t.hosts) == "" {
		return fmt.Errorf("the server's certificate (%s) does not match the host name %q", presented[0].Subject, t.hosts[0])
	}
	return nil
}

func (t trust) checkRevocation(cert, issuer *x509.Certificate) error {
	current := false
	for _, der := range t.lists {
		list, err := x509.ParseDERCRL(der) //lint:ignore SA1019 its successor rejects version 1, which `openssl ca` writes
		//lint:ignore SA1019 as above
		if err != nil || issuer.CheckCRLSignature(list) != nil {
			continue
		}
		l, now := list.TBSCertList, time.Now()
		if now.Before(l.ThisUpdate) || !l.NextUpdate.IsZero() && now.After(l.NextUpdate) {
			continue
		}
		current = true
		for _, revoked := range l.RevokedCertificates {
			if revoked.SerialNumber.Cmp(cert.SerialNumber) == 0 {
				return fmt.Errorf("the certificate of %s is revoked", cert.Subject)
			}
		}
	}
	if !current {
		return fmt.Errorf("sslcrl and sslcrldir have no current revocation list of %s", issuer.Subject)
	}
	return nil
}

// NameFor returns the first of the hosts that libpq would accept the certificate for, or "".
func NameFor(cert *x509.Certificate, hosts []string) string {
	for _, host := range hosts {
		if isFor(cert, host) {
			return host
		}
	}
	return ""
}

// isFor matches a host as libpq does. The Common Name counts unless there is an alternative name of the host's kind, and
// an address may be written as a DNS name.
func isFor(cert *x509.Certificate, host string) bool {
	names, ip := cert.DNSNames, net.ParseIP(host)
	if ip == nil && len(names) == 0 || ip != nil && len(cert.IPAddresses) == 0 {
		names = append(slices.Clone(names), cert.Subject.CommonName)
	}
	label, domain, _ := strings.Cut(host, ".")
	return slices.ContainsFunc(cert.IPAddresses, ip.Equal) || slices.ContainsFunc(names, func(name string) bool {
		return strings.EqualFold(name, host) || label != "" && domain != "" && strings.EqualFold(name, "*."+domain)
	})
}
