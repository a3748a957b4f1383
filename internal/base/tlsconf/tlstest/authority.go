// Package tlstest issues certificates for tests, as a company's own authority does.
package tlstest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority is a certificate authority. Its directory holds its certificate, ca.pem, and its key, ca.key.
type Authority struct {
	Certificate *x509.Certificate
	Key         *ecdsa.PrivateKey

	tb     testing.TB
	dir    string
	serial int64 // of the last certificate
}

// New makes an authority.
func New(tb testing.TB) *Authority {
	tb.Helper()
	a := &Authority{tb: tb, dir: tb.TempDir()}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a.Certificate, a.Key = a.sign(template)
	a.write("ca.pem", block("CERTIFICATE", a.Certificate.Raw))
	a.write("ca.key", a.secret(a.Key))
	return a
}

// Path returns the path of a file in the authority's directory. A name that already has a directory is returned
// unchanged.
func (a *Authority) Path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(a.dir, name)
}

// Issue writes a certificate for 127.0.0.1, for servers and clients, with its key into one file. It is valid for that
// long from now.
func (a *Authority) Issue(file string, valid time.Duration) {
	a.tb.Helper()
	cert, key := a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: filepath.Base(file)}, NotAfter: time.Now().Add(valid), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	a.write(file, block("CERTIFICATE", cert.Raw), a.secret(key))
}

// Trust writes the certificates of authorities into one file.
func Trust(file string, all ...*Authority) {
	var blocks [][]byte
	for _, a := range all {
		blocks = append(blocks, block("CERTIFICATE", a.Certificate.Raw))
	}
	all[0].write(file, blocks...)
}

// sign creates a certificate with a new key. An authority's first certificate is self-signed.
func (a *Authority) sign(template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.tb.Fatal(err)
	}
	a.serial++
	template.SerialNumber, template.NotBefore = big.NewInt(a.serial), time.Now().Add(-24*time.Hour)
	parent, by := a.Certificate, a.Key
	if parent == nil {
		parent, by = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), by)
	if err != nil {
		a.tb.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.tb.Fatal(err)
	}
	return cert, key
}

func (a *Authority) secret(key *ecdsa.PrivateKey) []byte {
	a.tb.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.tb.Fatal(err)
	}
	return block("PRIVATE KEY", der)
}

func block(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// write replaces the file atomically, because a handshake may read it at any time.
func (a *Authority) write(file string, blocks ...[]byte) {
	a.tb.Helper()
	path := a.Path(file)
	if err := errors.Join(os.WriteFile(path+".new", bytes.Join(blocks, nil), 0o600), os.Rename(path+".new", path)); err != nil {
		a.tb.Fatal(err)
	}
}
