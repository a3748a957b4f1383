package surface

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pgregent/regent/"

// The exported names of dcs, events and events/journal must stay, as must the functions of fsm and the methods of its
// Machine. The other types of fsm may change.
func TestPromisedGoNamesAreCompatible(t *testing.T) {
	if testing.Short() {
		t.Skip("builds apidiff")
	}
	tools := t.TempDir()
	run(t, root, "scripts/build-foreign.sh", "internal/tools/apidiff", "-mod=readonly", "-o", tools+"/", "tool")
	apidiff := filepath.Join(tools, "apidiff")
	for _, pkg := range []string{"dcs", "events", "events/journal", "fsm"} {
		name := strings.ReplaceAll(pkg, "/", "-") + ".api"
		today := filepath.Join(tools, name)
		run(t, root, apidiff, "-w", today, module+pkg)
		for _, release := range releases(t) {
			for _, change := range breaks(t, release, pkg, run(t, ".", apidiff, "-incompatible", filepath.Join(release, name), today)) {
				t.Errorf("%s, since %s: %s", pkg, filepath.Base(release), change)
			}
		}
	}

	// From a later release to an earlier one, names are removed.
	back := run(t, ".", apidiff, "-incompatible", "testdata/722baba/events.api", "testdata/c631cde/events.api")
	if len(breaks(t, "testdata/722baba", "events", back)) == 0 {
		t.Errorf("a removal is not noticed in\n%s", back)
	}
}

// breaks returns the lines of apidiff's report that concern guaranteed names.
func breaks(t *testing.T, release, pkg, report string) []string {
	t.Helper()
	released := lines(t, release, "surface.txt")
	var found []string
	for line := range strings.Lines(report) {
		change := strings.TrimSpace(strings.TrimPrefix(line, "- "))
		name, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(change, "(*Machine)."), "Machine."), ":")
		if pkg != "fsm" || slices.Contains(released, "function fsm "+name) {
			found = append(found, change)
		}
	}
	return found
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
