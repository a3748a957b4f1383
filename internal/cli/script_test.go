package cli_test

import (
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/pgregent/regent/internal/cli/clitest"
)

// TestScripts runs the commands of testdata/scripts against the world that each script
// sets up. Directives:
//
//	file          writes the configuration file, or another one: file NAME
//	editor        what the editor does: from OLD, to NEW, store KEY VALUE, exit CODE, missing
//	store         sets keys, one a line; "-KEY" deletes one
//	rest          the answers to come: METHOD URL STATUS TEXT; "unreachable" and "lost" as
//	              STATUS; an indented KEY VALUE below is what the store then holds
//	partition     cuts the client off the store, or fixes it
//	regent        runs a command; lines that begin with "< " are the operator's answers
//	patronictl    the same under that name
//	keys          lists the store's keys
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		w := clitest.Empty(t)
		t.Setenv("TMPDIR", w.Dir)
		w.Write("scope: demo\nname: pg00\nraft:\n  self_addr: 127.0.0.1:2222\n")
		datadriven.RunTest(t, path, w.Directive)
		if len(w.Rest) > 0 {
			t.Errorf("%d answers of members were never asked for, the first: %s", len(w.Rest), w.Rest[0].Request)
		}
	})
}
