// Command testreport reads the output of `go test -json` and prints what a person
// wants to see of it: a line per package, what a failed test said, without its middle if that
// was much, every skipped test with its reason, because a test that nobody runs proves nothing,
// the packages and tests that took long, and last, each failed test with its complaints alone. Whoever
// sees only the end of a long output sees why it failed.
//
//	go test -json ./... | go run ./scripts/testreport [-skips report|fail|named|hide] [-failures FILE] [-outcomes FILE]
//		[-repeat 'go test FLAGS']
//
// With -repeat each complaint ends with the command that runs just that test.
// With -failures the complaints are also appended to a file, for whoever runs it several times.
// With -outcomes a file gets a line for each test that has passed, or was left to a longer run.
// It exits with 1 when anything failed, when nothing ran, or, with -skips fail, when
// a test was skipped for another reason than that only `make test-all` runs it. -skips named is for tests
// that were chosen by name. It accepts that reason only from subtests.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
)

func main() {
	skips := flag.String("skips", "report", "skipped tests: report, fail, named or hide")
	failures := flag.String("failures", "", "append why tests failed to this file")
	outcomes := flag.String("outcomes", "", "append `passed NAME` or `left NAME` for each test to this file")
	repeat := flag.String("repeat", "", "the command that repeats a test, without -run and the package")
	flag.Parse()
	r := newReport(os.Stdout)
	code, complaints := r.run(os.Stdin, *skips, *repeat)
	if err := errors.Join(appendTo(*failures, complaints), appendTo(*outcomes, r.outcomes(*skips))); err != nil {
		fmt.Fprintf(os.Stderr, "testreport: %v\n", err)
		code = 1
	}
	os.Exit(code)
}

// run returns the exit code, and why tests failed, if any did.
func (r *report) run(in io.Reader, skips, repeat string) (code int, complaints string) {
	r.named = skips == "named"
	if err := r.read(in); err != nil {
		complaints = fmt.Sprintf("testreport: %v\n", err)
		fmt.Fprint(r.out, complaints)
		return 1, complaints
	}
	r.printSkips(skips)
	r.printTimes()
	fmt.Fprintf(r.out, "%d tests passed, %d failed, %d skipped, in %d packages (%d without tests)\n",
		len(r.passed), r.failed, len(r.skipped)+len(r.onlyAll), r.packages, r.without)
	complaints = r.complaints(repeat)
	switch {
	case r.failed > 0 || r.broken > 0:
		code = 1
	case (skips == "fail" || r.named) && len(r.skipped) > 0:
		code = 1
		complaints = "skipped tests fail here: install what they need, or delete them\n" + strings.Join(r.skipped, "\n") + "\n"
	case r.packages == 0:
		code, complaints = 1, "no package was tested\n"
	}
	if complaints != "" {
		fmt.Fprintf(r.out, "\n%s", complaints)
	}
	return code, complaints
}

func appendTo(file, text string) error {
	if file == "" || text == "" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("keep the results: %w", err)
	}
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("keep the results: %w", err)
	}
	return nil
}
