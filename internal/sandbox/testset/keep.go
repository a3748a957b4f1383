package testset

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// keepEnv names a directory that every user may write to. scripts/test.sh saves its content in bin/failed.
const keepEnv = "REGENT_TEST_KEEP"

var (
	worthKeeping = regexp.MustCompile(`[./]log$|\.yml$|/journal/`)
	awkward      = regexp.MustCompile(`[^\w.+-]+`)
)

// KeepIfFailed calls Keep if the test has failed.
func KeepIfFailed(tb testing.TB, dir string) {
	if !tb.Failed() {
		return
	}
	if err := Keep(tb.Name(), dir); err != nil {
		tb.Logf("keep the logs: %v", err)
	}
}

// Keep copies the logs, journals and configuration files below dir to where they outlive the test of that name. It does
// nothing outside scripts/test.sh.
func Keep(test, dir string) error {
	if os.Getenv(keepEnv) == "" {
		return nil
	}
	own := filepath.Base(filepath.Dir(dir)) + "-" + filepath.Base(dir) // a test can have several clusters
	var errs []error
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error { // goes on after errors
		name := filepath.Join(own, strings.TrimPrefix(path, dir))
		if err == nil && entry.Type().IsRegular() && worthKeeping.MatchString(name) {
			var content []byte
			if content, err = os.ReadFile(path); err == nil {
				err = KeepFile(test, name, content)
			}
		}
		if !errors.Is(err, fs.ErrNotExist) { // the servers may still run
			errs = append(errs, err)
		}
		return nil
	})
	return errors.Join(errs...)
}

// KeepFile is Keep for one file.
func KeepFile(test, name string, content []byte) error {
	root := os.Getenv(keepEnv)
	if root == "" {
		return nil
	}
	path := filepath.Join(root, awkward.ReplaceAllString(test, "."), name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o644)
}
