package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/client/restclient"
)

// issue writes a certificate and its key into one file.
func issue(t *testing.T, path, name string) {
	t.Helper()
	cfg, err := tlsconf.FromSecret("s", name)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(cfg.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cfg.Certificates[0].Certificate[0]}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
}

// A certificate that is renewed on disk is used after a reload. A broken one changes nothing.
func TestMembersAreShownTheCertificateOfTheLastGoodReload(t *testing.T) {
	member := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.TLS.PeerCertificates[0].Subject.CommonName)
	}))
	member.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	member.Config.ErrorLog = log.New(io.Discard, "", 0) // the first request brings no certificate
	member.StartTLS()
	defer member.Close()
	d, a, said := running(t)
	seen := func() string {
		t.Helper()
		resp, err := d.peers.Get(member.URL)
		if err != nil {
			return ""
		}
		defer resp.Body.Close()
		name, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(name)
	}
	if name := seen(); name != "" {
		t.Errorf("a certificate of %q, and the file names none", name)
	}
	path := filepath.Join(t.TempDir(), "client.pem")
	issue(t, path, "first")
	before, err := os.ReadFile(d.path)
	if err != nil {
		t.Fatal(err)
	}
	write(t, d.path, string(before)+"ctl: {certfile: "+path+"}\n")
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "first"},
		{func() { issue(t, path, "renewed") }, "renewed"},
		{func() { write(t, path, "no certificate") }, "renewed"},
	} {
		step.change()
		said.Reset()
		err := d.reload(a)
		d.logs.Close() // all is written
		if got := seen(); got != step.want {
			t.Errorf("shown is %q, want %q (reload: %v)", got, step.want, err)
		}
	}
	if text := said.String(); !strings.Contains(text, "the current one stays") || !strings.Contains(text, path) {
		t.Errorf("the log doesn't name the broken certificate: %s", text)
	}
}

func TestMembersAreVerifiedOnlyIfTheFileSaysSo(t *testing.T) {
	member := httptest.NewUnstartedServer(http.NotFoundHandler())
	member.Config.ErrorLog = log.New(io.Discard, "", 0) // refused handshakes
	member.StartTLS()
	defer member.Close()
	right, wrong := filepath.Join(t.TempDir(), "right.crt"), filepath.Join(t.TempDir(), "wrong.crt")
	write(t, right, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: member.Certificate().Raw})))
	issue(t, wrong, "another authority")
	d, _, _ := running(t)
	defer d.peers.CloseIdleConnections()
	for _, step := range []struct {
		ca, url, name   string
		verify, answers bool
	}{
		{wrong, member.URL, "", false, true},
		{wrong, member.URL, "", true, false}, // the open connection is not used either
		{right, member.URL, "", true, true},
		{right, strings.Replace(member.URL, "127.0.0.1", "localhost", 1), "", true, false},
		{right, strings.Replace(member.URL, "127.0.0.1", "localhost", 1), member.Certificate().DNSNames[0], true, true},
		{right, member.URL, "shop", true, false},
	} {
		next := *d.local
		next.Ctl.CACert, next.Ctl.ServerName, next.Regent.VerifyMembers = step.ca, step.name, step.verify
		if err := d.reconnect(&next); err != nil {
			t.Fatal(err)
		}
		resp, err := d.peers.Get(step.url)
		if err == nil {
			resp.Body.Close()
		}
		if answers := err == nil; answers != step.answers || !answers && !errors.As(err, new(*restclient.TLSError)) {
			t.Errorf("%+v: %v", step, err)
		}
	}
}
