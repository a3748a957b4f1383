package surface

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// A setting is a row of the reference. Its place is "file" or "dynamic".
type setting struct {
	place, key, kind, variables string
	works                       bool
}

func settingsIn(page string) []setting {
	var all []setting
	place := "file"
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "## ") && strings.Contains(line, "`/config`") {
			place = "dynamic"
		}
		if cells := strings.Split(line, "|"); len(cells) >= 8 && strings.HasPrefix(line, "| `") {
			all = append(all,
				setting{place, strings.Trim(cells[1], " `↻"), strings.TrimSpace(cells[2]), cells[4], strings.TrimSpace(cells[5]) == "yes"})
		}
	}
	return all
}

// samples are the values that are tried for each type, as JSON, which YAML reads too.
var samples = map[string]string{
	"string":         `["word", "/some/path", "10.0.0.1:2379", "http://10.0.0.1:2379", "https", "5s", 5]`,
	"secret":         `["kT9vQ2xLm7RwZp4HcN8bY3sDfG6jA1eU", "operator:kT9vQ2xLm7RwZp4HcN8bY3sDfG6jA1eU"]`,
	"path":           `["/some/path", "relative/path"]`,
	"boolean":        `[true, false, "on", "off", "yes", "no", "true", "False", 1, 0]`,
	"integer":        `[-1, 0, 1, 5, "5", 100, 4096, 1000000]`,
	"seconds":        `[-1, 0, 0.05, 0.5, 1, 2, 5, "5", 10, 30, 60, 600, 3600, 86400, "500ms", "5s", "1min", "1h"]`,
	"size":           `[-1, 0, 1, 1048576, "1048576", "64kB", "16MB", "1GB", "1TB"]`,
	"host:port":      `["10.0.0.1:7000", "pg1.example:7000", "[fd00::1]:7000", "127.0.0.1:7000", "0.0.0.0:7000", "*:7000", ":7000", "10.0.0.1"]`,
	"list":           `[[], ["word"], "word", ["10.0.0.2:2222", "10.0.0.3:2222"], "10.0.0.2:2222,10.0.0.3:2222", ["10.0.0.0/24"], ["basebackup"], ["host all all 10.0.0.0/24 scram-sha-256"]]`,
	"options":        `[[], ["verbose"], [{"max-rate": "100M"}], {"max-rate": "100M"}, ["data-checksums", {"encoding": "UTF8"}]]`,
	"scalar":         `["word", 1, true]`,
	"mapping":        `[{}]`,
	"string or list": `["%(message)s", ["message"]]`,
}

// sample is what is tried for a setting: the values of its type and its limits, or the words that it lists.
func (s setting) sample(t *testing.T) []json.RawMessage {
	t.Helper()
	kind, limits, _ := strings.Cut(s.kind, ", ")
	if strings.HasPrefix(kind, "host") {
		kind = "host:port"
	}
	text, typed := samples[kind]
	if !typed {
		text = `[true, false, "` + strings.ReplaceAll(s.kind, ", ", `", "`) + `"]`
	}
	var values []json.RawMessage
	if err := json.Unmarshal([]byte(text), &values); err != nil {
		t.Fatalf("%s: %v", s.key, err)
	}
	for _, limit := range regexp.MustCompile(`-?[0-9.]+`).FindAllString(limits, -1) {
		if typed && !slices.ContainsFunc(values, func(v json.RawMessage) bool { return string(v) == limit }) {
			values = append(values, json.RawMessage(limit))
		}
	}
	return values
}

const member = `{"scope": "shop", "name": "pg1",
"restapi": {"listen": "127.0.0.1:8008", "connect_address": "10.0.0.1:8008", "authentication": {"username": "operator", "password": "Zp4HcN8bY3sDkT9vQ2xLm7RwfG6jA1eU"}},
"postgresql": {"listen": "127.0.0.1:5432", "connect_address": "10.0.0.1:5432", "data_dir": "/srv/data", "authentication": {
  "superuser": {"username": "postgres", "password": "Y3sDkT9vQ2xLZp4HcN8bm7RwfG6jA1eU"},
  "replication": {"username": "replicator", "password": "fG6jA1eUY3sDkT9vQ2xLZp4HcN8bm7Rw"}}}, %s}`

var stores = map[string]string{
	"raft":   `"raft": {"self_addr": "10.0.0.1:2222", "data_dir": "/srv/raft", "password": "m7RwfG6jA1eUY3sDkT9vQ2xLZp4HcN8b"}`,
	"etcd3":  `"etcd3": {"host": "10.0.0.9:2379"}`,
	"consul": `"consul": {"host": "10.0.0.9:8500"}`,
}

// complaints are the errors of an ordinary configuration in which one setting has this value, and the warnings about that setting.
func complaints(t *testing.T, place, key string, value json.RawMessage) []config.Problem {
	t.Helper()
	steps := strings.Split(strings.ReplaceAll(key, "*", "any"), ".")
	base, store := "{}", stores[steps[0]]
	if store == "" {
		store = stores["raft"]
	}
	if len(steps) > 3 && steps[1] == "dcs_target" { // a key of the target is tried in a section that is complete without it
		own := "raft"
		if steps[2] == own {
			own = "etcd3"
		}
		store = stores[own] + `, "regent": {"dcs_target": {` + stores[steps[2]] + "}}"
	}
	if place == "file" {
		base = fmt.Sprintf(member, store)
	}
	var document map[string]any
	if err := json.Unmarshal([]byte(base), &document); err != nil {
		t.Fatal(err)
	}
	at := document
	for _, step := range steps[:len(steps)-1] {
		below, ok := at[step].(map[string]any)
		if !ok {
			below = map[string]any{}
			at[step] = below
		}
		at = below
	}
	at[steps[len(steps)-1]] = value
	text, err := json.Marshal(document)
	if err != nil {
		t.Fatal(err)
	}
	var problems []config.Problem
	if place == "file" {
		c, err := config.Parse("patroni.yml", text)
		if err != nil {
			t.Fatal(err)
		}
		problems = config.Validate(c, config.Support{Stores: []string{"raft", "etcd3", "consul"}})
	} else {
		_, problems = config.ParseDynamic(text)
	}
	return slices.DeleteFunc(problems, func(p config.Problem) bool {
		return p.Severity == config.Notice || p.Severity == config.Warning && !strings.HasPrefix(p.Path, key)
	})
}

func TestValuesThatWereAcceptedStillAre(t *testing.T) {
	if *snapshot != "" {
		write(t, "values.txt", acceptedValues(t))
		return
	}
	checked := map[string]bool{} // most lines are the same in all releases
	for _, release := range releases(t) {
		for _, line := range lines(t, release, "values.txt") {
			if checked[line] {
				continue
			}
			checked[line] = true
			words := strings.SplitN(line, " ", 3)
			var values []json.RawMessage
			if err := json.Unmarshal([]byte(words[2]), &values); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			for _, value := range values {
				for _, p := range complaints(t, words[0], words[1], value) {
					t.Errorf("%s accepted %s: %s in the %s configuration; now: %s: %s", filepath.Base(release), words[1], value, words[0], p.Severity, p)
				}
			}
		}
	}
}

func acceptedValues(t *testing.T) []string {
	t.Helper()
	var all []string
	for _, s := range settingsIn(read(t, "docs/reference/configuration.md")) {
		values := slices.DeleteFunc(s.sample(t), func(v json.RawMessage) bool { return len(complaints(t, s.place, s.key, v)) > 0 })
		if s.works && len(values) > 0 {
			text, err := json.Marshal(values)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, s.place+" "+s.key+" "+string(text))
		}
	}
	return all
}
