package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

func kubeconfig(t *testing.T, url string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kubeconfig")
	text := "clusters: [{name: c, cluster: {server: '" + url + "'}}]\ncontexts: [{name: a, context: {cluster: c}}]\ncurrent-context: a\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func serve(t *testing.T, h http.HandlerFunc) (*apiClient, *httptest.Server) {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	c, err := newAPIClient(apiLogin{Kubeconfig: kubeconfig(t, s.URL)}, "space", []int{502})
	if err != nil {
		t.Fatal(err)
	}
	return c, s
}

func TestAWriteIsRepeatedOnlyIfItHadNoEffect(t *testing.T) {
	const hangUp = 0
	for _, tc := range []struct {
		code          int
		class         error
		writes, reads int32
	}{
		{200, dcs.ErrUnknown, 1, 1}, {401, dcs.ErrUnavailable, 3, 3}, {403, errForbidden, 1, 1}, {404, dcs.ErrUnavailable, 1, 1},
		{409, errConflict, 1, 1}, {422, dcs.ErrBroken, 1, 1}, {429, dcs.ErrUnavailable, 3, 3}, {500, dcs.ErrUnknown, 1, 3},
		{501, dcs.ErrUnknown, 1, 1}, {502, dcs.ErrUnknown, 1, 3}, {hangUp, dcs.ErrUnknown, 1, 3},
	} {
		var requests atomic.Int32
		c, _ := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			if tc.code == hangUp {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(tc.code)
			fmt.Fprint(w, "{}")
		})
		_, err := c.Write(t.Context(), "pods", layout.Patch{Name: "n1", UID: "u"})
		if n := requests.Swap(0); !errors.Is(err, tc.class) || n != tc.writes || !strings.HasPrefix(err.Error(), "patch pods n1 in namespace") {
			t.Errorf("%d: %d writes, %v", tc.code, n, err)
		}
		_, err = c.List(t.Context(), selection{Resource: "pods"})
		if n := requests.Load(); err == nil || errors.Is(err, dcs.ErrUnknown) || n != tc.reads {
			t.Errorf("%d: %d reads, %v", tc.code, n, err)
		}
	}
}

func TestAWriteWithoutAConnectionHasNotHappened(t *testing.T) {
	c, s := serve(t, http.NotFound)
	s.Close()
	if _, err := c.Write(t.Context(), "pods", layout.Patch{}); !errors.Is(err, dcs.ErrUnavailable) {
		t.Error(err)
	}
}

func TestAWatchEndsWhenItsRevisionIsTooOld(t *testing.T) {
	c, _ := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"type":"DELETED","object":{"metadata":{"name":"a","resourceVersion":"8"}}}
			{"type":"ERROR","object":{"metadata":{},"status":"Failure","code":410}}`)
	})
	seen := ""
	err := c.Watch(t.Context(), selection{}, 7, func(o layout.Object, gone bool) { seen += fmt.Sprintln(o.Name, o.Version, gone) })
	if err != nil || seen != "a 8 true\n" {
		t.Errorf("saw %q, %v", seen, err)
	}
}

func TestTheServiceIsBypassedWhileAServerBehindItAnswers(t *testing.T) {
	_, direct := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"metadata":{"resourceVersion":"1"}}`) })
	c, _ := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"metadata":{"resourceVersion":"2"},"subsets":[{"addresses":[{"ip":"127.0.0.1"}],"ports":[{"name":"https","port":%d}]}]}`,
			direct.Listener.Addr().(*net.TCPAddr).Port)
	})
	if err := c.Bypass(context.Background()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 2} {
		if list, err := c.List(t.Context(), selection{}); err != nil || int(list.Revision) != want {
			t.Errorf("server %d answered, want %d: %v", list.Revision, want, err)
		}
		direct.Close()
	}
}

func TestAMissingLoginIsExplained(t *testing.T) {
	for says, l := range map[string]apiLogin{
		"there is no kubeconfig": {Kubeconfig: filepath.Join(t.TempDir(), "none")},
		`has no context "b"`:     {Kubeconfig: kubeconfig(t, "http://127.0.0.1:1"), Context: "b"},
		"ca.crt":                 {Service: "127.0.0.1:1", AccountDir: t.TempDir()},
	} {
		if _, err := newAPIClient(l, "space", nil); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("got %v, want %s", err, says)
		}
	}
}
