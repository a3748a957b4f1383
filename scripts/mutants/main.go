// Mutants checks that the short tests notice a wrong condition in the code that decides who may lead, when a lease
// ends, which standbys commits wait for, and when data or a slot is removed. Each condition is negated, each operand of
// && and || is dropped, and each comparison is shifted (< becomes <=, and so on). It fails if a mutant survives that is
// not listed as equivalent.
//
// All mutants are compiled into one test binary, through Go's -overlay, and an environment variable chooses one. A
// mutant is tried only with the tests in which it changes a value, the quickest first. Results are kept in bin/mutants
// for as long as the test binaries stay the same, so an interrupted run continues where it ended.
//
// usage, in the module's directory: go run ./scripts/mutants [-sample] [-list] [-j N] [FILE…]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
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

func project() target {
	t := target{packages: []string{"fsm/quorum", "fsm/succession", "fsm/slots", "fsm"}, skip: unused}
	for name := range strings.FieldsSeq(`
		quorum/claim quorum/next quorum/pick quorum/quorum quorum/sites quorum/streams sync step_sync syncdata
		vote takeover cutoff step_racing step_following waits forgotten cache catchup candidates
		succession/situation succession/eligible succession/race succession/rank succession/handover succession/sync
		succession/unreachable succession/forgotten succession/catchup succession/request succession/remote succession/rolling
		lease_deadline fence lease_ttl late_release failsafe
		state_race state_rejoin step_rejoining evidence step_clone reinit
		slots/situation slots/plan slots/members slots/permanent slots/copies slots/stuck slots/report`) {
		t.files = append(t.files, "fsm/"+name+".go")
	}
	return t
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
	list := flag.Bool("list", false, "print the mutants, and try none")
	jobs := flag.Int("j", runtime.NumCPU(), "how many tests run at once")
	flag.Parse()
	t := project()
	for _, file := range flag.Args() {
		if !slices.Contains(t.files, file) {
			return fmt.Errorf("%s is not among the files that are mutated: %s", file, strings.Join(t.files, " "))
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
	if *sample {
		if t.expected, err = readList(samples); err != nil {
			return err
		}
	}
	chosen := slices.DeleteFunc(slices.Clone(all), func(m mutant) bool {
		return *sample && t.expected[m.name] == "" || flag.NArg() > 0 && !slices.Contains(flag.Args(), m.file)
	})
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
		return errors.New("for each survivor write a test, delete the condition, or give the reason why it is equivalent in " + equivalents)
	}
	return nil
}
