package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/base/tlsconf"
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
