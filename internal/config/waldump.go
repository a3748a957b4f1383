package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/child"
)

// versionWithin limits how long a binary may take to print its version.
const versionWithin = 2 * time.Second

// CheckWALDump warns if this host has PostgreSQL, but no pg_waldump that works with it. searchPath is used without a bin_dir.
func CheckWALDump(ctx context.Context, c *Config, searchPath string) []Problem {
	folders := filepath.SplitList(searchPath)
	if c.Postgres.BinDir != "" {
		folders = []string{c.Postgres.BinDir}
	}
	find := func(name string) string { return executableIn(folders, cmp.Or(c.Postgres.BinName[name], name)) }
	if !child.Trusted(find("postgres")) || !child.Trusted(find("pg_waldump")) {
		return nil // the agent makes this check too
	}
	want, err := majorOf(ctx, find("postgres"))
	if err != nil {
		return nil // the file is for another host, or CheckHost reports it
	}
	has, err := majorOf(ctx, find("pg_waldump"))
	if err == nil && has != want {
		err = fmt.Errorf("it is version %s, and postgres is version %s", has, want)
	}
	if err == nil || ctx.Err() != nil {
		return nil
	}
	v := validator{c: c, root: c.root}
	v.add(Warning, "postgresql.bin_dir",
		"has no working pg_waldump ("+reason(err)+"), so you cannot inspect diverged WAL, and a major upgrade may copy a standby in full",
		"install the pg_waldump of PostgreSQL "+want+"; Red Hat has it in postgresql-contrib")
	return v.problems
}

// majorOf asks one of PostgreSQL's binaries for its major version.
func majorOf(ctx context.Context, path string) (string, error) {
	if path == "" {
		return "", errors.New("not found")
	}
	ctx, cancel := context.WithTimeout(ctx, versionWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "--version")
	cmd.Dir, cmd.WaitDelay, cmd.SysProcAttr = "/", time.Second, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // it may be a wrapper script
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", errors.New("it does not answer")
	}
	found := regexp.MustCompile(`\) (\d+)`).FindSubmatch(out)
	if err != nil || found == nil {
		return "", cmp.Or(err, errors.New("it prints no version"))
	}
	return string(found[1]), nil
}
