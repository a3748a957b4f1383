// Mutants checks that the short tests notice a mistake in the code that decides who may lead, when a lease ends, which
// standbys commits wait for, when a server is fenced, which WAL is archived, and when data or a slot is removed. It fails if a
// mutant survives that is not listed as equivalent. These are the kinds of mutants:
//
//	negate   a condition is negated
//	remove   a condition is never true, so that the branch that it guards is never taken
//	drop     an operand of && or || is left out
//	shift    < becomes <=, and so on
//	omit     an assignment, or a named field of a struct literal, is left out; in code with effects, a call too
//	zero     an argument of a call is replaced by its zero value, unless it only goes into a message
//
// All mutants of an area are compiled into its test binaries, through Go's -overlay, and an environment variable chooses one. A
// mutant is tried only with the tests in which it changes a value, the quickest first. Results are kept in bin/mutants
// for as long as the test binaries stay the same, so an interrupted run continues where it ended.
//
// usage, in the module's directory: go run ./scripts/mutants [-sample] [-quick] [-survivors] [-list] [-j N] [AREA or FILE…]
package main

import (
	"cmp"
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

// unused is random, so its failure says nothing about a mutant.
const unused = "^TestAnyStoryIsHandled$"

// deciding are the packages of the state machine, whose files are mutated. A new file there needs no entry.
var deciding = []string{
	"fsm/quorum", "fsm/succession", "fsm/slots", "fsm/cutover", "fsm/choice",
	"fsm/internal/migration", "fsm/internal/failsafe", "fsm/internal/lease", "fsm/internal/takeover", "fsm",
	"internal/agent/wire",
}

// describing are the files of those packages that only describe decisions.
var describing = []string{"fsm/graph.go", "fsm/report.go"}

// simulations are the files with the tests that -quick leaves out.
var simulations = []string{"fsm/world*_test.go", "fsm/simulation_test.go", "fsm/walk_test.go", "internal/cutover/world*_test.go"}

func project() target {
	// The simulated upgrades and restores test fsm/cutover too.
	packages := append(slices.Clone(deciding), "internal/cutover")
	return target{name: "state-machine", files: sources(deciding, describing), packages: packages, skip: unused}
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
	names, err := testsIn(patterns)
	t.skip = strings.Join(append(names, cmp.Or(t.skip, "^$")), "|")
	return err
}

// testsIn returns a regular expression for each test in the files that match the patterns.
func testsIn(patterns []string) (names []string, err error) {
	for _, pattern := range patterns {
		files, _ := filepath.Glob(pattern) // the pattern is valid
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			for _, name := range regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)`).FindAllSubmatch(text, -1) {
				names = append(names, fmt.Sprintf("^%s$", name[1]))
			}
		}
	}
	return names, nil
}

func main() {
	serveAsInit()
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
	survivors := flag.Bool("survivors", false, "leave out the mutants that an earlier run has killed")
	jobs := flag.Int("j", runtime.NumCPU(), "how many tests run at once")
	flag.Parse()
	targets, err := named(flag.Args())
	var expected map[string]string
	if err == nil && *sample {
		expected, err = readList(samples)
	}
	if err != nil {
		return err
	}
	for _, t := range targets {
		t.expected, t.survivors = expected, *survivors
		if *quick {
			err = errors.Join(err, t.skipTestsIn(simulations))
		}
		if ctx.Err() == nil {
			err = errors.Join(err, t.check(ctx, *list, max(*jobs, 1)))
		}
	}
	return cmp.Or(err, ctx.Err())
}

// named returns the areas that the arguments name, or whose files they name. Without arguments it returns all.
func named(args []string) ([]target, error) {
	targets := areas()
	for _, arg := range args {
		i := slices.IndexFunc(targets, func(t target) bool { return t.name == arg || slices.Contains(t.files, arg) })
		switch {
		case i < 0:
			return nil, fmt.Errorf("%s is no area, and no file of one: see scripts/mutants/areas.go", arg)
		case targets[i].name == arg:
			targets[i].only = slices.Clone(targets[i].files)
		default:
			targets[i].only = append(targets[i].only, arg)
		}
	}
	return slices.DeleteFunc(targets, func(t target) bool { return len(args) > 0 && len(t.only) == 0 }), nil
}

// check tries the chosen mutants of one area, or only lists them.
func (t target) check(ctx context.Context, list bool, jobs int) error {
	all, overlay, err := t.instrument()
	if err != nil {
		return err
	}
	reasons, err := t.readEquivalents(equivalents, all)
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(all), func(m mutant) bool { return !t.chosen(m) })
	if len(chosen) == 0 {
		return fmt.Errorf("%s has no mutant to try", t.name)
	}
	if list {
		for _, m := range chosen {
			fmt.Println(m.name)
		}
		return nil
	}
	killers, err := t.try(ctx, filepath.Join("bin/mutants", t.name), overlay, chosen, jobs)
	if err != nil {
		return err
	}
	return report(chosen, killers, reasons, len(all))
}

// readEquivalents reads a list in which every mutant must exist, unless its file belongs to another area.
func (t target) readEquivalents(path string, all []mutant) (map[string]string, error) {
	reasons, err := readList(path)
	others := slices.DeleteFunc(areas(), func(other target) bool { return other.name == t.name })
	for name := range reasons {
		file, _, _ := strings.Cut(name, " ")
		elsewhere := slices.ContainsFunc(others, func(other target) bool { return slices.Contains(other.files, file) })
		if !elsewhere && !slices.ContainsFunc(all, func(m mutant) bool { return m.name == name }) {
			err = errors.Join(err, fmt.Errorf("%s lists a mutant that does not exist: %s", path, name))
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
