package agent_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// pair is a primary and its replica, whose settings change while they run.
type pair struct {
	t                *testing.T
	primary, replica *process
	dir              string
	// file and shared are the keys that were changed in a member's file and in /config.
	file, shared map[string]bool
}

// step changes settings, given by their paths in the reference. shows returns what is still wrong, and "" once they
// have taken effect.
type step struct {
	set   map[string]any // nil removes one
	shows func() string
}

// place is where a step's settings go.
type place func(set map[string]any)

// in are the files of members, which reload them.
func (w *pair) in(members ...*process) place {
	return func(set map[string]any) {
		w.t.Helper()
		for _, p := range members {
			text, err := os.ReadFile(p.file)
			if err != nil {
				w.t.Fatal(err)
			}
			file := map[string]any{}
			if err := yaml.Unmarshal(text, &file); err != nil {
				w.t.Fatal(err)
			}
			for path, value := range set {
				mark(w.file, path, value)
				put(file, path, value, false)
			}
			if text, err = yaml.Marshal(file); err != nil {
				w.t.Fatal(err)
			}
			p.write(string(text))
			signal(w.t, p.cmd.Process.Pid, syscall.SIGHUP)
		}
	}
}

// config is /config.
func (w *pair) config(set map[string]any) {
	w.t.Helper()
	patch := map[string]any{}
	for path, value := range set {
		mark(w.shared, path, value)
		put(patch, path, value, true)
	}
	body, err := json.Marshal(patch)
	if err != nil {
		w.t.Fatal(err)
	}
	w.primary.patch(string(body))
}

// put sets a dotted path. With null a value that is nil is one, else it removes the key.
func put(m map[string]any, path string, value any, null bool) {
	name, rest, deeper := strings.Cut(path, ".")
	switch inner, _ := m[name].(map[string]any); {
	case deeper && inner == nil:
		inner = map[string]any{}
		m[name] = inner
		put(inner, rest, value, null)
	case deeper:
		put(inner, rest, value, null)
	case value == nil && !null:
		delete(m, name)
	default:
		m[name] = value
	}
}

// mark notes a key that was changed, with those below it.
func mark(seen map[string]bool, path string, value any) {
	for at := path; value != nil && at != ""; at = at[:max(strings.LastIndexByte(at, '.'), 0)] {
		seen[at] = true // a section as well
	}
	if below, ok := value.(map[string]any); ok {
		for name, v := range below {
			mark(seen, path+"."+name, v)
		}
	}
}

func (w *pair) play(to place, steps ...step) {
	w.t.Helper()
	for _, s := range steps {
		if s.set != nil {
			to(s.set)
		}
		if s.shows != nil {
			w.primary.eventually(fmt.Sprint(s.set), s.shows)
		}
	}
}

// settings returns the settings that a member's state machine uses.
func (w *pair) settings(p *process) (in events.Settings) {
	w.t.Helper()
	for e, err := range journal.Read(filepath.Join(p.dir, "journal")) {
		if err != nil {
			continue // it is being written
		}
		if e.Kind != string(events.KindConfigChanged) {
			continue
		}
		var changed events.ConfigChanged
		if err := json.Unmarshal(e.Payload, &changed); err != nil {
			w.t.Fatal(err)
		}
		in = changed.Settings
	}
	return in
}

// answers posts a request, and compares the status code and the answer.
func (p *process) answers(path, user string, want int) string {
	p.t.Helper()
	req, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, p.url(path), strings.NewReader("{}"))
	if err != nil {
		p.t.Fatal(err)
	}
	if name, password, ok := strings.Cut(user, ":"); ok {
		req.SetBasicAuth(name, password)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != want {
		return fmt.Sprintf("POST %s: %s %s, %v", path, resp.Status, text, err)
	}
	return ""
}

// has compares what a query answers.
func (p *process) has(query, want string) string {
	if got := p.sql(query); got != want {
		return fmt.Sprintf("%s: %q, want %q", query, got, want)
	}
	return ""
}

