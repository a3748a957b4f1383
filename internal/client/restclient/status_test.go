package restclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestGetStatusTellsAnUnreadableAnswerFromNone(t *testing.T) {
	for name, c := range map[string]struct {
		serve func(http.ResponseWriter)
		want  string
	}{
		"a status": {func(w http.ResponseWriter) { fmt.Fprint(w, `{"state": "running"}`) }, "running, responded"},
		"a status with 503": {func(w http.ResponseWriter) {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"state": "stopped"}`)
		}, "stopped, responded"},
		"a page": {func(w http.ResponseWriter) { fmt.Fprint(w, "<html>") }, ", responded, failed, unreadable"},
		"a field of the wrong type": {func(w http.ResponseWriter) { fmt.Fprint(w, `{"timeline": "x", "state": "running"}`) },
			"running, responded, failed, unreadable"},
		"half a response": {func(w http.ResponseWriter) { w.Header().Set("Content-Length", "100") }, ", responded, failed"},
		"no response":     {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, ", failed"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { c.serve(w) }))
		a, err := GetStatus(t.Context(), s.Client(), s.URL)
		s.Close()
		got := a.State
		if a.Responded {
			got += ", responded"
		}
		if err != nil {
			got += ", failed"
		}
		if errors.As(err, new(UnreadableError)) {
			got += ", unreadable"
		}
		if got != c.want {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}
