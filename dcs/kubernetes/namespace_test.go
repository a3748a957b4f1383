package kubernetes

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"testing"
)

func TestAClusterIsFoundInEitherNamespace(t *testing.T) {
	for name, c := range map[string]struct {
		pod, runsIn       string
		inDefault, inTeam string // the resource that the namespace has, or its status code
		want              string
	}{
		"a member in its pod":            {"n1", "team", "pods", "pods", "in team"},
		"a member in a pod of default":   {"n1", "default", "pods", "pods", "in default"},
		"a member outside its pod":       {"n1", "", "403", "pods", "in team"},
		"the same in default":            {"n1", "", "pods", "403", "in default"},
		"a member without a pod":         {"n1", "", "403", "configmaps", "found no pods named n1"},
		"a command in a member's pod":    {"", "team", "pods", "pods", "in team"},
		"a command in a pod of default":  {"", "default", "", "pods", "in team"},
		"objects without pods":           {"", "", "", "configmaps", "in team"},
		"pods count above stale objects": {"", "", "pods", "configmaps", "in default"},
		"two clusters of that name":      {"", "", "pods", "pods", "both have pods"},
		"an error is no empty namespace": {"", "", "502", "pods", "502"},
		"no cluster":                     {"", "", "", "", "in default"},
		"no cluster, and narrow rights":  {"", "", "403", "", "in team"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewTLSServer(namespaces{"default": c.inDefault, "team": c.inTeam})
			defer server.Close()
			dir, ca := t.TempDir(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
			for file, text := range map[string]string{"token": "t", "ca.crt": string(ca), "namespace": c.runsIn} {
				if err := os.WriteFile(dir+"/"+file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			s := open(t, Config{Service: server.Listener.Addr().String(), AccountDir: dir, OtherNamespace: "team", Scope: "shop", Pod: c.pod})
			where := s.pods.of
			where.Resource = "whereabouts"
			if got := fmt.Sprint(s.server.List(t.Context(), where)); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// namespaces answers lists. The resource "whereabouts" is in every namespace, and is named after it.
type namespaces map[string]string

func (n namespaces) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	namespace, resource := path.Base(path.Dir(r.URL.Path)), path.Base(r.URL.Path)
	var status int
	if _, err := fmt.Sscan(n[namespace], &status); err == nil {
		w.WriteHeader(status)
		return
	}
	item := ""
	if resource == n[namespace] || resource == "whereabouts" {
		item = `{"metadata": {"name": "in ` + namespace + `"}}`
	}
	_, _ = fmt.Fprintf(w, `{"metadata": {"resourceVersion": "1"}, "items": [%s]}`, item)
}
