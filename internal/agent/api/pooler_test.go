package api

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/proxy/link"
	"github.com/pgregent/regent/internal/proxy/pooler"
)

// An agent that is asked to end closes its API first, and has the pools paused after a checkpoint of any length.
func TestAPoolersConnectionOutlastsTheAPI(t *testing.T) {
	a := tlstest.New(t)
	a.Issue("server", time.Hour)
	w := newWorld(t)
	w.opt.Settings.CertFile, w.opt.Settings.Auth, w.opt.Poolers = a.Path("server"), basicAuth(), pooler.NewHub(w.opt.Log)
	defer w.opt.Poolers.Close()
	w.run()
	roots := x509.NewCertPool()
	roots.AddCert(a.Certificate)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	call := func(password string, want int) io.ReadCloser {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+w.server.Addr().String()+"/pooler", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {link.Protocol}}
		req.SetBasicAuth(basicAuth().Username, password)
		resp, err := client.Do(req)
		if err != nil || resp.StatusCode != want {
			t.Fatalf("%+v, %v; want %d", resp, err, want)
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		return resp.Body
	}
	call("mistyped", http.StatusUnauthorized)
	notices := bufio.NewScanner(call(basicAuth().Password.Reveal(), http.StatusSwitchingProtocols))
	if !notices.Scan() {
		t.Fatalf("no notice: %v", notices.Err())
	}
	w.server.conns.closeAll()
	w.agent.change(func(s *fsm.State) { s.Scope = "later" })
	for !strings.Contains(notices.Text(), "later") {
		if !notices.Scan() {
			t.Fatalf("the connection has ended: %v", notices.Err())
		}
	}
}
