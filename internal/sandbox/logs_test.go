package sandbox

import (
	"os"
	"slices"
	"testing"
)

func TestCrashesOfAgentsAndCommandsAreBugs(t *testing.T) {
	n := &Node{dir: t.TempDir()}
	c := &Cluster{opt: Options{Dir: n.dir}, nodes: []*Node{n}}
	for _, step := range []struct {
		text string
		want []string
	}{
		{"PostgreSQL logged PANIC: no space left", nil},
		{"started\npanic: nil map", []string{"a command: panic: nil map", "agent.log: panic: nil map"}},
	} {
		if err := os.WriteFile(n.LogFile(), []byte(c.Printed([]byte(step.text))), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := c.Bugs(); !slices.Equal(got, step.want) {
			t.Errorf("%q: %q", step.text, got)
		}
	}
}
