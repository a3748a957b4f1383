package pgtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// workDir is the directory the tests run in: the package's own where who can reach
// it, else a copy of its testdata (a clone below another user's home).
func workDir(dir string, who procs.Account) (string, error) {
	here, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find the package's directory: %w", err)
	}
	if !who.Switched || reachable(here, who) {
		return here, nil
	}
	work := filepath.Join(dir, "work")
	if err := os.Mkdir(work, 0o755); err != nil {
		return "", fmt.Errorf("make work directory: %w", err)
	}
	data := filepath.Join(here, "testdata")
	if _, err := os.Stat(data); errors.Is(err, os.ErrNotExist) {
		return work, nil
	}
	if err := os.CopyFS(filepath.Join(work, "testdata"), os.DirFS(data)); err != nil {
		return "", fmt.Errorf("copy testdata: %w", err)
	}
	return work, nil
}

// reachable reports whether who may enter dir and every directory above it.
func reachable(dir string, who procs.Account) bool {
	for d := dir; ; d = filepath.Dir(d) {
		info, err := os.Stat(d)
		if err != nil {
			return false
		}
		mode := info.Mode().Perm()
		st, ok := info.Sys().(*syscall.Stat_t)
		switch {
		case ok && st.Uid == who.UID:
			mode >>= 6
		case ok && st.Gid == who.GID:
			mode >>= 3
		}
		if mode&0o5 != 0o5 {
			return false
		}
		if d == filepath.Dir(d) {
			return true
		}
	}
}

// outputs are the files that go test asked this binary to write, and where the
// tests wrote them instead: the other user may not write into root's directories.
type outputs []struct{ from, to string }

// redirectOutputs rewrites the flags that name output files to files in out. The
// test log is dropped: it serves go test's cache, and a result that depends on
// servers must not be cached.
func redirectOutputs(args []string, out string) ([]string, outputs) {
	var kept []string
	var moved outputs
	outputDir := ""
	for _, a := range args {
		if dir, ok := strings.CutPrefix(a, "-test.outputdir="); ok {
			outputDir = dir
		}
	}
	for _, a := range args {
		name, value, _ := strings.Cut(strings.TrimLeft(a, "-"), "=")
		switch name {
		case "test.testlogfile", "test.outputdir":
		case "test.coverprofile", "test.cpuprofile", "test.memprofile", "test.blockprofile",
			"test.mutexprofile", "test.trace", "test.gocoverdir":
			to := value
			if !filepath.IsAbs(to) {
				to = filepath.Join(outputDir, to)
			}
			from := filepath.Join(out, name)
			if name == "test.gocoverdir" {
				// The runtime wants an existing directory; out is one.
				from = out
			}
			kept = append(kept, "-"+name+"="+from)
			moved = append(moved, struct{ from, to string }{from, to})
		default:
			kept = append(kept, a)
		}
	}
	return kept, moved
}

// bringBack copies the written files to where go test expects them.
func (o outputs) bringBack() error {
	for _, f := range o {
		info, err := os.Stat(f.from)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("bring back %s: %w", f.to, err)
		}
		if !info.IsDir() {
			if err := procs.CopyFile(f.from, f.to, 0o644); err != nil {
				return fmt.Errorf("bring back %s: %w", f.to, err)
			}
			continue
		}
		found, err := filepath.Glob(filepath.Join(f.from, "cov*"))
		if err != nil {
			return fmt.Errorf("bring back %s: %w", f.to, err)
		}
		for _, c := range found {
			if err := procs.CopyFile(c, filepath.Join(f.to, filepath.Base(c)), 0o644); err != nil {
				return fmt.Errorf("bring back %s: %w", f.to, err)
			}
		}
	}
	return nil
}
