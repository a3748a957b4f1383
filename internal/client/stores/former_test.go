package stores

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// etcd2 answers as etcd 2, and etcd 3.4 with --enable-v2, do.
func etcd2(t *testing.T, login string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		text := ""
		switch {
		case r.Method != http.MethodGet || r.URL.Query().Get("recursive") != "true" || r.URL.Query().Get("quorum") != "true":
			t.Errorf("%s %s: the keys must be read as the quorum has them", r.Method, r.URL)
		case login != "" && user+":"+password != login:
			w.WriteHeader(http.StatusUnauthorized)
			text = `{"message":"Insufficient credentials"}`
		case strings.TrimSuffix(r.URL.Path, "/") != "/v2/keys/service/demo":
			w.WriteHeader(http.StatusNotFound)
			text = `{"errorCode":100,"message":"Key not found","cause":"/service/other","index":17}`
		default:
			text = `{"action":"get","node":{"key":"/service/demo","dir":true,"nodes":[
				{"key":"/service/demo/members","dir":true,"nodes":[{"key":"/service/demo/members/config","value":"{}","ttl":17}]},
				{"key":"/service/demo/config","value":"{\"ttl\":20}","modifiedIndex":5,"createdIndex":5},
				{"key":"/service/demo/initialize","value":"7711118317991320207"},
				{"key":"/service/demo/leader","value":"pg01","expiration":"2026-11-22T22:08:02.0Z","ttl":17},
				{"key":"/service/demo/history","value":"[[1,67442648,\"no recovery target specified\"]]"}],"modifiedIndex":4}}`
		}
		if _, err := w.Write([]byte(text + "\n")); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestEtcdsOldAPIIsRead(t *testing.T) {
	f, err := ReadEtcd2(t.Context(), config.EtcdAt(etcd2(t, "")), "/service/demo/")
	if err != nil {
		t.Fatal(err)
	}
	if string(f.Config) != `{"ttl":20}` || f.SystemID != "7711118317991320207" ||
		!strings.HasPrefix(string(f.History), "[[1,") {
		t.Errorf("read %+v", f)
	}
	secured := etcd2(t, "root:s3cr3t")
	withLogin := strings.Replace(secured, "http://", "http://root:s3cr3t@", 1)
	if _, err := ReadEtcd2(t.Context(), config.EtcdAt(withLogin), "/service/demo/"); err != nil {
		t.Errorf("with user and password: %v", err)
	}
	if _, err := ReadEtcd2(t.Context(), config.EtcdAt(secured), "/service/demo/"); err == nil ||
		!strings.Contains(err.Error(), "Insufficient credentials") {
		t.Errorf("without: %v", err)
	}
	if _, err := ReadEtcd2(t.Context(), config.EtcdAt(secured), "/service/other/"); err == nil {
		t.Error("another cluster is there, too")
	}
	if _, err := ReadEtcd2(t.Context(), config.EtcdAt(etcd2(t, "")), "/service/other/"); err == nil ||
		!strings.Contains(err.Error(), "there is no such cluster") {
		t.Errorf("a cluster that isn't there: %v", err)
	}
	patroni := func(w http.ResponseWriter, _ *http.Request) { // Patroni treats an unknown path as a health check
		w.WriteHeader(http.StatusServiceUnavailable)
		if _, err := w.Write([]byte(`{"state": "running", "role": "replica", "patroni": {"version": "3.0.2"}}`)); err != nil {
			t.Error(err)
		}
	}
	for who, handler := range map[string]http.Handler{"an etcd without that API": http.NotFoundHandler(),
		"a Patroni": http.HandlerFunc(patroni)} {
		other := httptest.NewServer(handler)
		if _, err := ReadEtcd2(t.Context(), config.EtcdAt(other.URL), "/service/demo/"); !errors.Is(err, ErrNoEtcd2) {
			t.Errorf("%s: %v", who, err)
		}
		other.Close()
	}
}
