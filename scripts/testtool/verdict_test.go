package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

const (
	passing = `{"Action":"output","Package":"m/a","Test":"TestOne","Output":"chatter\n"}
{"Action":"pass","Package":"m/a","Test":"TestOne"}
{"Action":"pass","Package":"m/a"}
{"Action":"skip","Package":"m/none"}
`
	failing = `{"Action":"output","Package":"m/c","Test":"TestThree","Output":"    c_test.go:8: chatter\n"}
{"Action":"output","Package":"m/c","Test":"TestThree","Output":"    c_test.go:9: two holders\n","OutputType":"error"}
{"Action":"fail","Package":"m/c","Test":"TestThree"}
{"Action":"fail","Package":"m/c"}
`
	hanging = `{"Action":"output","Package":"m/g","Test":"TestSix/1+1","Output":"SIGQUIT: quit\n"}
{"Action":"output","Package":"m/g","Test":"TestSix/1+1","Output":"\tm/g/g_test.go:12 +0x1b\n"}
{"Action":"fail","Package":"m/g"}
`
	notBuilding = `{"ImportPath":"m/e","Action":"build-output","Output":"e.go:3:1: undefined: x\n"}
{"Action":"fail","Package":"m/e","FailedBuild":"m/e"}
`
)

func skipping(test, reason string) string {
	return fmt.Sprintf(`{"Action":"output","Package":"m/b","Test":%[1]q,"Output":"    b_test.go:7: %[2]s\n"}
{"Action":"output","Package":"m/b","Test":%[1]q,"Output":"--- SKIP: %[1]s (0.00s)\n","OutputType":"frame"}
{"Action":"skip","Package":"m/b","Test":%[1]q}
{"Action":"pass","Package":"m/b"}
`, test, reason)
}

func TestTheVerdictFollowsTheOutcome(t *testing.T) {
	t.Setenv("REGENT_TEST_KEEP", "") // the failures here are made up
	for _, c := range []struct {
		name, input, skips string
		fails              bool
		want               string
	}{
		{"a pass", passing, "fail", false, "passed m/a TestOne\n"},
		{"a reported skip", skipping("TestTwo", "no PostgreSQL"), "report", false, "skipped: m/b TestTwo: b_test.go:7: no PostgreSQL"},
		{"a hidden skip", skipping("TestTwo", "short"), "hide", false, "left m/b TestTwo\n"},
		{"a forbidden skip", skipping("TestTwo", "no PostgreSQL"), "fail", true, "skipped: m/b TestTwo"},
		{"left to test-all", skipping("TestTwo", testset.Skipped), "fail", false, "left m/b TestTwo\n"},
		{"a named test left to test-all", skipping("TestTwo", testset.Skipped), "named", true, "skipped: m/b TestTwo"},
		{"its subtest left to test-all", skipping("TestTwo/consul", testset.Skipped), "named", false, "left m/b TestTwo/consul\n"},
		{"a failure", passing + failing, "hide", true, "two holders\n    repeat it: go test -run '^TestThree$' m/c\n"},
		{"a hang", hanging, "hide", true, "m/g/g_test.go:12 +0x1b\n    repeat it: go test -run '^TestSix$/^1\\+1$' m/g\n"},
		{"a failure without a word", passing + `{"Action":"fail","Package":"m/d"}`, "hide", true, "FAIL m/d"},
		{"a broken build", notBuilding, "hide", true, "undefined: x"},
		{"no events", "", "hide", true, "no package was tested"},
		{"half an event", passing + `{"Action":`, "hide", true, ""},
	} {
		var out strings.Builder
		file := filepath.Join(t.TempDir(), "notes")
		err := verdict([]string{"-skips", c.skips, "-failures", file, "-outcomes", file}, strings.NewReader(c.input), &out)
		notes, _ := os.ReadFile(file) // there is none if nothing was to be noted
		if said := out.String() + string(notes); (err != nil) != c.fails || !strings.Contains(said, c.want) || strings.Contains(said, "chatter") {
			t.Errorf("%s: %v\n%s", c.name, err, said)
		}
	}
}
