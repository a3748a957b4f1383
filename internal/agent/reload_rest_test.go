package agent_test

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/youmark/pkcs8"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// rest is the access to the replica's REST API.
func (w *pair) rest() []step {
	q, a := w.replica, tlstest.New(w.t)
	locked, err := pkcs8.MarshalPrivateKey(a.Key, []byte("open sesame"), nil)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := os.WriteFile(a.Path("locked.key"), pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: locked}),
		0o600); err != nil {
		w.t.Fatal(err)
	}
	port := pgtest.FreePort(w.t)
	return []step{
		{map[string]any{"restapi.http_extra_headers": map[string]any{"X-Site": "north"}, "restapi.server_tokens": "productonly"}, func() string {
			resp, err := http.Get(q.url("/patroni"))
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			if resp.Header.Get("X-Site") != "north" || resp.Header.Get("Server") != "Regent" {
				return fmt.Sprint(resp.Header)
			}
			return ""
		}},
		{map[string]any{"restapi.authentication": map[string]any{"username": "ops", "password": "one"}}, func() string {
			return both(q.answers("/reload", "", http.StatusUnauthorized), q.answers("/reload", "ops:one", http.StatusAccepted))
		}},
		{map[string]any{"restapi.authentication": nil, "restapi.auth": "ops:two"}, func() string {
			return both(q.answers("/reload", "ops:one", http.StatusUnauthorized), q.answers("/reload", "ops:two", http.StatusAccepted))
		}},
		{map[string]any{"regent.sidecar_password": "three"}, func() string { // the body names no pooler
			return both(q.answers("/pooler", "sidecar:two", http.StatusUnauthorized), q.answers("/pooler", "sidecar:three", http.StatusBadRequest))
		}},
		{map[string]any{"restapi.auth": nil, "restapi.allowlist": []any{"192.0.2.1"}}, func() string {
			return q.answers("/reload", "", http.StatusForbidden)
		}},
		{map[string]any{"restapi.allowlist_include_members": true}, func() string { return q.answers("/reload", "", http.StatusAccepted) }},
		{map[string]any{
			"restapi.certfile": a.Path("ca.pem"), "restapi.keyfile": a.Path("locked.key"), "restapi.keyfile_password": "open sesame",
			"restapi.ciphers": "ECDHE+AES256",
			"restapi.cafile":  a.Path("ca.pem"), "restapi.verify_client": "optional",
			"restapi.https_extra_headers": map[string]any{"X-Site": "south"},
		}, func() string {
			client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
				TLSClientConfig: &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}}}
			resp, err := client.Post(strings.Replace(q.url("/reload"), "http:", "https:", 1), "", nil)
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusForbidden || resp.Header.Get("X-Site") != "south" ||
				resp.TLS.CipherSuite != tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 {
				return fmt.Sprint(resp.Status, resp.Header, resp.TLS.CipherSuite)
			}
			return ""
		}},
		{map[string]any{"restapi.certfile": nil, "restapi.verify_client": nil, "restapi.keyfile": nil}, func() string {
			return q.answers("/reload", "", http.StatusAccepted)
		}},
		{map[string]any{"restapi.listen": fmt.Sprintf("127.0.0.1:%d", port), "restapi.connect_address": fmt.Sprintf("localhost:%d", port)},
			func() string {
				q.rest = port
				return both(q.answers("/reload", "", http.StatusAccepted),
					w.shows("/cluster", fmt.Sprintf(`"api_url": "http://localhost:%d/patroni"`, port)))
			}},
	}
}
