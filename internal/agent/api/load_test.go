package api

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestAConfigurationThatIsOverTheLimitsCanStillBeChanged(t *testing.T) {
	mapping := func(n int, value string) string {
		var pairs []string
		for i := range n {
			pairs = append(pairs, fmt.Sprintf(`"k%d":%s`, i, value))
		}
		return `{"notes":{` + strings.Join(pairs, ",") + "}}"
	}
	w := newWorld(t)
	w.put("config " + mapping(1200, "1"))
	w.run()
	for _, c := range []struct{ method, body, status string }{
		{"PATCH", `{"notes":{"k7":2}}`, "200"}, {"PATCH", `{"pause":true}`, "200"}, {"PUT", mapping(1200, "3"), "200"},
		{"PUT", mapping(1500, "3"), "400"}, {"PATCH", mapping(1100, "null"), "200"},
	} {
		if status, page := w.send(c.method, "/config", c.body); !strings.HasPrefix(status, c.status) {
			t.Errorf("%s %.30s: %s\n%.500s", c.method, c.body, status, page)
		}
	}
}

func TestOnlyOneRequestAtATimeComputes(t *testing.T) {
	var computing, overlaps, checks atomic.Int32
	w := newWorld(t)
	w.put(`config {"ttl":30}`)
	w.opt.CheckConfig = func(_, _ []byte) error {
		checks.Add(1)
		for range 100 {
			overlaps.Add(computing.Add(1) - 1)
			runtime.Gosched()
			computing.Add(-1)
		}
		return nil
	}
	w.run()
	var clients sync.WaitGroup
	for i := range 20 {
		clients.Go(func() { w.send("PATCH", "/config", fmt.Sprintf(`{"n":%d}`, i)) })
	}
	clients.Wait()
	if overlaps.Load() > 0 || checks.Load() != 20 {
		t.Errorf("%d checks, which overlapped %d times", checks.Load(), overlaps.Load())
	}
}

func TestOnlyLargeBodiesWaitForOtherLargeOnes(t *testing.T) {
	w := newWorld(t)
	w.put(`config {"ttl":30}`)
	w.run()
	large := `{"notes":"` + strings.Repeat("x", smallBody) + `"}`
	for range largeBodies + 1 { // each gives its place back
		if status, _ := w.send("PATCH", "/config", large); status != "200 OK" {
			t.Fatal(status)
		}
	}
	for range largeBodies {
		w.server.load.bodies <- struct{}{}
	}
	for body, want := range map[string]string{large: "503 Too many large requests at once", `{"ttl":40}`: "200 OK"} {
		if status, _ := w.send("PATCH", "/config", body); status != want {
			t.Errorf("%.20s: %s", body, status)
		}
	}
	for path, method := range map[string]string{"/failsafe": "POST", "/config": "GET"} {
		want, _ := w.send(method, path, `{"name":"other"}`)
		if status, _ := w.send(method, path, `{"name":"other",`+large[1:]); status != want {
			t.Errorf("%s %s: %s, and with a small body %s", method, path, status, want)
		}
	}
}
