package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnAgentsStatusIsReadWhateverItsCode(t *testing.T) {
	for _, c := range []struct {
		code         int
		answer, want string
	}{
		{200, `{"watchdog_failed": true, "regent": {"fencing": "armed", "watchdog": "busy", "journal_degraded": "full", "poolers": {"a": "ok"}}}`,
			"true armed busy full map[a:ok] <nil>"},
		{503, `{"state": "stopped"}`, "false    map[] <nil>"},
		{502, `<html>`, "false    map[] read the answer of URL (502 Bad Gateway): invalid character '<' looking for beginning of value"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
			out.WriteHeader(c.code)
			fmt.Fprint(out, c.answer)
		}))
		r, err := askAgent(t.Context(), s.Client(), s.URL)
		s.Close()
		own := r.Regent
		got := fmt.Sprintf("%t %s %s %s %v %v", r.WatchdogFailed, own.Fencing, own.Watchdog, own.Journal, own.Poolers, err)
		if got = strings.ReplaceAll(got, s.URL, "URL"); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
