package manual

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/agent/metrics"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/router"
)

//go:generate env REGENT_GENERATE=1 go test -count 1 -run ^TestReference .

// hold compares a generated reference page with the expected text, or rewrites it.
func hold(t *testing.T, name, want string) {
	t.Helper()
	path := filepath.Join("../../../docs/reference", name)
	if os.Getenv("REGENT_GENERATE") != "" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil { //nolint:gosec // documents are for everybody
			t.Fatal(err)
		}
		return
	}
	if have, err := os.ReadFile(path); err != nil || string(have) != want {
		t.Errorf("%s is not current, run `make generate`: %v", path, err)
	}
}

func TestReferenceOfTheRESTAPI(t *testing.T) {
	var described []string
	for _, e := range endpoints {
		described = append(described, e.route)
	}
	slices.Sort(described)
	if routes := api.Routes(); !slices.Equal(routes, described) {
		t.Errorf("the API has the routes\n%v\nand described are\n%v", routes, described)
	}
	fieldsAreDescribed(t, "member.txt", memberFields)
	fieldsAreDescribed(t, "orphan.txt", clusterFields)

	var b strings.Builder
	b.WriteString(
		"# REST API\n\nGenerated from chaos/e2e/manual; `make generate` rewrites it. [openapi.json](openapi.json) has the same content.\n\n" +
			"Any client may read, unless client certificates are required. If `restapi.authentication` is set, a request that changes " +
			"something needs its credentials, and gets 401 without them. It gets 403 from an address that is not in `restapi.allowlist`. " +
			"Regent's own requests name the member that they are meant for in the header `Regent-Recipient`, and get 421 from any other. " +
			"Most changes are answered with a sentence of text.\n\n## Health checks\n\n" +
			"Use GET, HEAD or OPTIONS. The status is 200 if the check passes, and 503 if not. GET also returns the body of `GET /patroni`.\n" +
			"\n| Path | Passes if the member is |\n|---|---|\n")
	for _, c := range checks {
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.ReplaceAll(c.name, ", ", "`, `"), c.means)
	}
	writeFields(&b, "Query", checkQuery)
	for _, e := range endpoints {
		method, path, _ := strings.Cut(e.route, " ")
		fmt.Fprintf(&b, "\n## %s /%s\n\n%s\n", method, path, e.does)
		writeFields(&b, "Query", e.query)
		writeFields(&b, "Body, as JSON", e.body)
		b.WriteString("\n| Status | |\n|---|---|\n")
		for _, a := range e.answers {
			fmt.Fprintf(&b, "| %d | %s |\n", a.code, a.means)
		}
		writeFields(&b, "Answer", e.schema)
	}
	hold(t, "rest.md", b.String())
	hold(t, "openapi.json", openAPI(t))
}

func writeFields(b *strings.Builder, head string, fields []field) {
	if len(fields) == 0 {
		return
	}
	fmt.Fprintf(b, "\n| %s | Type | |\n|---|---|---|\n", head)
	for _, f := range fields {
		fmt.Fprintf(b, "| `%s` | %s | %s |\n", strings.TrimSuffix(f.name, ".*"), f.typ, f.means)
	}
}

// fieldsAreDescribed looks at the answers that the API's own tests have recorded.
func fieldsAreDescribed(t *testing.T, recorded string, fields []field) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../internal/agent/api/testdata", recorded))
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for line := range strings.SplitSeq(string(text), "\n") {
		var value map[string]any
		if json.Unmarshal([]byte(strings.TrimSuffix(line, "¶")), &value) != nil {
			continue
		}
		for _, name := range leaves("", value) {
			seen++
			if !slices.ContainsFunc(fields, func(f field) bool {
				whole, free := strings.CutSuffix(f.name, ".*")
				return name == f.name || free && (name == whole || strings.HasPrefix(name, strings.TrimSuffix(whole, "[]")))
			}) {
				t.Errorf("%s: nothing is said of the field %s", recorded, name)
			}
		}
	}
	if seen == 0 {
		t.Errorf("%s has no answers", recorded)
	}
}

func leaves(prefix string, value any) []string {
	switch v := value.(type) {
	case map[string]any:
		var out []string
		for name, below := range v {
			out = append(out, leaves(strings.TrimPrefix(prefix+"."+name, "."), below)...)
		}
		return out
	case []any:
		var out []string
		for _, below := range v {
			if _, plain := below.(string); !plain {
				out = append(out, leaves(prefix+"[]", below)...)
			}
		}
		return out
	default:
		return []string{prefix}
	}
}

type object = map[string]any

