package kube

import (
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
	"slices"
	"strings"
	"time"
)

// Context names the only context of every kubeconfig.
const Context = "test"

// CAFile returns the path of the server's self-signed certificate. It is also valid for 127.0.0.1, for proxies.
func (s *Server) CAFile() string { return s.file("ca.pem") }

// AdminKubeconfig returns the path of a kubeconfig with all rights.
func (s *Server) AdminKubeconfig() string { return s.file("admin") }

// keyFile holds the key of the certificate, which also signs the tokens.
func (s *Server) keyFile() string { return s.file("key.pem") }

// certify creates the certificate, and a client that trusts it.
func (s *Server) certify() error {
	host, _, err1 := net.SplitHostPort(s.opt.Addr)
	key, err2 := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: apiServer}, IPAddresses: []net.IP{net.ParseIP(host), net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err1 := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	secret, err2 := x509.MarshalECPrivateKey(key)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(certificate)
	s.client = &http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	return errors.Join(os.WriteFile(s.CAFile(), certificate, 0o600),
		os.WriteFile(s.keyFile(), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: secret}), 0o600))
}

// WriteKubeconfig writes a kubeconfig for the server, or a TCP proxy of it, at addr. The token goes to path+".token".
func (s *Server) WriteKubeconfig(path, addr, token string) error {
	return errors.Join(replace(path+".token", token), replace(path, s.kubeconfig(addr, "tokenFile", path+".token")))
}

// WriteInlineKubeconfig writes a kubeconfig that contains the token. Patroni reads no token file outside a pod.
func (s *Server) WriteInlineKubeconfig(path, token string) error {
	return replace(path, s.kubeconfig(s.opt.Addr, "token", token))
}

// Environment returns env with that kubeconfig as the only way to find an API server.
func Environment(env []string, kubeconfig string) []string {
	return append(slices.DeleteFunc(slices.Clone(env), func(kv string) bool {
		return strings.HasPrefix(kv, "KUBERNETES_SERVICE_") || strings.HasPrefix(kv, "KUBECONFIG=")
	}), "KUBECONFIG="+kubeconfig)
}

func (s *Server) kubeconfig(addr, login, value string) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: %[1]s
contexts:
- name: %[1]s
  context: {cluster: %[1]s, user: %[1]s}
clusters:
- name: %[1]s
  cluster: {server: %[2]q, certificate-authority: %[3]q}
users:
- name: %[1]s
  user: {%[4]s: %[5]q}
`, Context, "https://"+addr, s.CAFile(), login, value)
}

// replace writes a file so that no reader sees a part of it.
func replace(path, text string) error {
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
