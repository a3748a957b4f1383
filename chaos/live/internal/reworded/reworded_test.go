package reworded_test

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

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/live/internal/reworded"
)

// releasedScripts parses chaos/live/testdata/released. Each file there has all scripts of one release, each after a line "-- NAME".
func releasedScripts(t *testing.T) (all []*live.Script) {
	t.Helper()
	releases, err := filepath.Glob("../../testdata/released/*")
	if err != nil || len(releases) == 0 {
		t.Fatalf("no released scripts: %v", err)
	}
	for _, release := range releases {
		text, err := os.ReadFile(release)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range strings.Split("\n"+string(text), "\n-- ")[1:] {
			name, body, _ := strings.Cut(file, "\n")
			s, err := live.Parse(filepath.Base(release)+"/"+name, body)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, s)
		}
	}
	return all
}

// productStrings returns the string literals of the product's source, one a line.
func productStrings(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range []string{"dcs", "events", "fsm", "internal", "pgmgr"} {
		err := filepath.WalkDir(filepath.Join("../../../..", dir), func(path string, d fs.DirEntry, err error) error {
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

// Scripts of c631cde and 722baba expect a failover in 07-no-standby-has-it-all, which loses rows. Since 567c756 the standbys wait
// instead, so that script fails whatever the words are.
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
	scripts := releasedScripts(t)
	for _, read := range []func() ([]*live.Script, error){live.Scripts, live.SiteScripts, live.Disturbances} {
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
			if !reworded.Mentions(said, m[1]+m[2]) {
				t.Errorf("%s, line %d: Regent no longer says %q; add today's words to reworded.go", s.Name, step.Line, m[1]+m[2])
			}
		}
	}
	if checked < 100 {
		t.Errorf("only %d steps wait for a text", checked)
	}
}

func TestOnlyTheTextOrItsPresentWordingMatches(t *testing.T) {
	const old = "the disk of the raft folder is full"
	for output, want := range map[string]bool{old: true, "the disk of the raft directory is full: …": true, "the disk is full": false} {
		if got := reworded.Mentions(output, old); got != want {
			t.Errorf("%q mentions it: %t", output, got)
		}
	}
	if reworded.Mentions("all is well", "an unknown text") {
		t.Error("a text that was never reworded matches anything")
	}
}
