package surface

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// latest is the release that wins where two releases conflict.
const latest = "testdata/0eb5a2f"

// A program that imports any package of a release still compiles. The exceptions are in conflicts.txt.
func TestTheGoNamesOfEveryReleaseAreCompatible(t *testing.T) {
	if testing.Short() {
		t.Skip("builds apidiff")
	}
	today := t.TempDir()
	apidiff := filepath.Join(today, "apidiff")
	run(t, root, "scripts/build-foreign.sh", "internal/tools/apidiff", "-mod=readonly", "-o", apidiff, ".")
	run(t, root, apidiff, "write", filepath.Join(today, "names.gz"))
	breaks := func(from, to string) []string {
		report := run(t, ".", apidiff, "compare", filepath.Join(from, "names.gz"), filepath.Join(to, "names.gz"))
		report = regexp.MustCompile(`, method set of \w+:`).ReplaceAllString(report, ":") // its wording for an alias
		return strings.FieldsFunc(report, func(r rune) bool { return r == '\n' })
	}
	conflicts, unused := conflicts(t), conflicts(t)
	for _, release := range releases(t) {
		inLatest := sync.OnceValue(func() []string { return breaks(release, latest) }) // most releases need no such comparison
		for _, change := range breaks(release, today) {
			name, _, _ := strings.Cut(change, ": ")
			delete(unused, name)
			if !conflicts[name] || !slices.Contains(inLatest(), change) {
				t.Errorf("since %s: %s", filepath.Base(release), change)
			}
		}
	}
	for name := range unused {
		t.Errorf("conflicts.txt lists %s, which is compatible", name)
	}

	// Going back in time removes a package, a name, and a field of a type that has moved.
	back := breaks(today, "testdata/722baba")
	for _, want := range []string{"fsm/cutover: removed", "events.Findings: removed", "pgmgr.ControlData.RedoLSN: removed"} {
		if !slices.Contains(back, want) {
			t.Errorf("%q is not noticed", want)
		}
	}
}

// conflicts returns the names in conflicts.txt.
func conflicts(t *testing.T) map[string]bool {
	t.Helper()
	text, err := os.ReadFile("conflicts.txt")
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			names[line] = true
		}
	}
	return names
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var complaints bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, &complaints)
	}
	return string(out)
}
