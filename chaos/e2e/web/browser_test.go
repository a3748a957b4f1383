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

	"github.com/pgregent/regent/internal/lab/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

type object = map[string]any

// browser is a Chromium driven by WebDriver. It can resolve only this host.
type browser struct {
	t       *testing.T
	session string
}

func browse(t *testing.T) *browser {
	dir, port := pgtest.SocketDir(t), pgtest.FreePort(t)
	serve(t, dir, "chromedriver", fmt.Sprint("--port=", port))
	b := &browser{t, fmt.Sprint("http://127.0.0.1:", port)}
	answers(t, b.session+"/status", http.StatusOK)
	var opened struct{ SessionID string }
	b.call("POST /session", object{"capabilities": object{"alwaysMatch": object{
		"goog:loggingPrefs": object{"browser": "SEVERE"},
		"goog:chromeOptions": object{"args": []string{
			"--headless", "--disable-gpu", "--disable-quic", "--disable-component-update", "--no-proxy-server", "--user-data-dir=" + dir,
			"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		}},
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

// fits checks the page at phone, tablet and desktop sizes, in dark and light mode.
func (b *browser) fits(name string) {
	b.t.Helper()
	emulate := func(what string, how object) {
		b.call("POST /goog/cdp/execute", object{"cmd": "Emulation.set" + what, "params": how}, nil)
	}
	grounds := map[string]bool{}
	for width, light := range map[int]string{360: "dark", 768: "dark", 1280: "light"} {
		emulate("DeviceMetricsOverride", object{"width": width, "height": 1600, "deviceScaleFactor": 1, "mobile": false})
		emulate("EmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": light}}})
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
		if line.Source != "network" || !strings.HasPrefix(line.Message, "http://127.0.0.1:") { // refused requests and dead members are expected
			b.t.Errorf("%s: %v", name, line)
		}
	}
}
