package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/lab/testset"
)

// event is a line of `go test -json` (see `go doc test2json`), and of the go command's
// own build lines, which carry ImportPath instead of Package.
type event struct {
	Action      string
	Package     string
	ImportPath  string
	Test        string
	Elapsed     float64
	Output      string
	FailedBuild string
}

// duration is how long a package's tests took, or one of them.
type duration struct {
	name    string
	seconds float64
}

// report folds events. Output of a test is kept until the test ends: dropped when it
// passed, printed when it didn't or when its package ended without it.
type report struct {
	out                       io.Writer
	output                    map[string][]string // by package + " " + test
	builds                    map[string][]string // build output by import path
	skipped                   []string
	onlyAll                   []string // skipped because only `make test-all` runs them
	named                     bool     // only subtests may be skipped for that reason
	failures                  []failure
	times, tests              []duration
	passed                    []string
	failed                    int
	packages, without, broken int
}

func newReport(out io.Writer) *report {
	return &report{out: out, output: map[string][]string{}, builds: map[string][]string{}}
}

func (r *report) read(in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil || e.Action == "" {
			// Not an event: the go command itself speaks, which it does when something is wrong.
			fmt.Fprintf(r.out, "%s\n", lines.Text())
			continue
		}
		r.add(e)
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read test output: %w", err)
	}
	return nil
}

func (r *report) add(e event) {
	key := e.Package + " " + e.Test
	switch e.Action {
	case "build-output":
		r.builds[e.ImportPath] = append(r.builds[e.ImportPath], e.Output)
	case "output":
		r.output[key] = append(r.output[key], e.Output)
	case "pass", "skip", "fail":
		if e.Test == "" {
			r.endPackage(e)
		} else {
			r.endTest(e, key)
		}
	}
}

func (r *report) endTest(e event, key string) {
	subtest := strings.Contains(e.Test, "/")
	if !subtest {
		r.tests = append(r.tests, duration{e.Package + " " + e.Test, e.Elapsed})
	}
	switch e.Action {
	case "pass":
		r.passed = append(r.passed, key)
	case "skip":
		if why := reason(r.output[key]); strings.HasSuffix(why, ": "+testset.Skipped) && (subtest || !r.named) {
			r.onlyAll = append(r.onlyAll, key)
		} else {
			r.skipped = append(r.skipped, key+": "+why)
		}
	case "fail":
		r.failed++
		fmt.Fprintf(r.out, "--- %s %s\n%s", e.Package, e.Test, condensed(r.output[key]))
		r.fail(key, r.output[key])
	}
	delete(r.output, key)
}

func (r *report) endPackage(e event) {
	if e.Action == "skip" {
		r.without++
		r.drop(e.Package)
		return
	}
	r.packages++
	word := "ok  "
	if e.Action == "fail" {
		word = "FAIL"
		r.broken++
		fmt.Fprint(r.out, strings.Join(r.builds[e.FailedBuild], ""))
		r.endUnfinished(e)
	}
	r.times = append(r.times, duration{e.Package, e.Elapsed})
	fmt.Fprintf(r.out, "%s %6.1fs  %s\n", word, e.Elapsed, e.Package)
	r.drop(e.Package)
}

// endUnfinished prints what the package itself said and what its tests said that never
// ended: a panic or a timeout ends the process under them.
func (r *report) endUnfinished(e event) {
	var all []string
	name := e.Package
	for _, key := range r.keysOf(e.Package) {
		if slices.ContainsFunc(r.output[key], died.MatchString) {
			name = strings.TrimSpace(key)
		}
		fmt.Fprint(r.out, condensed(r.output[key]))
		all = append(all, r.output[key]...)
	}
	blamed := slices.ContainsFunc(r.failures, func(f failure) bool { return strings.HasPrefix(f.name, e.Package+" ") })
	why := append(slices.Clone(r.builds[e.FailedBuild]), all...)
	if !blamed || len(reasonsOf(why)) > 0 {
		r.fail(name, why)
	}
}

// fail remembers a failure for the end. A parent that failed only because its sub-test did has
// no complaint of its own and is left out.
func (r *report) fail(name string, output []string) {
	reasons := reasonsOf(output)
	child := slices.ContainsFunc(r.failures, func(f failure) bool { return strings.HasPrefix(f.name, name+"/") })
	if len(reasons) == 0 && child {
		return
	}
	if len(reasons) == 0 {
		reasons = []string{"(it gave no reason; its output is above)"}
	}
	f := failure{name, reasons}
	pkg, test, _ := strings.Cut(name, " ")
	if err := testset.KeepFile(cmp.Or(test, pkg), "output.log", []byte(strings.Join(output, ""))); err != nil {
		f.reasons = append(f.reasons, "keep its output: "+err.Error())
	}
	r.failures = append(r.failures, f)
}

// complaints are the failures for the end, empty when there are none.
func (r *report) complaints(repeat string) string {
	var b strings.Builder
	for _, f := range r.failures {
		b.WriteString(f.String())
		if repeat != "" {
			fmt.Fprintf(&b, "    repeat it: %s %s\n", repeat, f.arguments())
		}
	}
	return b.String()
}

// What takes as long is named among the slow ones, packages and tests, which may wait for each other.
const (
	slowPackage = 2.0
	slowTest    = 15.0
)

// printTimes lists what took long, the longest first.
func (r *report) printTimes() {
	list := func(title string, all []duration, least float64) {
		all = slices.DeleteFunc(slices.Clone(all), func(d duration) bool { return d.seconds < least })
		slices.SortStableFunc(all, func(a, b duration) int { return cmp.Compare(b.seconds, a.seconds) })
		if len(all) > 0 {
			fmt.Fprintln(r.out, title)
		}
		for _, d := range all {
			fmt.Fprintf(r.out, "%8.1f s  %s\n", d.seconds, d.name)
		}
	}
	list("where the time went:", r.times, slowPackage)
	list("the slowest tests:", r.tests, slowTest)
}

func (r *report) keysOf(pkg string) []string {
	var keys []string
	for key := range r.output {
		if strings.HasPrefix(key, pkg+" ") {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (r *report) drop(pkg string) {
	for _, key := range r.keysOf(pkg) {
		delete(r.output, key)
	}
}

func (r *report) printSkips(mode string) {
	if mode == "hide" {
		return
	}
	for _, s := range r.onlyAll {
		fmt.Fprintf(r.out, "skipped, only in make test-all: %s\n", s)
	}
	for _, s := range r.skipped {
		fmt.Fprintf(r.out, "skipped: %s\n", s)
	}
}

// outcomes lists the tests that passed, and those that were left to a longer run. Under -short, where skips are hidden,
// that is every skipped one.
func (r *report) outcomes(skips string) string {
	var b strings.Builder
	for _, test := range r.passed {
		fmt.Fprintln(&b, "passed", test)
	}
	for _, test := range r.onlyAll {
		fmt.Fprintln(&b, "left", test)
	}
	if skips == "hide" {
		for _, s := range r.skipped {
			test, _, _ := strings.Cut(s, ": ") // go test replaces the spaces in a name
			fmt.Fprintln(&b, "left", test)
		}
	}
	return b.String()
}

// reason finds what t.Skip was given: the last line of output that isn't the framework's.
func reason(output []string) string {
	for _, line := range slices.Backward(output) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "---") && !strings.HasPrefix(line, "===") {
			return line
		}
	}
	return "(no reason given)"
}
