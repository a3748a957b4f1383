package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestANoteThatCannotBeReadCostsOnlyItself(t *testing.T) {
	const former = "made: 2027-01-02T03:04:05Z\nown: {tags: {noSync: true}, postgresql: {parameters: {a.b: 1}}}\n"
	for name, c := range map[string]struct {
		note        string
		made, fails bool
	}{
		"of a former release": {note: former, made: true},
		"of a later release":  {note: former + "more: 1\nsummary: {parts: {a: b}, more: 2}\n", made: true},
		"missing":             {},
		"damaged":             {note: former + "summary: [secret\n", fails: true},
		"of the wrong shape":  {note: former + "summary: secret\n", fails: true},
		"huge":                {note: former + strings.Repeat("#", maxNote), fails: true},
	} {
		dir := t.TempDir()
		write := func(name, text string) {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if c.note != "" {
			write(noteFile, c.note)
		}
		if p, err := ReadPlan(filepath.Join(dir, memberFile)); p != nil || err != nil {
			t.Errorf("%s: a member that was set up by hand has %v, %v", name, p, err)
		}
		write(recordFile, "")
		p, err := ReadPlan(filepath.Join(dir, memberFile))
		if p == nil || p.Made.IsZero() == c.made || (err != nil) != c.fails || err != nil && strings.Contains(err.Error(), "secret") ||
			c.made && !slices.Equal(p.Own, []string{"postgresql.parameters.a.b", "tags.nosync"}) {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
	}
}
