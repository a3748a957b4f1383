package sandbox

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"path/filepath"
)

// Secure restarts a single etcd server with TLS and users. From then on, Section names a user that may use only the keys
// of that scope.
func (s *StoreServer) Secure(ctx context.Context, scope string) error {
	trusted, own := filepath.Join(s.dir, "ca.pem"), filepath.Join(s.dir, "server.pem")
	a, err := newAuthority(trusted)
	if err == nil {
		_, err = a.issue(own, &x509.Certificate{Subject: pkix.Name{CommonName: s.name}, IPAddresses: []net.IP{net.ParseIP(s.machine.Addr())}})
	}
	// The plain port stays for this package's own requests. It is not advertised.
	url := "https://" + at(s.machine, s.port[2])
	s.tlsFlags = []string{
		"--listen-client-urls", "http://" + s.Addr() + "," + url, "--advertise-client-urls", url, "--cert-file", own, "--key-file", own,
	}
	password := rand.Text()
	if err := errors.Join(err, s.Kill(), s.Start(), s.Await(ctx), s.addUsers(ctx, scope, password)); err != nil {
		return fmt.Errorf("secure server %s: %w", s.name, err)
	}
	s.login = fmt.Sprintf("  protocol: https\n  cacert: %s\n  username: agent\n  password: %q\n", trusted, password)
	return nil
}

func (s *StoreServer) addUsers(ctx context.Context, scope, password string) (err error) {
	call := func(route, payload string, args ...any) {
		if err == nil {
			_, err = s.post(ctx, "/v3/auth/"+route, fmt.Sprintf(payload, args...))
		}
	}
	for _, user := range []string{"root", "agent"} {
		call("user/add", `{"name": %q, "password": %q}`, user, password)
		call("role/add", `{"name": %q}`, user)
		call("user/grant", `{"user": %q, "role": %[1]q}`, user)
	}
	key := func(end string) string { return base64.StdEncoding.EncodeToString([]byte("/service/" + scope + end)) }
	call("role/grant", `{"name": "agent", "perm": {"permType": "READWRITE", "key": %q, "range_end": %q}}`, key("/"), key("0"))
	call("enable", "{}")
	return err
}
