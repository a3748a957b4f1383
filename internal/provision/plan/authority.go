package plan

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// Members' certificates are issued by an authority that Regent creates, or by the user's own. Certificates and keys go in and
// out as PEM, and the caller gives the time.

const (
	day = 24 * time.Hour
	// Clients can't be given a new authority without their help, so it outlives the cluster.
	authorityLife = 30 * 365 * day
	// backdated makes a new certificate valid on a host whose clock is behind, even by a time zone.
	backdated = day
)

// Authority is a signing certificate, followed by its issuers up to a root.
type Authority struct{ chain []*x509.Certificate }

// CreateAuthority returns the certificate and the key of a new authority.
func CreateAuthority(name string, now time.Time) (cert, key []byte, err error) {
	signer, key, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		// A server names the authorities that it trusts by their subjects, so that of a successor must differ.
		Subject:   pkix.Name{Organization: []string{"Regent"}, CommonName: name, SerialNumber: rand.Text()[:8]},
		NotBefore: now.Add(-backdated), NotAfter: now.Add(authorityLife),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer)
	if err != nil {
		return nil, nil, fmt.Errorf("create the certificate authority: %w", err)
	}
	return encodeDER(der), key, nil
}

// ForLoopback returns a certificate for this host's own names, and its key. The certificate is followed by an authority that
// has signed nothing else. So one file serves the server as its chain, and clients as their root.
func ForLoopback(name string, now time.Time) (cert, key []byte, err error) {
	root, rootKey, errRoot := CreateAuthority(name, now)
	key, errKey := NewKey()
	pair, errPair := tls.X509KeyPair(root, rootKey)
	if err := errors.Join(errRoot, errKey, errPair); err != nil {
		return nil, nil, err
	}
	request := CertRequest{Subject: "localhost", Names: []string{"localhost", "127.0.0.1", "::1"}, Key: key}
	cert, err = Authority{[]*x509.Certificate{pair.Leaf}}.Issue(pair.PrivateKey, request, int(authorityLife/day), now)
	return append(cert, root...), key, err
}

// ReadAuthority checks an authority's certificates.
func ReadAuthority(text []byte, now time.Time) (Authority, error) {
	chain, err := Certificates(text)
	if err != nil {
		return Authority{}, err
	}
	for i, c := range chain {
		switch issuer := chain[min(i+1, len(chain)-1)]; {
		case !c.IsCA:
			return Authority{}, fmt.Errorf("%q is not the certificate of an authority", c.Subject)
		case now.After(c.NotAfter) || now.Before(c.NotBefore):
			return Authority{}, fmt.Errorf("%q is valid only from %s to %s", c.Subject, c.NotBefore.Format(time.DateOnly),
				c.NotAfter.Format(time.DateOnly))
		case !bytes.Equal(c.RawIssuer, issuer.RawSubject):
			return Authority{}, fmt.Errorf("%q must be followed by its issuer %q, and so on up to the root", c.Subject, c.Issuer)
		}
	}
	return Authority{chain}, nil
}

// Certificates parses all certificates in a text. There is at least one, unless there is an error.
func Certificates(text []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("read a certificate: %w", err)
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, errors.New("it has no certificate in PEM form")
	}
	return all, nil
}

// EncodePEM returns certificates as PEM.
func EncodePEM(chain ...*x509.Certificate) (text []byte) {
	for _, c := range chain {
		text = append(text, encodeDER(c.Raw)...)
	}
	return text
}

