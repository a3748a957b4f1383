package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func write(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

const lease = `package lease

func leads(holds bool, now, end int) bool {
	if end == 0 {
		return false
	}
	return holds && now < end
}
`

func TestWhatTheTestsMissSurvives(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles a test program")
	}
	write(t, map[string]string{"go.mod": "module example\n\ngo 1.26\n", "lease/lease.go": lease, "lease/lease_test.go": `package lease

import "testing"

func TestLeads(t *testing.T) {
	t.Run("in time (a+b)", func(t *testing.T) {
		if !leads(true, 1, 2) {
			t.Fail()
		}
	})
	t.Run("too late", func(t *testing.T) {
		if leads(true, 3, 2) {
			t.Fail()
		}
	})
}
`})
	example := target{files: []string{"lease/lease.go"}, packages: []string{"lease"}, skip: "^$"}
	all, overlay, err := example.instrument()
	if err != nil {
		t.Fatal(err)
	}
	killers, err := example.try(t.Context(), "out", overlay, all, 2)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range all {
		got = append(got, strings.TrimPrefix(m.name, "lease/lease.go leads: ")+map[bool]string{true: ": survives"}[killers[m.name] == ""])
	}
	want := []string{"negate end == 0", "negate holds && now < end", "drop holds: survives", "drop now < end", "shift now < end: survives"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if report(all, killers, map[string]string{all[2].name: "why"}, len(all)) == nil {
		t.Error("an unexplained survivor passes")
	}
	if err := report(all, killers, map[string]string{all[2].name: "why", all[4].name: "why"}, len(all)); err != nil {
		t.Errorf("explained survivors fail: %v", err)
	}
	for _, expected := range []string{"lease TestLeads/too_late", "lease TestRenamed"} {
		example.expected = map[string]string{all[3].name: expected, all[4].name: expected}
		for _, tried := range [][]mutant{all[3:4], all[3:5]} {
			killers, err := example.try(t.Context(), "out", overlay, tried, 2)
			if err != nil || killers[all[3].name] != "TestLeads/too_late" || killers[all[4].name] != "" {
				t.Errorf("expecting %s changes the result: %q, %v", expected, killers, err)
			}
		}
	}
}

func TestTheRowsOfATableAreMutated(t *testing.T) {
	write(t, map[string]string{"bars/bars.go": `package bars

var bars = []func(member) (bool, string){
	func(m member) (bool, string) { return m.down, "down" },
	func(m member) (bool, string) { return m.paused && m.idle, "paused" },
	func(m member) (bool, string) { return true, "always" },
}
`})
	all, _, err := target{files: []string{"bars/bars.go"}}.instrument()
	var got []string
	for _, m := range all {
		got = append(got, strings.TrimPrefix(m.name, "bars/bars.go bars: "))
	}
	if want := []string{"negate m.down", "negate m.paused && m.idle", "drop m.paused", "drop m.idle"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestTheListOfEquivalentsIsChecked(t *testing.T) {
	all := []mutant{{name: "a"}, {name: "b"}}
	write(t, map[string]string{"good": "# words\na\nb\n    why\n", "no reason": "a\n", "does not exist": "c\n    why\n"})
	if reasons, err := readEquivalents("good", all); err != nil || reasons["a"] != "why" || reasons["b"] != "why" {
		t.Errorf("%v, %v", reasons, err)
	}
	for _, file := range []string{"no reason", "does not exist"} {
		if _, err := readEquivalents(file, all); err == nil || strings.Count(err.Error(), file) != 2 {
			t.Errorf("%s: %v", file, err)
		}
	}
}