// openAPI is the reference in the form of OpenAPI 3.1.
func openAPI(t *testing.T) string {
	t.Helper()
	paths := object{}
	add := func(method, path string, operation object) {
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path].(object)[strings.ToLower(method)] = operation
	}
	for _, c := range checks {
		for path := range strings.SplitSeq(c.name, ", ") {
			add("GET", path, object{"summary": "Health check: " + c.means, "parameters": parameters(checkQuery),
				"responses": object{"200": response("yes", memberFields), "503": response("no", memberFields)}})
		}
	}
	for _, e := range endpoints {
		method, path, _ := strings.Cut(e.route, " ")
		operation := object{"summary": e.does}
		if len(e.query) > 0 {
			operation["parameters"] = parameters(e.query)
		}
		if len(e.body) > 0 {
			operation["requestBody"] = object{"content": object{"application/json": object{"schema": schema(e.body)}}}
		}
		responses := object{}
		for _, a := range e.answers {
			var fields []field
			if a.code == 200 {
				fields = e.schema
			}
			responses[fmt.Sprint(a.code)] = response(a.means, fields)
		}
		if method != "GET" {
			operation["security"] = []any{object{"operator": []any{}}}
		}
		operation["responses"] = responses
		add(method, "/"+path, operation)
	}
	out, err := json.MarshalIndent(object{
		"openapi": "3.1.0",
		"info":    object{"title": "Regent", "version": "1", "description": "The REST API of an agent, compatible with Patroni's."},
		"servers": []any{object{"url": "http://localhost:8008"}},
		"paths":   paths,
		"components": object{"schemas": object{"member": schema(memberFields), "cluster": schema(clusterFields)},
			"securitySchemes": object{"operator": object{"type": "http", "scheme": "basic"}}},
	}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(out) + "\n"
}

func parameters(fields []field) []any {
	var out []any
	for _, f := range fields {
		out = append(out, object{"name": f.name, "in": "query", "description": f.means, "schema": object{"type": f.typ}})
	}
	return out
}

func response(means string, fields []field) object {
	r := object{"description": means}
	if len(fields) > 0 {
		name := "cluster"
		if &fields[0] == &memberFields[0] {
			name = "member"
		}
		r["content"] = object{"application/json": object{"schema": object{"$ref": "#/components/schemas/" + name}}}
	}
	return r
}

// schema nests fields by the dots in their names.
func schema(fields []field) object {
	root := object{"type": "object", "properties": object{}}
	for _, f := range fields {
		at := root
		steps := strings.Split(strings.TrimSuffix(f.name, ".*"), ".")
		for i, step := range steps {
			if step == "…" {
				continue
			}
			name, list := strings.CutSuffix(step, "[]")
			properties := at["properties"].(object)
			if i == len(steps)-1 {
				properties[name] = object{"type": f.typ, "description": f.means}
				break
			}
			if properties[name] == nil {
				below := object{"type": "object", "properties": object{}}
				if list {
					below = object{"type": "array", "items": below}
				}
				properties[name] = below
			}
			at = properties[name].(object)
			if list {
				at = at["items"].(object)
			}
		}
	}
	return root
}

func TestReferenceOfMetrics(t *testing.T) {
	patronis, err := os.ReadFile("../../../internal/agent/api/testdata/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	page := metrics.NewPage()
	metrics.New("0", nil).
		Write(page, &fsm.State{Postgres: fsm.Postgres{State: events.PostgresState{Ready: true, Slots: []events.SlotState{{RestartLSN: 1}}}}}, 0)
	metrics.WriteHealth(page, health.Assessment{})
	metrics.WriteCertificates(page, health.Certificates{})
	var b strings.Builder
	b.WriteString("# Metrics\n\nGenerated from an agent's output; `make generate` rewrites it. The metrics are at `GET /metrics`, " +
		"with the labels `scope` and `name`. " +
		"There are also `regent_journal_bytes`, `regent_journal_records_total`, `regent_journal_epoch`, and the histogram " +
		"`regent_store_round_trip_seconds` by operation and outcome.\n\n| Metric | Type | |\n|---|---|---|\n")
	seen := map[string]bool{}
	help := regexp.MustCompile(`(?m)^# HELP (\S+) (.*)\n# TYPE \S+ (\S+)$`)
	for _, m := range help.FindAllStringSubmatch(string(patronis)+"\n"+string(page.Bytes()), -1) {
		if !seen[m[1]] {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", m[1], m[3], m[2])
		}
		seen[m[1]] = true
	}
	if len(seen) < 30 {
		t.Errorf("only %d metrics were found", len(seen))
	}
	b.WriteString("\n## The router\n\n[`regent router`](../connect.md#the-router) serves these at `listen_metrics`, " +
		"with the label `scope`.\n\n" +
		"| Metric | Type | |\n|---|---|---|\n")
	for _, m := range help.FindAllStringSubmatch(string(router.DescribeMetrics()), -1) {
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", m[1], m[3], m[2])
	}
	hold(t, "metrics.md", b.String())
}

func TestReferenceOfEvents(t *testing.T) {
	files := token.NewFileSet()
	var parsed []*ast.File
	names, err := filepath.Glob("../../../events/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(files, name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		parsed = append(parsed, f)
	}
	pkg, err := doc.NewFromFiles(files, parsed, "events")
	if err != nil {
		t.Fatal(err)
	}
	means := map[string]string{}
	for _, typ := range pkg.Types {
		means[typ.Name] = strings.Join(strings.Fields(typ.Doc), " ")
	}
	var b bytes.Buffer
	b.WriteString(
		"# Events of the journal\n\nGenerated from package events; `make generate` rewrites it. Events are all that an agent knows. " +
			"`regent journal show` prints them, and " +
			"`GET /events` sends them as they happen. Each decision follows the event that led to it.\n\n| Event | |\n|---|---|\n")
	for _, kind := range events.Kinds() {
		text := means[string(kind)]
		if text == "" {
			t.Errorf("nothing is said of the event %s", kind)
		}
		fmt.Fprintf(&b, "| `%s` | %s |\n", kind, strings.ReplaceAll(strings.TrimLeft(strings.TrimPrefix(text, string(kind)), ": "), "|", `\|`))
	}
	hold(t, "events.md", b.String())
}
