package web

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

type object = map[string]any

// browser is a Chromium driven by WebDriver. It can resolve only this host.
type browser struct {
	t       *testing.T
	session string
}

func browse(t *testing.T) *browser { return browseFrom(t, pgtest.SocketDir(t)) }

// browseFrom starts a browser with that home directory. Asked for a client certificate, it shows the one that it has there.
func browseFrom(t *testing.T, dir string) *browser {
	port := pgtest.FreePort(t)
	anyCertificate := object{"*,*": object{"setting": object{"filters": []object{{}}}}}
	serve(t, dir, "chromedriver", fmt.Sprint("--port=", port))
	b := &browser{t, fmt.Sprint("http://127.0.0.1:", port)}
	answers(t, b.session+"/status", http.StatusOK)
	var opened struct{ SessionID string }
	b.call("POST /session", object{"capabilities": object{"alwaysMatch": object{
		"goog:loggingPrefs": object{"browser": "SEVERE"},
		"goog:chromeOptions": object{"args": []string{
			"--headless", "--disable-gpu", "--disable-quic", "--disable-component-update", "--no-proxy-server", "--user-data-dir=" + dir,
			"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		}, "prefs": object{"profile.content_settings.exceptions.auto_select_certificate": anyCertificate}},
	}}}, &opened)
	b.session += "/session/" + opened.SessionID
	t.Cleanup(func() { b.call("DELETE ", object{}, nil) })
	return b
}

func (b *browser) call(request string, with object, into any) {
	b.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	body, err := json.Marshal(with)
	testcluster.Must(b.t, err)
	req, err := http.NewRequest(method, b.session+path, bytes.NewReader(body))
	testcluster.Must(b.t, err)
	answer, err := http.DefaultClient.Do(req)
	testcluster.Must(b.t, err)
	defer answer.Body.Close()
	var result struct{ Value json.RawMessage }
	if err := json.NewDecoder(answer.Body).Decode(&result); err != nil || answer.StatusCode != http.StatusOK {
		b.t.Fatalf("%s: %v %.600s", request, err, result.Value)
	}
	if into != nil {
		testcluster.Must(b.t, json.Unmarshal(result.Value, into))
	}
}

func (b *browser) open(url string) { b.call("POST /url", object{"url": url}, nil) }

// value evaluates a JavaScript expression and returns the result as text.
func (b *browser) value(expression string, args ...string) (text string) {
	b.t.Helper()
	b.call("POST /execute/sync",
		object{"script": "return Promise.resolve(" + expression + ").then(String)", "args": append([]string{}, args...)}, &text)
	return text
}

// shows waits until a part of the page can be seen, with words that match.
func (b *browser) shows(selector, pattern string) {
	b.t.Helper()
	await(b.t, func() string {
		text := b.value(`[...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility()).map(e => e.textContent)`, selector)
		if text = strings.Join(strings.Fields(text), " "); !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Sprintf("%s doesn't show %q but: %s", selector, pattern, text)
		}
		return ""
	})
}

const tab, enter, escape = "\ue004", "\ue007", "\ue00c"

func (b *browser) types(keys string) {
	var strokes []object
	for _, key := range keys {
		strokes = append(strokes, object{"type": "keyDown", "value": string(key)}, object{"type": "keyUp", "value": string(key)})
	}
	b.call("POST /actions", object{"actions": []object{{"type": "key", "id": "keys", "actions": strokes}}}, nil)
}

// press gets to a button by the keyboard alone.
func (b *browser) press(id string) {
	b.t.Helper()
	await(b.t, func() string {
		for range 20 {
			if b.value("document.activeElement.id") == id {
				return ""
			}
			b.types(tab)
		}
		return "the keyboard doesn't get to " + id
	})
	b.types(enter)
	b.shows("dialog", `\?`)
}

// order presses a button, confirms, and reads the result.
func (b *browser) order(id, password, result string) {
	b.t.Helper()
	b.press(id)
	b.types("dba" + tab + password + enter)
	b.shows("#result", result)
	b.types(escape)
}

// refuses presses a button that says why it would be refused, and offers nothing to confirm.
func (b *browser) refuses(id, reason string) {
	b.t.Helper()
	b.shows("#"+id+"[aria-disabled]", ".")
	b.press(id)
	b.shows("#result", "^Not possible now: .*"+reason)
	b.shows("#confirm, dialog input", "^$")
	b.types(escape)
}

func (b *browser) resize(width, height int) {
	b.call("POST /goog/cdp/execute", object{"cmd": "Emulation.setDeviceMetricsOverride",
		"params": object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}}, nil)
}

// holds waits for a JavaScript condition, in which top and bottom give the edges of an element on the screen.
func (b *browser) holds(condition string) {
	b.t.Helper()
	const edge = `(s) => document.querySelector(s).getBoundingClientRect()`
	await(b.t, func() string {
		if b.value("((top, bottom) => "+condition+")((s) => ("+edge+")(s).top, (s) => ("+edge+")(s).bottom)") != "true" {
			return "not so: " + condition
		}
		return ""
	})
}

// fits checks the page at phone, tablet and desktop sizes, in dark and light mode.
func (b *browser) fits(name string) {
	b.t.Helper()
	grounds := map[string]bool{}
	for width, light := range map[int]string{360: "dark", 768: "dark", 1280: "light"} {
		b.resize(width, 1600)
		b.call("POST /goog/cdp/execute", object{"cmd": "Emulation.setEmulatedMedia",
			"params": object{"features": []object{{"name": "prefers-color-scheme", "value": light}}}}, nil)
		if b.value("document.documentElement.scrollWidth <= innerWidth") != "true" {
			b.t.Errorf("%s is wider than %d pixels", name, width)
		}
		grounds[b.value("getComputedStyle(document.body).backgroundColor")] = true
		if dir := os.Getenv("REGENT_SCREENSHOTS"); dir != "" {
			var picture struct{ Data []byte }
			b.call("POST /goog/cdp/execute", object{"cmd": "Page.captureScreenshot", "params": object{}}, &picture)
			testcluster.Must(b.t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, width)), picture.Data, 0o644))
		}
	}
	if len(grounds) != 2 {
		b.t.Errorf("%s isn't light and dark: %v", name, grounds)
	}
	var log []struct{ Source, Message string }
	b.call("POST /se/log", object{"type": "browser"}, &log)
	for _, line := range log {
		if line.Source != "network" || !strings.Contains(line.Message, "://127.0.0.1:") { // refused requests and dead members are expected
			b.t.Errorf("%s: %v", name, line)
		}
	}
}
