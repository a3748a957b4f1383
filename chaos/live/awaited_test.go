package live

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// productStrings returns the string literals of the product's source, one a line.
func productStrings(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range []string{"dcs", "events", "fsm", "internal", "pgmgr"} {
		err := filepath.WalkDir(filepath.Join("../..", dir), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && (d.Name() == "lab" || d.Name() == "testdata" || strings.HasSuffix(d.Name(), "test")):
				return fs.SkipDir
			case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			source, err := os.ReadFile(path)
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
			for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
				if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
					all.WriteString(text + "\n")
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}

// awaited finds the text or the code that a step looks for in Regent's output.
var awaited = regexp.MustCompile(` (?:says|logs|reports) +(?:"([^"]*)"|(\S+))`)

func TestEveryTextThatAScriptWaitsForIsStillSaid(t *testing.T) {
	said := productStrings(t) + strings.Join([]string{
		"Read-only file system",    // from the operating system
		": by_hand",                // the name of the script's slot
		"bytes of WAL may be lost", // put together in fsm/handover.go, like the next
		"bytes of WAL are on this member alone",
		"(outage): The store would lose its majority. Nobody would take over.", // put together in internal/health/site_loss.go
	}, "\n")
	for _, part := range []string{
		"%d bytes of WAL %s\n", "\nmay be lost\n", "\nare on this member alone",
		"\nThe store would lose its majority.\n", "\nNobody would take over.\n",
	} {
		if !strings.Contains(said, part) {
			t.Errorf("Regent no longer says %q", part)
		}
	}
	var scripts []*Script
	for _, read := range []func() ([]*Script, error){Scripts, SiteScripts, Disturbances} {
		more, err := read()
		if err != nil {
			t.Fatal(err)
		}
		scripts = slices.Concat(scripts, more)
	}
	checked := 0
	for _, s := range scripts {
		for _, step := range s.Steps {
			m := awaited.FindStringSubmatch(step.Text)
			if m == nil {
				continue
			}
			checked++
			if !strings.Contains(said, m[1]+m[2]) {
				t.Errorf("%s, line %d: Regent no longer says %q", s.Name, step.Line, m[1]+m[2])
			}
		}
	}
	if checked < 50 {
		t.Errorf("only %d steps wait for a text", checked)
	}
}
