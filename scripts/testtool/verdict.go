package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// event is a line of `go test -json`. The lines of a build have no Package.
type event struct{ Action, Package, Test, Output, OutputType string }

// maxReasons is how many lines the verdict shows of each failed test.
const maxReasons = 24

// fatal matches how a whole process ends, the tests' frames in its stack dump, and the compiler's errors.
var fatal = regexp.MustCompile(
	`^(panic: |fatal error: |SIGQUIT: |WARNING: DATA RACE|pgtest: |testtool: |\S+\.go:\d+:\d+: |\s+\S+_test\.go:\d+( \+0x|\n))`)

// verdict reads the events of a run. It names each skipped test, because a test that nobody runs proves nothing. It fails if
// anything failed, if nothing ran, or if a skip is not allowed.
func verdict(args []string, in io.Reader, out io.Writer) error {
	flags := flag.NewFlagSet("verdict", flag.ExitOnError)
	skips := flags.String("skips", "report", "hide, report, fail (unless only `make test-all` runs it), or named (as fail, but that "+
		"excuses only subtests)")
	failures := flags.String("failures", "", "append why the run failed to this file")
	outcomes := flags.String("outcomes", "", "append a line for each test to this file: passed NAME, or left NAME if a longer run has it")
	repeat := flags.String("repeat", "go test", "the command that repeats a test, without -run and the package")
	_ = flags.Parse(args) // it exits on an error

	var why, results strings.Builder
	open, packages := map[[2]string][]event{}, 0
	for events := json.NewDecoder(in); events.More(); {
		var e event
		if err := events.Decode(&e); err != nil {
			return fmt.Errorf("read the events: %w", err)
		}
		key, name := [2]string{e.Package, e.Test}, e.Package+" "+e.Test
		switch {
		case e.Action == "build-output" && fatal.MatchString(e.Output):
			why.WriteString(e.Output)
			continue
		case e.Action == "output":
			open[key] = append(open[key], e)
			continue
		case e.Action == "pass" && e.Test == "":
			packages++
		case e.Action == "pass":
			fmt.Fprintln(&results, "passed", name)
		case e.Action == "skip" && e.Test != "":
			reason := lastWords(open[key])
			switch {
			case *skips == "hide":
				fmt.Fprintln(&results, "left", name)
			case strings.HasSuffix(reason, ": "+testset.Skipped) && (*skips != "named" || strings.Contains(e.Test, "/")):
				fmt.Fprintln(&results, "left", name)
				fmt.Fprintln(out, "skipped, only in make test-all:", name)
			case *skips == "report":
				fmt.Fprintf(out, "skipped: %s: %s\n", name, reason)
			default:
				fmt.Fprintf(&why, "skipped: %s: %s\n    A skip fails here: install what the test needs.\n", name, reason)
			}
		case e.Action == "fail":
			// A panic or a timeout ends a package under its tests, which then get no event of their own.
			for _, k := range slices.SortedFunc(maps.Keys(open), func(a, b [2]string) int { return cmp.Compare(a[1], b[1]) }) {
				if k == key || k[0] == e.Package && e.Test == "" {
					why.WriteString(complaint(k[0], k[1], open[k], *repeat))
					delete(open, k)
				}
			}
			if e.Test == "" {
				fmt.Fprintln(&why, "FAIL", e.Package)
			}
		default:
			continue
		}
		delete(open, key)
	}
	if packages == 0 && why.Len() == 0 {
		why.WriteString("no package was tested\n")
	}
	err := errors.Join(appendTo(*failures, why.String()), appendTo(*outcomes, results.String()))
	if why.Len() > 0 {
		err = errors.Join(err, errors.New("the run has failed:\n"+why.String()))
	}
	return err
}

// lastWords returns what t.Skip was given.
func lastWords(output []event) string {
	for _, e := range slices.Backward(output) {
		if line := strings.TrimSpace(e.Output); line != "" && e.OutputType != "frame" {
			return line
		}
	}
	return "(no reason given)"
}

// complaint keeps a failed test's whole output, and returns its errors without its log. It is empty for a test that failed only
// because a subtest did.
func complaint(pkg, test string, output []event, repeat string) string {
	var all strings.Builder
	var reasons []string
	for _, e := range output {
		all.WriteString(e.Output)
		if strings.HasPrefix(e.OutputType, "error") || fatal.MatchString(e.Output) {
			reasons = append(reasons, fmt.Sprintf("    %.300s\n", strings.TrimSpace(e.Output)))
		}
	}
	reasons = reasons[:min(len(reasons), maxReasons)]
	if err := testset.KeepFile(cmp.Or(test, pkg), "output.log", []byte(all.String())); err != nil {
		reasons = append(reasons, fmt.Sprintf("    keep its output: %v\n", err))
	}
	if len(reasons) == 0 {
		return ""
	}
	if test != "" {
		repeat += " -run '^" + strings.NewReplacer("/", "$/^", "'", `'\''`).Replace(regexp.QuoteMeta(test)) + "$'"
	}
	return fmt.Sprintf("--- %s %s\n%s    repeat it: %s %s\n", pkg, test, strings.Join(reasons, ""), repeat, pkg)
}

func appendTo(file, text string) error {
	if file == "" || text == "" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}
