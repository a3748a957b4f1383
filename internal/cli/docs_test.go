package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/config"
)

func TestReferenceHasEveryCommandAndOption(t *testing.T) {
	w := clitest.New(t)
	file := filepath.Join(w.Dir, "cli.md")
	if _, errs, code := w.Run("docs", "cli", "-o", file); code != 0 {
		t.Fatal(errs)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"\n## regent switchover\n", "--candidate NAME", "\n## regent journal show\n", "| [`regent why`](#regent-why) |", "\n## Conventions\n",
		"-c, --config-file",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%q is missing", want)
		}
	}
	for _, hidden := range []string{"## regent docs", "--master ", "--dcs string"} {
		if strings.Contains(string(text), hidden) {
			t.Errorf("%q is told", hidden)
		}
	}
	if out, _, code := w.Run("docs", "config"); code != 0 || out != config.Reference() {
		t.Error("the settings are another document")
	}
	if _, _, code := w.Run("docs", "bogus"); code != 2 {
		t.Errorf("exit %d", code)
	}
}
