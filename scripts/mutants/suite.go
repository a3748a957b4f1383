package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// test is one test or subtest that has no subtests.
type test struct {
	Package, Name string
	// Took is its processor time without a mutant; Reaches are the mutants that change a value in it.
	Took    time.Duration
	Reaches []int
}

// suite is the test binaries with all mutants in them.
type suite struct {
	dir string
	// hash identifies these binaries.
	hash string
	// confined is true if the tests run in namespaces of their own.
	confined bool
}

func (s suite) program(pkg string) string {
	return filepath.Join(s.dir, strings.ReplaceAll(pkg, "/", "-")+".test")
}

// build compiles the test binaries of the packages into dir.
func (t target) build(ctx context.Context, dir string, overlay map[string]string, packages []string) (s suite, err error) {
	s.confined = t.effects
	if s.dir, err = filepath.Abs(dir); err != nil {
		return s, err
	}
	replace := map[string]string{}
	err = os.MkdirAll(s.dir, 0o755)
	for file, text := range overlay {
		replace[file] = filepath.Join(s.dir, strings.ReplaceAll(file, "/", "-")+".txt")
		err = errors.Join(err, os.WriteFile(replace[file], []byte(text), 0o644))
	}
	list := filepath.Join(s.dir, "overlay.json")
	if err := errors.Join(err, writeJSON(list, map[string]any{"Replace": replace})); err != nil {
		return s, err
	}
	sum := sha256.New()
	for _, pkg := range packages {
		out, err := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-overlay", list, "-o", s.program(pkg), "./"+pkg).CombinedOutput()
		if err != nil {
			return s, fmt.Errorf("build the tests of %s: %w\n%s", pkg, err, out)
		}
		data, _ := filepath.Glob(filepath.Join(pkg, "testdata", "scripts", "*")) // the pattern is valid
		for _, file := range append(data, s.program(pkg)) {
			content, err := os.ReadFile(file)
			if err != nil {
				return s, err
			}
			sum.Write(content)
		}
	}
	s.hash = fmt.Sprintf("%x", sum.Sum(nil))
	return s, nil
}

// command runs tests of one package, with one more environment variable.
func (s suite) command(ctx context.Context, tests []test, variable string, flags ...string) *exec.Cmd {
	var names []string
	for _, t := range tests {
		names = append(names, "^"+strings.ReplaceAll(regexp.QuoteMeta(t.Name), "/", "$/^")+"$")
	}
	cmd := s.run(ctx, tests[0].Package, append(flags, "-test.run", strings.Join(names, "|"))...)
	cmd.Env = append(cmd.Env, variable, "GOMAXPROCS=1")
	return cmd
}

// run runs a package's short tests without a mutant.
func (s suite) run(ctx context.Context, pkg string, flags ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.program(pkg), append(flags, "-test.short")...)
	cmd.Dir, cmd.Env = pkg, append(os.Environ(), "MUTANT=0")
	if s.confined {
		confine(cmd)
	}
	return cmd
}

// tests finds all tests and what each reaches, the quickest first. They must pass without a mutant.
func (s suite) tests(ctx context.Context, t target, jobs int) ([]test, error) {
	var all []test
	used, err := testsIn(t.testFiles)
	if err != nil {
		return nil, err
	}
	for _, pkg := range t.packages {
		out, err := s.run(ctx, pkg, "-test.v", "-test.run", strings.Join(used, "|"), "-test.skip", t.skip).CombinedOutput()
		if err != nil {
			said := regexp.MustCompile(`(?m)^\s*(=== |--- PASS).*\n`).ReplaceAll(out, nil)
			return nil, fmt.Errorf("the tests of %s fail without a mutant (go test -short ./%[1]s): %w\n%.2000s", pkg, err, said)
		}
		for _, passed := range regexp.MustCompile(`(?m)^\s*--- PASS: (\S+)`).FindAllStringSubmatch(string(out), -1) {
			if !strings.Contains(string(out), "--- PASS: "+passed[1]+"/") {
				all = append(all, test{Package: pkg, Name: passed[1]})
			}
		}
	}
	err = each(ctx, len(all), jobs, func(i int) error { return s.trace(ctx, &all[i]) })
	slices.SortStableFunc(all, func(a, b test) int { return cmp.Compare(a.Took, b.Took) })
	return all, err
}

// trace runs a test without a mutant, and notes which ones it reaches.
func (s suite) trace(ctx context.Context, t *test) error {
	log, err := os.CreateTemp(s.dir, "reached")
	if err != nil {
		return err
	}
	defer func() { _ = errors.Join(log.Close(), os.Remove(log.Name())) }()
	cmd := s.command(ctx, []test{*t}, "MUTANTS_REACHED="+log.Name())
	if s.confined { // the file's own path is read-only there
		cmd.ExtraFiles, cmd.Env = []*os.File{log}, append(cmd.Env, "MUTANTS_REACHED=/proc/1/fd/3")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s fails by itself, without a mutant: %w\n%s", t.Name, err, out)
	}
	t.Took = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	numbers, err := os.ReadFile(log.Name())
	for number := range strings.FieldsSeq(string(numbers)) {
		n, _ := strconv.Atoi(number) // the test binary writes nothing else
		t.Reaches = append(t.Reaches, n)
	}
	return err
}

// firstToFail returns the name of a test that fails with the mutant, or "". One that does not end has failed.
func (s suite) firstToFail(ctx context.Context, tests []test, m mutant) (string, error) {
	limit := time.Minute
	if s.confined { // many of these mutants wait for ever, and these tests are short
		limit /= 6
	}
	for _, t := range tests {
		limit += 30 * t.Took
	}
	out, err := s.command(ctx, tests, fmt.Sprint("MUTANT=", m.number), "-test.failfast", "-test.timeout", limit.String()).Output()
	switch exit, failed := errors.AsType[*exec.ExitError](err); {
	case !failed || !exit.Exited():
		return "", err
	case s.confined && exit.ExitCode() == notConfined:
		return "", fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	named := slices.IndexFunc(tests, func(t test) bool { return strings.Contains(string(out), "--- FAIL: "+t.Name+" ") })
	return tests[max(named, 0)].Name, nil // a crash names no test
}

func writeJSON(path string, v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		err = os.WriteFile(path+".new", text, 0o644)
	}
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	return err
}
