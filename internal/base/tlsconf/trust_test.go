package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
)

func TestARenewedAuthorityIsTrustedAtTheNextConnection(t *testing.T) {
	old, renewed := tlstest.New(t), tlstest.New(t)
	renewed.Issue("server", time.Hour)
	pair, err := Pair(renewed.Path("server"), "", "")
	file := old.Path("ca.pem")
	roots, err2 := Authorities(file)
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS, server.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{pair}}, log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	connect := func(cfg *tls.Config) error {
		conn, err := tls.Dial("tcp", server.Listener.Addr().String(), cfg)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	cfg := TrustingFile(&tls.Config{RootCAs: roots}, file, "127.0.0.1")
	if err := connect(cfg); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("with the old authority: %v", err)
	}
	tlstest.Trust(file, old, renewed)
	if err := connect(cfg); err != nil {
		t.Errorf("with both: %v", err)
	}
	if err := connect(TrustingFile(&tls.Config{RootCAs: roots}, file, "127.0.0.2")); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("for another host: %v", err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := connect(cfg); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("without the file: %v", err)
	}
}
