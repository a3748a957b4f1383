package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/dcstest"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

// All of these share one API server, because it starts slowly. The clients have the rights that Crunchy's operator grants.
func TestOnARealAPIServer(t *testing.T) {
	k := testcluster.StartAPIServer(t)
	for _, resource := range []string{"configmaps", "endpoints"} {
		t.Run(resource, func(t *testing.T) {
			on := served(t, k, resource)
			t.Run("scenarios", func(t *testing.T) { scenarios(t, on) })
			t.Run("killed", func(t *testing.T) { killedCommits(t, on) })
			t.Run("raced", func(t *testing.T) { racedCommits(t, on) })
			t.Run("login", func(t *testing.T) { on(t, func(w *world) { w.logsInAsAPod(k) }) })
			t.Run("conformance", func(t *testing.T) { dcstest.Run(t, func(t *testing.T) dcstest.Env { return env(t, k, resource) }) })
		})
	}
}

func (w *world) logsInAsAPod(k *testcluster.APIServer) {
	w.addPod("n1")
	c := Config{
		Service: k.Addr(), AccountDir: w.TempDir(), CACert: k.CAFile(), Bypass: true,
		Namespace: w.Resource(), Scope: w.Scope, UseEndpoints: w.Endpoints, Pod: "n1",
	}
	grant := func(s *Store, says string) {
		w.Helper()
		if _, err := s.Grant(w.Context(), "n1", forever); !strings.Contains(fmt.Sprint(err), says) {
			w.Fatalf("got %v, want %s", err, says)
		}
	}
	token := filepath.Join(c.AccountDir, "token")
	w.must(os.WriteFile(token, []byte("expired"), 0o600))
	s := open(w.T, c)
	grant(s, "401 Unauthorized")
	w.must(os.WriteFile(token, []byte(k.Token(w.T, w.Resource(), "n1")), 0o600))
	grant(s, "<nil>")
	w.commit(s, lock("n1"))
	w.routes("10.98.0.9")
	w.must(s.Revoke(w.Context(), "n1"))
	c.Ports = []Port{{Name: "Not Valid"}}
	if w.Endpoints {
		grant(open(w.T, c), "Not Valid")
	}
	c.UseEndpoints = !c.UseEndpoints
	grant(open(w.T, c), "list "+layout.Cluster{Endpoints: c.UseEndpoints}.Resource()+" in namespace "+c.Namespace+
		": store unavailable: not permitted")
}

func open(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func env(t *testing.T, k *testcluster.APIServer, resource string) dcstest.Env {
	config := func(addr, scope string) Config {
		kubeconfig := k.Kubeconfig(t, addr, k.Token(t, resource, ""))
		return Config{Kubeconfig: kubeconfig, Namespace: resource, Scope: scope, UseEndpoints: resource == "endpoints"}
	}
	same, other := config(k.Addr(), "conformance"), config(k.Addr(), "elsewhere")
	e := dcstest.Env{
		Backend: "Kubernetes, " + resource, ChosenIDs: true,
		Open: func() (dcs.Store, error) { return Open(same) }, Elsewhere: func() (dcs.Store, error) { return Open(other) },
		TTL: time.Second, Late: 3 * time.Second, LateAfterFault: 6 * time.Second, Failover: 8 * time.Second,
		Overrun: time.Second, Patience: 30 * time.Second, Storm: 10 * time.Second,
	}
	var f faults
	for range 3 {
		p := newProxy(t, k, k.Token(t, resource, ""))
		c := config(p.wire.Addr(), "conformance")
		text := "clusters: [{name: c, cluster: {server: 'http://" + p.wire.Addr() + "'}}]\ncontexts: [{name: kind-kind, context: {cluster: c}}]"
		if err := os.WriteFile(c.Kubeconfig, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f, e.Stores = append(f, p), append(e.Stores, open(t, c))
	}
	e.Faults = f
	return e
}

// A proxy logs in for its client. While it is deaf it drops the answers to writes. It passes those to reads, or no write
// would be sent.
type proxy struct {
	wire *dcstest.Proxy
	deaf atomic.Bool
}

func newProxy(t *testing.T, k *testcluster.APIServer, token string) *proxy {
	w, p, roots := &world{T: t}, &proxy{}, x509.NewCertPool()
	authority, err := os.ReadFile(k.CAFile())
	w.must(err)
	roots.AppendCertsFromPEM(authority)
	back := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 16}
	front := httptest.NewServer(&httputil.ReverseProxy{
		Transport: back,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "https", k.Addr()
			r.Out.Header.Set("Authorization", "Bearer "+token)
		},
		ModifyResponse: func(r *http.Response) error {
			if p.deaf.Load() && r.Request.Method != http.MethodGet {
				return errors.New("lost")
			}
			return nil
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	p.wire, err = dcstest.NewProxy(front.Listener.Addr().String())
	w.must(err)
	t.Cleanup(func() { _ = p.wire.Close(); front.Close(); back.CloseIdleConnections() })
	return p
}

// faults has a proxy for each client.
type faults []*proxy

func (faults) Servers() int                        { return 1 }
func (faults) Leader(context.Context) (int, error) { return 0, nil }

func (faults) Lacks(k dcstest.Kind) string {
	switch k {
	case dcstest.CutClient, dcstest.LoseReplies:
		return ""
	case dcstest.Compact:
		return "each watch begins with a new list"
	}
	return "there is one API server"
}

func (f faults) Inflict(k dcstest.Kind, target int) (func() error, error) {
	set := f[target].wire.Cut
	if k == dcstest.LoseReplies {
		set = f[target].deaf.Store
	}
	set(true)
	return func() error { set(false); return nil }, nil
}