func encodeDER(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// Chain is the whole authority, without anything else that its file had.
func (a Authority) Chain() []byte { return EncodePEM(a.chain...) }

// Root is what clients trust. libpq accepts no intermediate in its place.
func (a Authority) Root() []byte { return EncodePEM(a.root()) }

func (a Authority) root() *x509.Certificate { return a.chain[len(a.chain)-1] }

// SameRoot reports whether whoever trusts one of the authorities also accepts the certificates of the other.
func (a Authority) SameRoot(text []byte) bool {
	chain, err := Certificates(text)
	if err != nil {
		return false
	}
	other := chain[len(chain)-1]
	return bytes.Equal(a.root().RawSubject, other.RawSubject) && bytes.Equal(a.root().RawSubjectPublicKeyInfo, other.RawSubjectPublicKeyInfo)
}

// RootOf returns the root that a certificate with its issuers leads to, or nil. It ignores dates and names.
func RootOf(cert, roots []byte) *x509.Certificate {
	chain, err := Certificates(cert)
	if err != nil {
		return nil
	}
	all, _ := Certificates(roots) // then none fits
	for _, root := range all {
		if chain[len(chain)-1].CheckSignatureFrom(root) == nil {
			return root
		}
	}
	return nil
}

// NewKey returns a member's private key.
func NewKey() ([]byte, error) {
	_, text, err := newKey()
	return text, err
}

func newKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("encode a key: %w", err)
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// CertRequest is what a member's certificate is to have.
type CertRequest struct {
	Subject string
	// Names are host names and IP addresses.
	Names []string
	// Key is from NewKey.
	Key []byte
}

// dnsNames include the addresses, because libpq before version 15 compares only these names.
func (r CertRequest) dnsNames() []string {
	return slices.Compact(slices.Sorted(slices.Values(r.Names)))
}

// Issue returns a certificate for servers and clients, followed by the intermediate authorities. It ends after the
// given days, or with its authority.
func (a Authority) Issue(signer crypto.PrivateKey, r CertRequest, days int, now time.Time) ([]byte, error) {
	if a.chain[0].PublicKeyAlgorithm == x509.Ed25519 {
		return nil, errors.New("the authority has an Ed25519 key, and PostgreSQL's logins fail with a certificate that such a key " +
			"has signed: use an authority with an RSA or ECDSA key")
	}
	block, _ := pem.Decode(r.Key)
	if block == nil {
		return nil, errors.New("the key is not in PEM form")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, signs := parsed.(crypto.Signer)
	if err != nil || !signs {
		return nil, errors.Join(errors.New("the key is damaged"), err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: r.Subject}, DNSNames: r.dnsNames(),
		NotBefore: now.Add(-backdated), NotAfter: now.Add(time.Duration(days) * day), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, name := range template.DNSNames {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		}
	}
	for _, c := range a.chain {
		if c.NotAfter.Before(template.NotAfter) {
			template.NotAfter = c.NotAfter
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.chain[0], key.Public(), signer)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate: %w", err)
	}
	text := append(encodeDER(der), EncodePEM(a.chain[:len(a.chain)-1]...)...)
	_, err = VerifyCert(a.Root(), text, r.Key, now)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.CANotAuthorizedForThisName {
		err = fmt.Errorf("%w\nThe authority's name constraints must allow all of %s. Applications reach the router as localhost",
			err, strings.Join(template.DNSNames, ", "))
	}
	return text, err
}

// Fits reports whether a certificate is valid now, and has what Issue would give it.
func (a Authority) Fits(cert []byte, r CertRequest, now time.Time) bool {
	leaf, err := VerifyCert(a.Root(), cert, r.Key, now)
	return err == nil && slices.Equal(leaf.DNSNames, r.dnsNames())
}

// VerifyCert checks that a certificate belongs to a key, and that whoever trusts root accepts it from a server and from a client.
func VerifyCert(root, cert, key []byte, now time.Time) (*x509.Certificate, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("match the certificate with its key: %w", err)
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	options.Roots.AppendCertsFromPEM(root)
	options.Intermediates.AppendCertsFromPEM(cert)
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		options.KeyUsages = []x509.ExtKeyUsage{usage}
		if _, err := pair.Leaf.Verify(options); err != nil {
			return nil, fmt.Errorf("verify the certificate: %w", err)
		}
	}
	return pair.Leaf, nil
}