// logged looks for a text in the log.
func (p *process) logged(text string) string {
	if !strings.Contains(p.log.String(), text) {
		return "the log lacks " + text
	}
	return ""
}

// contains looks for texts in a file.
func contains(path string, texts ...string) string {
	content, err := os.ReadFile(path)
	for _, text := range texts {
		if !strings.Contains(string(content), text) {
			return fmt.Sprintf("%s lacks %q (%v): %s", path, text, err, content)
		}
	}
	return ""
}

// both joins the results of checks. It is empty if all passed.
func both(checks ...string) string { return strings.Trim(strings.Join(checks, "\n"), "\n") }

// Each key that the reference doesn't mark as needing a restart takes effect soon after it is changed, in a member's
// file or in /config, while the agents and PostgreSQL keep running. For a key that takes effect later or elsewhere,
// untouched names the test that covers it.
func TestEverySettingIsTakenUpByAReload(t *testing.T) {
	testset.OnlyAll(t)
	needsPostgres(t)
	t.Parallel()
	all := partners(t, "pg01", "pg02")
	w := &pair{t: t, primary: all[0], replica: all[1], dir: pgtest.SocketDir(t), file: map[string]bool{}, shared: map[string]bool{}}
	for _, p := range all {
		p.steady()
		p.edit("bootstrap:\n", "log: {level: DEBUG}\nbootstrap:\n")
	}
	// so that it is known who leads
	w.replica.edit("bootstrap:\n  dcs: {ttl: 10, loop_wait: 1, retry_timeout: 1}\n  initdb: [encoding: UTF8, locale: C]\n", "")
	for _, p := range all {
		p.start()
	}
	w.primary.leads()
	w.replica.streams()
	agents := []int{all[0].cmd.Process.Pid, all[1].cmd.Process.Pid}

	w.prepare()
	w.play(w.config, w.machine()...)
	w.postgres(1, w.config)
	w.config(map[string]any{"postgresql": nil}) // what a role has of its own there would win
	w.postgres(2, w.in(all...))
	w.play(w.in(w.replica), w.logs()...)
	w.play(w.in(w.replica), w.rest()...)
	w.play(w.in(w.replica), w.tags()...)
	w.play(w.in(w.primary), w.primarys()...)
	w.play(w.in(w.replica), w.replicas()...)

	for i, p := range all {
		if p.cmd.Process.Pid != agents[i] || syscall.Kill(agents[i], 0) != nil {
			t.Errorf("the agent of %s was restarted", p.file)
		}
	}
	file, shared, _ := strings.Cut(config.Reference(), "## Shared by all members")
	shared, _, _ = strings.Cut(shared, "## Parameters")
	w.complete("a member's file", file, w.file)
	w.complete("/config", shared, w.shared)
	end(t, w.replica, syscall.SIGTERM)
	end(t, w.primary, syscall.SIGTERM)
}

// reloadable matches a key of the reference that has an effect, and no mark for a restart.
var reloadable = regexp.MustCompile("(?m)^\\| `([^`]+)` \\|.*\\| (?:yes|in part, else refused) \\| (.*) \\|$")

// complete compares what was changed with the reference.
func (w *pair) complete(where, reference string, changed map[string]bool) {
	w.t.Helper()
	keys := reloadable.FindAllStringSubmatch(reference, -1)
	if len(keys) < 20 {
		w.t.Fatalf("the reference has %d keys for %s", len(keys), where)
	}
	for _, k := range keys {
		name := strings.TrimSuffix(k[1], ".*")
		elsewhere := slices.ContainsFunc(untouched(), func(prefix string) bool { return name == prefix || strings.HasPrefix(name, prefix+".") })
		if !changed[name] && !elsewhere && !strings.HasPrefix(k[2], "Old name of") {
			w.t.Errorf("%s was never changed in %s", name, where)
		}
		if changed[name] && elsewhere {
			w.t.Errorf("%s was changed, and needn't be among the untouched", name)
		}
	}
}
