package testset

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// repeatsEnv names a directory that all test processes of a run share. scripts/test.sh prints its files at the end.
const repeatsEnv = "REGENT_TEST_REPEATS"

// maxRepeats is how many tests of one run may be late.
const maxRepeats = 2

// Repeat reports whether a test that was late may be repeated, and notes that for the run's summary. Call it at most
// once per test, and only if all its safety checks were done and clean. Outside scripts/test.sh nothing is repeated.
func Repeat(tb testing.TB, why string) bool {
	tb.Helper()
	dir := os.Getenv(repeatsEnv)
	if dir == "" {
		return false
	}
	for i := range maxRepeats {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint("late-", i)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
		if !errors.Is(err, fs.ErrExist) {
			note(tb, f, err, "REPEATED, late but safe: "+why)
			return true
		}
	}
	tb.Logf("late but safe; not repeated, because %d tests of this run were late before", maxRepeats)
	return false
}

// Note adds a line about the test to the run's summary, also if the test passes.
func Note(tb testing.TB, text string) {
	tb.Helper()
	tb.Log(text)
	if dir := os.Getenv(repeatsEnv); dir != "" {
		f, err := os.CreateTemp(dir, "note-")
		note(tb, f, err, text)
	}
}

func note(tb testing.TB, f *os.File, err error, text string) {
	tb.Helper()
	if err == nil {
		_, err = fmt.Fprintf(f, "%s: %s\n", tb.Name(), text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		tb.Fatalf("write to the run's summary: %v", err)
	}
}
