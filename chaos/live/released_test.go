package live

import (
	"embed"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// released has a file for each release, with all its scripts, each after a line "-- NAME".
//
//go:embed testdata/released
var released embed.FS

func TestReleasedScriptsWhoseTextsWereRewordedPass(t *testing.T) {
	testset.OnlyAll(t)
	for _, script := range []string{
		"722baba/05-replica-promoted", "722baba/29-raft-full", "722baba/37-logical-slot", "567c756/37-logical-slot",
	} {
		t.Run(script, func(t *testing.T) {
			release, name, _ := strings.Cut(script, "/")
			all, err := released.ReadFile("testdata/released/" + release)
			if err != nil {
				t.Fatal(err)
			}
			_, text, _ := strings.Cut(string(all), "-- "+name+"\n")
			text, _, _ = strings.Cut(text, "\n-- ")
			o := testOptions(t)
			if o.Script, err = Parse(name, text); err != nil {
				t.Fatal(err)
			}
			o.Stores = []sandbox.StoreKind{sandbox.RaftStore}
			replayAll(t, o, 1)
		})
	}
}
