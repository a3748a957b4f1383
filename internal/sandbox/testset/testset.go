// Package testset tells a test which tier it runs in, and connects it with scripts/test.sh, which keeps the logs of
// failed tests and limits repeats.
//
// A plain `go test` and `make test` skip the tests and variants that only `make test-all` runs, so that reports name
// them and nobody counts them as passed. scripts/test.sh chooses the tests of `make test`.
package testset

import (
	"os"
	"testing"
)

// Skipped is the message of a test that only `make test-all` runs. It is the only skip that CI accepts.
const Skipped = "only `make test-all` runs this (REGENT_TEST_ALL=yes)"

// All reports whether every test is to run.
func All() bool { return os.Getenv("REGENT_TEST_ALL") != "" }

// long reports whether the tests that only `make test-all` runs are to run now. It runs each package once with -short, too.
func long() bool { return All() && !testing.Short() }

// OnlyAll skips the test unless every test is to run. It also skips it under -short.
func OnlyAll(tb testing.TB) {
	tb.Helper()
	if !long() {
		tb.Skip(Skipped)
	}
}

// Extra reports whether to run a part of a test that only `make test-all` runs. If not, it reports the part as a
// skipped subtest of that name. A part that is already a subtest calls OnlyAll instead.
func Extra(t *testing.T, name string) bool {
	t.Helper()
	if !long() {
		t.Run(name, func(t *testing.T) { t.Skip(Skipped) })
	}
	return long()
}

// Stress reports whether the host is overloaded on purpose, as in `make test ARGS=--stress`. Only safety is judged then.
func Stress() bool { return os.Getenv("REGENT_TEST_STRESS") != "" }

// Timed reports whether limits on outages and on speed are checked, as in `make test-all`. Fencing limits are checked
// in every tier.
func Timed() bool { return All() && !Stress() }
