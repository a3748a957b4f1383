package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// progress is what is kept between runs.
type progress struct {
	// Hash identifies the test binaries for which Tests and Killers are valid, and Skip the tests that were left out.
	Hash, Skip string
	Tests      []test
	// Killers has the test that failed for each mutant that was tried, or nothing for one that survived.
	Killers map[string]string
	// Hints are the killers of all runs so far. They are tried first.
	Hints map[string]string
}

// try returns the killers of the mutants. It keeps its files in dir.
func (t target) try(ctx context.Context, dir string, overlay map[string]string, mutants []mutant, jobs int) (map[string]string, error) {
	s, err := t.build(ctx, dir, overlay, t.expectedIn())
	if err != nil {
		return nil, err
	}
	if killers, ok := s.asExpected(ctx, t.expected, mutants); ok {
		return killers, nil
	}
	if s, err = t.build(ctx, dir, overlay, t.packages); err != nil {
		return nil, err
	}
	file, p := filepath.Join(dir, "progress.json"), progress{Hints: map[string]string{}}
	if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &p) != nil {
		return nil, fmt.Errorf("%s can't be read: remove it to start over", file)
	}
	if p.Hash != s.hash || p.Skip != t.skip {
		p.Hash, p.Skip, p.Killers = s.hash, t.skip, map[string]string{}
		if p.Tests, err = s.tests(ctx, t, jobs); err != nil {
			return nil, err
		}
	}
	var left []mutant
	var hints []string
	earlier := map[string]string{}
	for _, m := range mutants {
		switch _, tried := p.Killers[m.name]; {
		case tried:
		case t.survivors && p.Hints[m.name] != "":
			earlier[m.name] = p.Hints[m.name]
		default:
			left, hints = append(left, m), append(hints, p.Hints[m.name])
		}
	}
	var mu sync.Mutex
	var saved time.Time
	err = each(ctx, len(left), jobs, func(i int) error {
		by, err := s.killer(ctx, p.Tests, left[i], hints[i])
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		p.Killers[left[i].name], p.Hints[left[i].name] = by, by
		if time.Since(saved) < time.Second {
			return nil
		}
		saved = time.Now()
		return writeJSON(file, p)
	})
	err = errors.Join(err, writeJSON(file, p))
	maps.Copy(earlier, p.Killers)
	return earlier, err
}

// expectedIn returns the packages of the expected tests.
func (t target) expectedIn() []string {
	tests := slices.Collect(maps.Values(t.expected))
	return slices.DeleteFunc(slices.Clone(t.packages), func(pkg string) bool {
		return !slices.ContainsFunc(tests, func(test string) bool { return strings.HasPrefix(test, pkg+" ") })
	})
}

// asExpected reports whether each mutant's expected test fails with it and passes without it. That spares finding out
// what all tests reach, which takes a minute.
func (s suite) asExpected(ctx context.Context, expected map[string]string, mutants []mutant) (killers map[string]string, ok bool) {
	killers = map[string]string{}
	for _, m := range mutants {
		var t test
		if t.Package, t.Name, ok = strings.Cut(expected[m.name], " "); !ok {
			return nil, false
		}
		if by, _ := s.firstToFail(ctx, []test{t}, m); by == "" || s.trace(ctx, &t) != nil { // the full search reports errors
			fmt.Printf("trying all tests, because %s names %s, which no longer kills:\n%s\n", samples, t.Name, m.name)
			return nil, false
		}
		killers[m.name] = t.Name
	}
	return killers, true
}

// killer is the first test that fails with the mutant; empty: none does.
func (s suite) killer(ctx context.Context, tests []test, m mutant, hint string) (string, error) {
	tests = slices.DeleteFunc(slices.Clone(tests), func(t test) bool { return !slices.Contains(t.Reaches, m.number) })
	if i := slices.IndexFunc(tests, func(t test) bool { return t.Name == hint }); i > 0 {
		tests = slices.Concat(tests[i:i+1], tests[:i], tests[i+1:])
	}
	// Most tests take less time than the start of a process, so ever more of them share one.
	for size := 1; len(tests) > 0; size = min(4*size, 256) {
		var batch []test
		first := tests[0]
		tests = slices.DeleteFunc(tests, func(t test) bool {
			joins := len(batch) < size && t.Package == first.Package && t.Took <= 4*first.Took
			if joins {
				batch = append(batch, t)
			}
			return joins
		})
		if by, err := s.firstToFail(ctx, batch, m); by != "" || err != nil {
			return by, err
		}
	}
	return "", nil
}

// each calls do for 0 to n-1, jobs at a time, until one call fails.
func each(ctx context.Context, n, jobs int, do func(i int) error) error {
	next, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	slots := make(chan struct{}, jobs)
	var all sync.WaitGroup
	for i := 0; i < n && next.Err() == nil; i++ {
		slots <- struct{}{}
		all.Go(func() {
			if err := do(i); err != nil {
				stop(err)
			}
			<-slots
		})
	}
	all.Wait()
	if errors.Is(ctx.Err(), context.Canceled) {
		return errors.New("interrupted; the next run goes on from here")
	}
	return context.Cause(next)
}
