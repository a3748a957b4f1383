package sandbox

import (
	"bytes"
	"context"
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
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// authority signs the certificates of a cluster or a store.
type authority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// newAuthority creates an authority, and writes its certificate to the file.
func newAuthority(file string) (*authority, error) {
	own, key, err := new(authority).sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "sandbox"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	if err != nil {
		return nil, err
	}
	return &authority{own, key}, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Raw}), 0o600)
}

// certify creates the authority and the certificates of the nodes and roles, if anything uses TLS.
func (c *Cluster) certify() (err error) {
	if !c.opt.TLS && c.opt.Logins != CertificateLogins {
		return nil
	}
	if c.authority, err = newAuthority(c.authorityFile()); err != nil {
		return err
	}
	for _, n := range c.nodes {
		_, failed := n.issue()
		err = errors.Join(err, failed)
	}
	for _, r := range c.opt.roles() {
		_, failed := c.authority.issue(c.certificateOf(r), &x509.Certificate{Subject: pkix.Name{CommonName: r.name}})
		err = errors.Join(err, failed)
	}
	if c.opt.ClientTLS && err == nil {
		return splitKey(c.certificateOf(c.opt.roles()[0]))
	}
	return err
}

// sign makes a certificate with a new key. An authority without a certificate makes a self-signed one.
func (a *authority) sign(template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	parent, signer := a.certificate, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, nil, err
	}
	made, err := x509.ParseCertificate(der)
	return made, key, err
}

func (c *Cluster) authorityFile() string { return filepath.Join(c.opt.Dir, "ca.pem") }

// certificateFile holds the node's certificate and its key.
func (n *Node) certificateFile() string { return filepath.Join(n.dir, "rest.pem") }

// Certificates returns the authority's file, and the one with the node's certificate and key. The cluster must have TLS.
func (n *Node) Certificates() (authority, own string) {
	return n.c.authorityFile(), n.certificateFile()
}

// SSLParameters returns libpq's parameters for a client, each as NAME=value.
func (c *Cluster) SSLParameters() []string {
	if !c.opt.ClientTLS {
		return []string{"sslmode=disable"}
	}
	own := c.certificateOf(c.opt.roles()[0])
	return []string{"sslmode=verify-full", "sslrootcert=" + c.authorityFile(), "sslcert=" + own, "sslkey=" + own + ".key"}
}

// splitKey gives a certificate's key a file of its own, because pgx reads only the first block of sslkey.
func splitKey(file string) error {
	both, err := os.ReadFile(file)
	_, key := pem.Decode(both)
	return errors.Join(err, os.WriteFile(file+".key", key, 0o600))
}

// issue replaces the node's certificate.
func (n *Node) issue() (*x509.Certificate, error) {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: n.name}, IPAddresses: []net.IP{net.ParseIP(n.machine.Addr())}}
	if n.c.opt.Domain != "" {
		template.DNSNames = []string{n.name + "." + n.c.opt.Domain}
	}
	if n.c.opt.Logins == CertificateLogins || n.c.opt.ClientTLS { // before PostgreSQL 15, libpq looks for an address only among the names
		template.DNSNames = append(template.DNSNames, n.machine.Addr())
	}
	if n.listensEverywhere() {
		template.DNSNames = append(template.DNSNames, "localhost") // where Patroni then looks for its own server
	}
	return n.c.authority.issue(n.certificateFile(), template)
}

// issue replaces the file by a new certificate and its key.
func (a *authority) issue(file string, template *x509.Certificate) (*x509.Certificate, error) {
	made, key, err := a.sign(template)
	if err != nil {
		return nil, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: made.Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
	next := file + ".new"
	return made, errors.Join(os.WriteFile(next, text, 0o600), os.Rename(next, file))
}

// tlsSettings returns the end of the restapi section and a ctl section, or nothing without TLS.
func (n *Node) tlsSettings() string {
	if !n.c.opt.TLS {
		return ""
	}
	if n.c.opt.ClientCertificates {
		return fmt.Sprintf(`  certfile: %[1]s
  keyfile: %[1]s
  cafile: %[2]s
  verify_client: required
  allowlist: [%[3]s]
  allowlist_include_members: true
ctl:
  cacert: %[2]s
  certfile: %[1]s
  keyfile: %[1]s
`, n.certificateFile(), n.c.authorityFile(), ownAddress(n.machine))
	}
	return fmt.Sprintf("  certfile: %[1]s\n  keyfile: %[1]s\nctl:\n  cacert: %[2]s\n", n.certificateFile(), n.c.authorityFile())
}

// Client returns a client for the nodes' REST APIs. It keeps no connection.
func (c *Cluster) Client() *http.Client {
	transport := &http.Transport{DisableKeepAlives: true}
	if c.authority != nil {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AddCert(c.authority.certificate)
		transport.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(c.nodes[0].certificateFile(), c.nodes[0].certificateFile())
			return &pair, err
		}
	}
	return &http.Client{Transport: transport}
}

// RenewCertificate gives the node a new certificate and reloads its agent. It returns when the agent serves that
// certificate. The cluster must have TLS.
func (n *Node) RenewCertificate(ctx context.Context) error {
	made, err := n.issue()
	if err == nil {
		err = n.Signal(Agent, unix.SIGHUP)
	}
	if err == nil {
		err = Insist(ctx, func() error { return n.serves(ctx, made) })
	}
	if err != nil {
		return fmt.Errorf("renew the certificate of %s: %w", n.name, err)
	}
	return nil
}

func (n *Node) serves(ctx context.Context, want *x509.Certificate) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.RESTURL()+"/liveness", nil)
	if err != nil {
		return err
	}
	resp, err := n.c.Client().Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if !bytes.Equal(resp.TLS.PeerCertificates[0].Raw, want.Raw) {
		return errors.New("it serves the old one")
	}
	return nil
}
