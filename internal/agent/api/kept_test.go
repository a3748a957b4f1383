package api

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// caller asks again and again on one connection.
func (w *world) caller() func(head string) *http.Response {
	conn, err := net.Dial("tcp", w.server.Addr().String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { conn.Close() })
	answers := bufio.NewReader(conn)
	return func(head string) *http.Response {
		w.t.Helper()
		if _, err := io.WriteString(conn, strings.ReplaceAll(head, "|", "\r\n")+"\r\n\r\n"); err != nil {
			w.t.Fatal(err)
		}
		answer, err := http.ReadResponse(answers, nil)
		if err == nil {
			_, err = io.Copy(io.Discard, answer.Body)
		}
		if err != nil {
			w.t.Fatalf("%s: %v", head, err)
		}
		return answer
	}
}

func TestConnectionsAreKeptForThoseWhoCanUseThem(t *testing.T) {
	w := newWorld(t)
	w.run()
	for head, kept := range map[string]bool{
		"GET /primary HTTP/1.0|Connection: Keep-Alive":             true,
		"OPTIONS /replica HTTP/1.1|Host: x|Connection: keep-alive": true,
		"GET /health HTTP/1.1|Host: x|Accept-Encoding: gzip":       true,
		"GET /health HTTP/1.1|Host: x|Accept-Encoding: identity":   false,
		"GET /health HTTP/1.1|Host: x|Connection: close":           false,
		"POST /reload HTTP/1.1|Host: x|Connection: keep-alive":     false,
		"OPTIONS / HTTP/1.0": false,
	} {
		ask := w.caller()
		if ask(head).Close == kept || kept && ask(head).Close {
			t.Errorf("%s: kept is to be %v", head, kept)
		}
	}
	const byHand = "GET /primary HTTP/1.1\r\nHost: x\r\n\r\n"
	if answer := w.say(byHand); !strings.HasSuffix(answer, "}") { // which waits for the end
		t.Error(answer)
	}
	if answer := w.say(byHand + "HEAD /replica HTTP/1.0\r\n\r\n"); !strings.HasSuffix(answer, "}HTTP/1.0 503 Service Unavailable\r\n\r\n") {
		t.Error(answer)
	}
}

func TestKeptConnectionsLeaveRoomAndObeyAReload(t *testing.T) {
	w := newWorld(t)
	w.opt.MaxConnections = 4
	w.run()
	const head = "GET /primary HTTP/1.1|Connection: keep-alive"
	first := w.caller()
	if first(head).Close || w.caller()(head).Close || w.caller()(head).Close || !w.caller()(head).Close {
		t.Error("three of four places are to be kept")
	}
	set := w.opt.Settings
	set.Auth = config.BasicAuth{Username: "u", Password: config.NewSecret("p")}
	if err := w.server.Reload(set); err != nil {
		t.Fatal(err)
	}
	if answer := first("POST /reload HTTP/1.1"); answer.StatusCode != http.StatusUnauthorized {
		t.Error(answer.Status)
	}
}

func TestAnotherSitesPageChangesNothing(t *testing.T) {
	w := newWorld(t)
	w.opt.Settings.Headers = []config.Header{{Name: "Access-Control-Allow-Origin", Value: "https://ours.example"}}
	w.run()
	w.put(`members/pg00 {"api_url":"http://db0:8008/patroni"}`)
	for headers, want := range map[string]int{
		"Host: any.example":                                          202,
		"Host: db0:8008|Origin: http://db0:8008":                     202,
		"Host: [::1]:8008|Origin: http://[::1]:8008":                 202,
		"Host: db0:8008|Origin: https://ours.example":                202,
		"Host: db0:8008|Origin: http://db0:3000":                     403,
		"Host: db0:8008|Origin: null":                                403,
		"Host: db0:8008|Sec-Fetch-Site: cross-site":                  403,
		"Host: other.example:8008|Origin: http://other.example:8008": 403, // DNS rebinding
	} {
		if answer := w.caller()("POST /reload HTTP/1.1|" + headers); answer.StatusCode != want {
			t.Errorf("%s: %s", headers, answer.Status)
		}
	}
}

func TestWhoLetsAllSitesReadLetsNoneChangeAnything(t *testing.T) {
	w := newWorld(t)
	w.opt.Settings.Headers = []config.Header{{Name: "Access-Control-Allow-Origin", Value: "*"}}
	w.run()
	if answer := w.caller()(
		"POST /reload HTTP/1.1|Host: 127.0.0.1:8008|Origin: https://other.example"); answer.StatusCode != http.StatusForbidden {
		t.Error(answer.Status)
	}
}
