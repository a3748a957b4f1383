package surface

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

var snapshot = flag.String("snapshot", "", "write this tree's surface into that directory, and compare nothing")

// facts is a set of lines, each of which names one thing that users can rely on.
type facts map[string]bool

func (f facts) add(words ...string) { f[strings.Join(words, " ")] = true }

// missing are the released facts that f lacks.
func (f facts) missing(released []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(fact string) bool { return f[fact] })
}

func TestWhatWasReleasedIsStillThere(t *testing.T) {
	today := facts{}
	today.commands(read(t, "docs/reference/cli.md"))
	today.settings(read(t, "docs/reference/configuration.md"))
	today.routes(t)
	today.answers(read(t, "internal/agent/api/testdata/*.txt"))
	today.source(t)
	if *snapshot != "" {
		write(t, "surface.txt", slices.Sorted(maps.Keys(today)))
		return
	}
	for _, release := range releases(t) {
		for _, fact := range today.missing(lines(t, release, "surface.txt")) {
			t.Errorf("released in %s, and gone: %s", filepath.Base(release), fact)
		}
	}
}

func TestARemovalIsNoticed(t *testing.T) {
	for _, c := range []struct {
		collect            func(facts, string)
		file, from, to, is string
	}{
		{facts.commands, "docs/reference/cli.md", "## regent topology\n", "## regent tree\n", "command regent topology"},
		{facts.commands, "docs/reference/cli.md", "--extended ", "--wide ", "flag regent list --extended"},
		{facts.commands, "docs/reference/cli.md", "-e, --extended", "    --extended", "flag regent list -e"},
		{facts.settings, "docs/reference/configuration.md", "| `loop_wait`", "| `pace`", "setting dynamic loop_wait"},
		{facts.settings, "docs/reference/configuration.md", "PATRONI_SCOPE", "REGENT_SCOPE", "variable PATRONI_SCOPE scope"},
		{facts.answers, "internal/agent/api/testdata/*.txt", `"xlog"`, `"wal"`, "field GET /patroni .xlog.location float64"},
		{facts.answers, "internal/agent/api/testdata/*.txt", "patroni_primary gauge", "patroni_primary counter", "metric patroni_primary gauge"},
	} {
		text, before, after := read(t, c.file), facts{}, facts{}
		c.collect(before, text)
		c.collect(after, strings.ReplaceAll(text, c.from, c.to))
		for _, release := range releases(t) {
			released := lines(t, release, "surface.txt")
			if slices.Contains(before.missing(released), c.is) || !slices.Contains(after.missing(released), c.is) {
				t.Errorf("%s: the loss of %q is not noticed", release, c.is)
			}
		}
	}
}

var flagLine = regexp.MustCompile(`^  (?:(-\w), |    )(--[\w-]+)( \S+)?(?:  |$)`)

// commands reads the reference of the command line.
func (f facts) commands(page string) {
	command := ""
	common := regexp.MustCompile(`(?m)^  Also:.*$`)
	page = common.ReplaceAllStringFunc(page, func(line string) (options string) {
		for _, letter := range strings.Fields(line)[1:] {
			options += regexp.MustCompile(`(?m)^ +` + letter + `, .*\n`).FindString(page) // the first is the root's
		}
		return options
	})
	for line := range strings.Lines(page) {
		line = strings.TrimSuffix(line, "\n")
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			command = "regent" // the options before the command
			if strings.HasPrefix(heading, "regent ") {
				command = heading
				f.add("command", command)
			}
		}
		if m := flagLine.FindStringSubmatch(line); m != nil {
			for _, name := range m[1:3] {
				if name != "" && m[3] != "" {
					f.add("flag", command, name, "VALUE")
				} else if name != "" {
					f.add("flag", command, name)
				}
			}
		}
	}
}

// settings reads the reference of the configuration.
func (f facts) settings(page string) {
	for _, s := range settingsIn(page) {
		f.add("setting", s.place, s.key)
		if s.works {
			f.add("setting", s.place, s.key, "works")
		}
		for _, name := range regexp.MustCompile(`[A-Z][A-Z0-9_]+`).FindAllString(s.variables, -1) {
			f.add("variable", name, s.key)
		}
	}
}

