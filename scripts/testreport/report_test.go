package main

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/lab/testset"
)

const (
	passing = `{"Action":"run","Package":"m/a","Test":"TestOne"}
{"Action":"output","Package":"m/a","Test":"TestOne","Output":"chatter\n"}
{"Action":"pass","Package":"m/a","Test":"TestOne","Elapsed":0.1}
{"Action":"pass","Package":"m/a","Elapsed":0.2}
{"Action":"skip","Package":"m/none","Elapsed":0}
`
	skipping = `{"Action":"output","Package":"m/b","Test":"TestTwo","Output":"=== RUN   TestTwo\n"}
{"Action":"output","Package":"m/b","Test":"TestTwo","Output":"    b_test.go:7: no PostgreSQL here\n"}
{"Action":"output","Package":"m/b","Test":"TestTwo","Output":"--- SKIP: TestTwo (0.00s)\n"}
{"Action":"skip","Package":"m/b","Test":"TestTwo","Elapsed":0}
{"Action":"pass","Package":"m/b","Elapsed":0.2}
`
	onlyAll = `{"Action":"output","Package":"m/f","Test":"TestFive/consul","Output":"    f_test.go:7: ` + testset.Skipped + `\n"}
{"Action":"skip","Package":"m/f","Test":"TestFive/consul","Elapsed":0}
{"Action":"pass","Package":"m/f","Test":"TestFive","Elapsed":20}
{"Action":"pass","Package":"m/f","Elapsed":20.5}
`
	failing = `{"Action":"output","Package":"m/c","Test":"TestThree","Output":"    c_test.go:9: two holders\n"}
{"Action":"fail","Package":"m/c","Test":"TestThree","Elapsed":0.1}
{"Action":"fail","Package":"m/c","Elapsed":0.2}
`
	panicking = `{"Action":"output","Package":"m/d","Test":"TestFour","Output":"panic: nil map\n"}
{"Action":"fail","Package":"m/d","Elapsed":0.2}
`
	hanging = `{"Action":"output","Package":"m/g","Test":"TestSix/1+1","Output":"SIGQUIT: quit\n"}
{"Action":"output","Package":"m/g","Test":"TestSix/1+1","Output":"\tm/g/g_test.go:12 +0x1b\n"}
{"Action":"fail","Package":"m/g","Elapsed":840}
`
	notBuilding = `{"ImportPath":"m/e","Action":"build-output","Output":"e.go:3: undefined: x\n"}
{"ImportPath":"m/e","Action":"build-fail"}
{"Action":"fail","Package":"m/e","Elapsed":0,"FailedBuild":"m/e"}
`
)

func TestMain(m *testing.M) {
	_ = os.Unsetenv("REGENT_TEST_KEEP") // the failures here are made up
	m.Run()
}

func TestExitCodeAndWordsFollowTheOutcome(t *testing.T) {
	cases := []struct {
		name, input, skips string
		code               int
		want               []string
		absent             string
	}{
		{"passing", passing, "fail", 0, []string{"ok ", "1 tests passed, 0 failed", "1 without tests"}, "chatter"},
		{"skip is reported", skipping, "report", 0, []string{"skipped: m/b TestTwo: b_test.go:7: no PostgreSQL here"}, "FAIL"},
		{"skip can fail", skipping, "fail", 1, []string{"skipped: m/b TestTwo", "skipped tests fail here"}, ""},
		{"skip can be hidden", skipping, "hide", 0, []string{"1 skipped"}, "no PostgreSQL"},
		{"what only test-all runs is named, and no failure", onlyAll, "fail", 0,
			[]string{"skipped, only in make test-all: m/f TestFive/consul", "1 tests passed, 0 failed, 1 skipped", "20.0 s  m/f TestFive"},
			"fail here"},
		{"it excuses no other skip", onlyAll + skipping, "fail", 1, []string{"2 skipped", "skipped tests fail here"}, ""},
		{"a named test may skip a subtest", onlyAll, "named", 0, []string{"only in make test-all: m/f TestFive/consul"}, "fail here"},
		{"a named test must run", strings.ReplaceAll(onlyAll, "TestFive/consul", "TestNamed"), "named", 1,
			[]string{"skipped tests fail here", "m/f TestNamed"}, ""},
		{"failing", passing + failing, "report", 1, []string{"two holders", "FAIL", "1 failed"}, "chatter"},
		{"a panic is shown", panicking, "report", 1, []string{"panic: nil map", "FAIL"}, ""},
		{"a hang names its test, its place and its command", hanging, "report", 1,
			[]string{"--- m/g TestSix/1+1\n", "at m/g/g_test.go:12\n", `repeat it: go test -run '^TestSix$/^1\+1$' m/g`}, ""},
		{"a broken build is shown", notBuilding, "report", 1, []string{"undefined: x", "FAIL"}, ""},
		{"nothing ran", "", "report", 1, []string{"no package was tested"}, ""},
		{"the go command's own words", "go: cannot find main module\n", "report", 1, []string{"cannot find main module"}, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			var out strings.Builder
			if code, _ := newReport(&out).run(strings.NewReader(c.input), c.skips, "go test"); code != c.code {
				t.Errorf("exit code %d, want %d", code, c.code)
			}
			for _, w := range c.want {
				if !strings.Contains(out.String(), w) {
					t.Errorf("output lacks %q", w)
				}
			}
			if c.absent != "" && strings.Contains(out.String(), c.absent) {
				t.Errorf("output has %q", c.absent)
			}
			if t.Failed() {
				t.Logf("output:\n%s", out.String())
			}
		})
	}
}

func TestATestThatCouldNotRunIsNotCountedAsLeftToALongerRun(t *testing.T) {
	const always = "passed m/f TestFive\nleft m/f TestFive/consul\n"
	for skips, want := range map[string]string{"report": always, "hide": always + "left m/b TestTwo\n"} {
		r := newReport(new(strings.Builder))
		r.run(strings.NewReader(onlyAll+skipping+failing), skips, "")
		if got := r.outcomes(skips); got != want {
			t.Errorf("-skips %s:\n%swant:\n%s", skips, got, want)
		}
	}
}
