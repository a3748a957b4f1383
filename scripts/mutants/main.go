// Mutants checks that the short tests notice a mistake in the code that decides who may lead, when a lease ends, which
// standbys commits wait for, and when data or a slot is removed. It fails if a mutant survives that is not listed as
// equivalent. These are the kinds of mutants:
//
//	negate   a condition is negated
//	remove   a condition is never true, so that the branch that it guards is never taken
//	drop     an operand of && or || is left out
//	shift    < becomes <=, and so on
//	omit     an assignment, or a named field of a struct literal, is left out
//	zero     an argument of a call is replaced by its zero value, unless it only goes into a message
//
// All mutants are compiled into one test binary, through Go's -overlay, and an environment variable chooses one. A
// mutant is tried only with the tests in which it changes a value, the quickest first. Results are kept in bin/mutants
// for as long as the test binaries stay the same, so an interrupted run continues where it ended.
//
// usage, in the module's directory: go run ./scripts/mutants [-sample] [-quick] [-list] [-j N] [FILE…]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// equivalents lists the mutants that no test can kill, with the reasons.
const equivalents = "scripts/mutants/equivalent.txt"

// samples lists the mutants that -sample tries, with the tests that are expected to kill them.
const samples = "scripts/mutants/sample.txt"

// unused are the tests whose failure says nothing about a mutant. The first is random, and the second compares a
// generated page.
const unused = "^(TestAnyStoryIsHandled|TestScriptsLeaveNoEventUnhandled)$"

// deciding are the packages whose files are mutated. A new file there needs no entry.
var deciding = []string{
	"fsm/quorum", "fsm/succession", "fsm/slots", "fsm/cutover", "fsm/choice",
	"fsm/internal/migration", "fsm/internal/failsafe", "fsm/internal/lease", "fsm/internal/takeover", "fsm",
}

// describing are the files of those packages that only describe decisions.
var describing = []string{"fsm/graph.go", "fsm/report.go"}

// simulations are the files with the tests that -quick leaves out.
var simulations = []string{"fsm/world*_test.go", "fsm/simulation_test.go", "fsm/walk_test.go", "internal/cutover/world*_test.go"}

func project() target {
	// The simulated upgrades and restores test fsm/cutover too.
	return target{files: sources(deciding, describing), packages: append(slices.Clone(deciding), "internal/cutover"), skip: unused}
}

// sources returns the files of the packages, without tests and without the exceptions.
func sources(packages, except []string) (files []string) {
	for _, pkg := range packages {
		all, _ := filepath.Glob(pkg + "/*.go") // the pattern is valid
		files = append(files, all...)
	}
	return slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") || slices.Contains(except, f) })
}

// skipTestsIn leaves out the tests in the files that match the patterns.
func (t *target) skipTestsIn(patterns []string) error {
	for _, pattern := range patterns {
		files, _ := filepath.Glob(pattern) // the pattern is valid
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			for _, name := range regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)`).FindAllSubmatch(text, -1) {
				t.skip += fmt.Sprintf("|^%s$", name[1])
			}
		}
	}
	return nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	sample := flag.Bool("sample", false, "try only the fixed sample")
	quick := flag.Bool("quick", false, "leave out the simulations, all of which a survivor would run")
	list := flag.Bool("list", false, "print the mutants, and try none")
	jobs := flag.Int("j", runtime.NumCPU(), "how many tests run at once")
	flag.Parse()
	t := project()
	t.only = flag.Args()
	for _, file := range t.only {
		if !slices.Contains(t.files, file) {
			return fmt.Errorf("%s is not among the files that are mutated: %s", file, strings.Join(t.files, " "))
		}
	}
	var err error
	if *quick {
		if err := t.skipTestsIn(simulations); err != nil {
			return err
		}
	}
	if *sample {
		if t.expected, err = readList(samples); err != nil {
			return err
		}
	}
	all, overlay, err := t.instrument()
	if err != nil {
		return err
	}
	reasons, err := readEquivalents(equivalents, all)
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(all), func(m mutant) bool { return !t.chosen(m) })
	if len(chosen) == 0 {
		return errors.New("there is no mutant to try")
	}
	if *list {
		for _, m := range chosen {
			fmt.Println(m.name)
		}
		return nil
	}
	killers, err := t.try(ctx, "bin/mutants", overlay, chosen, max(*jobs, 1))
	if err != nil {
		return err
	}
	return report(chosen, killers, reasons, len(all))
}

// readEquivalents reads a list in which every mutant must exist.
func readEquivalents(path string, all []mutant) (map[string]string, error) {
	reasons, err := readList(path)
	for name := range reasons {
		if !slices.ContainsFunc(all, func(m mutant) bool { return m.name == name }) {
			return nil, fmt.Errorf("%s lists a mutant that does not exist: %s", path, name)
		}
	}
	return reasons, err
}

// readList reads names of mutants, each followed by an indented reason. Several names may share the reason below them.
func readList(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	reasons := map[string]string{}
	var open []string
	for line := range strings.Lines(string(text)) {
		switch name := strings.TrimSpace(line); {
		case name == "" || name[0] == '#':
		case line[0] == ' ':
			for _, name := range open {
				reasons[name] = strings.TrimSpace(line)
			}
			open = nil
		default:
			open = append(open, name)
		}
	}
	if len(open) > 0 {
		return nil, fmt.Errorf("%s gives no reason for: %s", path, open[0])
	}
	return reasons, nil
}

// report prints what is wrong. killers has the test that failed for each mutant, or nothing for one that survived.
func report(tried []mutant, killers, reasons map[string]string, all int) error {
	var killed, equivalent, wrong int
	for _, m := range tried {
		switch by, listed := killers[m.name], reasons[m.name] != ""; {
		case by != "" && listed:
			wrong++
			fmt.Printf("%s:%d: listed as equivalent, but %s kills it:\n%s\n", m.file, m.line, by, m.name)
		case by != "":
			killed++
		case listed:
			equivalent++
		default:
			wrong++
			fmt.Printf("%s:%d: survives:\n%s\n", m.file, m.line, m.name)
		}
	}
	fmt.Printf("%d of %d mutants tried: %d killed, %d equivalent, %d unexplained\n", len(tried), all, killed, equivalent, wrong)
	if wrong > 0 {
		return errors.New("for each survivor write a test, delete the code, or give the reason why it is equivalent in " + equivalents)
	}
	return nil
}
