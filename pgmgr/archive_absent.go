package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// ErrPresent is MustLack's error for a file that was delivered.
var ErrPresent = errors.New("the archive has it")

// MustLack returns nil if restore_command says that the archive has no such file. It is stricter than PostgreSQL, which takes
// nearly any failure for that.
func (m *Manager) MustLack(ctx context.Context, cfg Config, command, name string) error {
	path, err := m.fetchFromArchive(ctx, cfg, walCommand{line: command, name: name, env: []string{"LANGUAGE=C"}})
	defer func() { _ = os.Remove(path) }()
	switch {
	case err == nil && disk.Exists(path):
		return fmt.Errorf("%s: %w", name, ErrPresent)
	case err == nil, meansAbsent(err, name):
		return nil
	default:
		return fmt.Errorf("ask the archive for %s: %w", name, err)
	}
}

var (
	saysAbsent = regexp.MustCompile(`(?i)no such file|not found|does not exist|file is not available|unable to find \S+ in the archive`)
	saysFailed = regexp.MustCompile(`(?i)error|fatal|fail|refused|denied|timed out|unreachable|unavailable|unable|cannot|can't|could not`)
	// pgBackRest only warns of a repository that it cannot read, as long as another one answers.
	skipsRepository = regexp.MustCompile(`WARN: repo\d+: `)
)

// meansAbsent tells a missing file from a failing archive, by a restore_command's exit status and output.
func meansAbsent(err error, name string) bool {
	const walGNotFound, lastOwn = 74, 125 // higher ones come from the shell
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return false
	}
	var failed commandError
	_ = errors.As(err, &failed) // else it has printed nothing
	missing := func(line string) bool { return strings.Contains(line, name) && saysAbsent.MatchString(line) }
	switch status, output := exit.ExitCode(), failed.output; {
	case status < 1, status > lastOwn, skipsRepository.MatchString(output):
		return false
	case status == walGNotFound, slices.ContainsFunc(strings.Split(output, "\n"), missing):
		return true
	default:
		return status == 1 && !saysFailed.MatchString(output)
	}
}