// routes reads the OpenAPI document.
func (f facts) routes(t *testing.T) {
	t.Helper()
	var api struct {
		Paths map[string]map[string]struct {
			Parameters  []struct{ Name string }
			RequestBody struct {
				Content map[string]struct {
					Schema struct{ Properties map[string]any }
				}
			}
		}
	}
	if err := json.Unmarshal([]byte(read(t, "docs/reference/openapi.json")), &api); err != nil {
		t.Fatal(err)
	}
	for path, methods := range api.Paths {
		for method, operation := range methods {
			route := strings.ToUpper(method) + " " + path
			f.add("route", route)
			for _, p := range operation.Parameters {
				f.add("query", route, p.Name)
			}
			for name := range operation.RequestBody.Content["application/json"].Schema.Properties {
				f.add("body", route, name)
			}
		}
	}
}

var request = regexp.MustCompile(`^([A-Z]+ /[a-z-]*)\S* HTTP/`)

// answers reads recorded exchanges with the API: the fields of its documents, with their types, and the metrics.
func (f facts) answers(recorded string) {
	route := ""
	for line := range strings.Lines(recorded) {
		line = strings.TrimRight(line, "¶\n")
		if m := request.FindStringSubmatch(line); m != nil {
			route = m[1]
		}
		if metric, ok := strings.CutPrefix(line, "# TYPE "); ok {
			f.add("metric", metric)
		}
		var value any
		if (route == "GET /patroni" || route == "GET /cluster") && strings.HasPrefix(line, "{") && json.Unmarshal([]byte(line), &value) == nil {
			f.fields(route, "", value)
		}
	}
}

func (f facts) fields(route, path string, value any) {
	if value == nil {
		return
	}
	switch v := value.(type) {
	case map[string]any:
		if strings.HasSuffix(path, ".tags") || strings.HasSuffix(path, ".pending_restart_reason") { // their keys are the user's
			f.add("field", route, path, "object")
			return
		}
		for name, below := range v {
			f.fields(route, path+"."+name, below)
		}
	case []any:
		for _, below := range v {
			f.fields(route, path+"[]", below)
		}
	default:
		f.add("field", route, path, fmt.Sprintf("%T", v))
	}
}

// source reads what no recorded answer shows in full: Regent's own metrics, and the JSON names of the
// API's other documents, of the commands' output and of events. A JSON name may move between types, so it counts wherever it is found.
func (f facts) source(t *testing.T) {
	t.Helper()
	for _, m := range regexp.MustCompile(`"(regent_\w+)"`).FindAllStringSubmatch(read(t, "internal/agent/metrics/*.go"), -1) {
		f.add("metric", m[1])
	}
	places := []string{"internal/agent/api/*.go", "internal/cli/*.go", "internal/cli/*/*.go", "events/*.go", "events/journal/*.go"}
	if *snapshot == "" {
		places = append(places, "internal/*/*.go", "internal/*/*/*.go")
	}
	for _, m := range regexp.MustCompile(`json:"(\w+)`).FindAllStringSubmatch(read(t, places...), -1) {
		f.add("json", m[1])
	}
}

// read joins the files of the tree that match, without Go's tests.
func read(t *testing.T, patterns ...string) string {
	t.Helper()
	var all strings.Builder
	for _, pattern := range patterns {
		names, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(names) == 0 {
			t.Fatalf("no file is %s: %v", pattern, err)
		}
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				all.Write(text)
			}
		}
	}
	return all.String()
}

func releases(t *testing.T) []string {
	t.Helper()
	dirs, err := filepath.Glob("testdata/*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("testdata has no release: %v", err)
	}
	return dirs
}

func lines(t *testing.T, release, name string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(release, name))
	if err != nil || len(text) == 0 {
		t.Fatalf("%s has no %s: %v", release, name, err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

func write(t *testing.T, name string, lines []string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(*snapshot, name), []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}
