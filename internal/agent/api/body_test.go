package api

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

func TestABadBodyIsRefusedWithItsCause(t *testing.T) {
	var many strings.Builder
	for i := range 90_000 {
		fmt.Fprintf(&many, `"%d":1,`, i)
	}
	w := newWorld(t)
	w.run()
	for _, c := range []struct{ request, body, cause string }{
		{"PATCH /config", "{\n  \"ttl\": 30,\n}", "line 3, column 1: invalid character '}'"},
		{"PATCH /config", `{"é": True}`, "line 1, column 7: invalid character 'T'"},
		{"PATCH /config", `{"ttl": 30`, "line 1, column 11: unexpected end"},
		{"PATCH /config", `{"ttl": 30}}`, "line 1, column 12: invalid character '}'"},
		{"PATCH /config", "<b>", "invalid character '&lt;'"},
		{"PATCH /config", "{" + many.String() + `"z":1}`, "more than 1000 keys"},
		{"PUT /config", `{"a":` + strings.Repeat("[", 300) + strings.Repeat("]", 300) + "}", "more than 200 levels"},
		{"PUT /config", "[1]", "must be a JSON object"},
		{"POST /restart", "role=primary", "line 1, column 1"},
		{"POST /switchover", `{"leader":7}`, "must be strings"},
		{"POST /deposed", `{"name":"pg01","lease":"L1"}`, "needs a name, a lease and a version"},
		{"POST /failsafe", `{"name":`, "line 1, column 9: unexpected end"},
		{"POST /remove-member", `{"name":7}`, "name can't be this JSON number"},
		{"POST /remove-member", `{}`, "needs a name"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		status, page := w.send(method, path, c.body)
		if status != "400 Bad Request" || !strings.Contains(page, "<p>Message: Bad Request.</p>") || !strings.Contains(page, c.cause) {
			t.Errorf("%s %.40q: %s\n%s", c.request, c.body, status, page)
		}
	}
}

func TestEveryBodyMayHaveOneMegabyte(t *testing.T) {
	w := newWorld(t)
	w.run()
	for _, filler := range []string{`"` + strings.Repeat("x", maxBody-100) + `"`, "[" + strings.Repeat("1,", 60_000) + "1]"} {
		for path, fields := range map[string]string{"/switchover": `"leader":"other"`, "/remove-member": `"name":7`} {
			status, page := w.send("POST", path, "{"+fields+"}")
			if got, said := w.send("POST", path, `{"note":`+filler+","+fields+"}"); got != status || said != page {
				t.Errorf("%s with %.10s: %s\n%s", path, filler, got, said)
			}
		}
	}
}

// recording is a connection on which a client has sent something, and then hung up.
type recording struct {
	net.Conn
	sent io.Reader
}

// Read implements net.Conn.
func (r recording) Read(b []byte) (int, error) { return r.sent.Read(b) }

// SetReadDeadline implements net.Conn.
func (recording) SetReadDeadline(time.Time) error { return nil }

// FuzzRequest: a body is taken only if it is a JSON object, with the keys that Go's decoder finds; a refusal is one
// well-formed answer with a cause, whatever the client has sent.
func FuzzRequest(f *testing.F) {
	const patch = "PATCH //config?a=%zz&lag=1.5kB#x HTTP/1.1\r\nContent-Length: LENGTH\r\n\r\n"
	for _, body := range []string{`{"a":1,"a":{"b":"\u00e9"}}`, `{"a":1}}`, "{\"a\r\n", "", "[]"} {
		f.Add(patch, []byte(body))
	}
	f.Add("POST /restart HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n", []byte("2\r\n{}\r\n0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, head string, body []byte) {
		head = strings.Replace(head, "LENGTH", fmt.Sprint(len(body)), 1)
		r, err := requestsOf(recording{sent: strings.NewReader(head + string(body))}).next()
		if err != nil {
			return
		}
		if strings.HasPrefix(r.path, "//") || strings.ContainsAny(r.path, "?#\r\n") {
			t.Errorf("the path is %q", r.path)
		}
		r.listen, r.heard = func() {}, func() bool { return true }
		got, raw, refusal := r.mapping(false)
		if refusal != nil {
			answer, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(refusal.encode("Regent", time.Time{}, nil))), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			page, err := io.ReadAll(answer.Body)
			if err != nil || !bytes.Equal(page, refusal.body) || len(page) > 1000 ||
				answer.StatusCode == 400 && answer.Header.Get("Regent-Reason") == "" {
				t.Errorf("%v: %v\n%s", err, answer.Header, page)
			}
			return
		}
		var want map[string]json.RawMessage
		if err := json.Unmarshal(raw, &want); err != nil || len(want) != len(got) {
			t.Fatalf("%q was taken as %v: %v", raw, got, err)
		}
		for _, field := range got {
			if spaced, err := respace(field.value); err != nil || !json.Valid(spaced) || !bytes.Equal(field.value, want[field.key]) {
				t.Errorf("%q is %s, not %s: %v", field.key, spaced, want[field.key], err)
			}
		}
	})
}

// FuzzParameters: sizes, versions and times of requests are within their ranges, and a time is read back as it is written.
func FuzzParameters(f *testing.F) {
	for _, s := range []string{"1.5 kB", "9.6.24", "15.3", "2026-11-22T23:00:00.5+01:00", "2026-11-22 23:00 UTC"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, ok := pgconf.ParseBytes(text); ok && n < 0 != strings.Contains(text, "-") && n != 0 {
			t.Errorf("%q is %d bytes", text, n)
		}
		if n, ok := pgconf.ParseVersion(text); ok && (n < 0 || n > 999999) {
			t.Errorf("%q is version %d", text, n)
		}
		if at, zoned, ok := pyfmt.ParseTime(text, time.UTC); ok && zoned && at.UTC().Year() > 0 && at.UTC().Year() < 10000 {
			if again, _, ok := pyfmt.ParseTime(at.UTC().Format(time.RFC3339Nano), time.UTC); !ok || !again.Equal(at) {
				t.Errorf("%q is %v, which is read as %v", text, at, again)
			}
		}
	})
}
