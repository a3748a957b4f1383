package archive

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// A copy in the archive does not show that archive_command has done its work. A command with two destinations, such as pgBackRest
// with two repositories, delivers to the first and fails at the second. So a copy counts only if the command refuses the file
// because of it (S42).

var (
	stepSeparator = regexp.MustCompile(`&&|;`)
	tidiesUp      = regexp.MustCompile(`^\s*(\S*/)?(mv|sync|chmod|chown|chgrp)\b`)

	saysDuplicate = regexp.MustCompile(`(?i)already (exist|archived)|file exists|cannot overwrite existing`)
	// goesOn matches a remark that is not the reason for a failure. pgBackRest names the repository, and refuses no equal file.
	goesOn = regexp.MustCompile(`(?i)warn|skip|\brepo\d+\b`)
)

// endsAtTestedPath reports whether a command delivers the file nowhere else after the path that it tests.
func endsAtTestedPath(command string) bool {
	found := noOverwriteTest.FindStringSubmatch(command)
	if found == nil {
		return false
	}
	_, rest, _ := strings.Cut(command, found[0])
	steps := stepSeparator.Split(rest, -1)
	writes := slices.IndexFunc(steps, func(step string) bool {
		return strings.Contains(step, found[1]) || strings.Contains(step, "%p") && strings.Contains(step, filepath.Dir(found[1]))
	})
	return writes >= 0 && !slices.ContainsFunc(steps[writes+1:], func(step string) bool { return !tidiesUp.MatchString(step) })
}

// meansDuplicate reports whether a failure of archive_command says that the archive has a file of that name. If shared is set,
// another member may have archived the file, and a failure that names no error counts too.
func meansDuplicate(err error, shared bool) bool {
	var exit *exec.ExitError
	if !errors.As(err, &exit) || !exit.Exited() {
		return false
	}
	var failed commandError
	_ = errors.As(err, &failed) // else it has printed nothing
	refuses := func(line string) bool { return saysDuplicate.MatchString(line) && !goesOn.MatchString(line) }
	return slices.ContainsFunc(strings.Split(failed.output, "\n"), refuses) || shared && !saysFailed.MatchString(failed.output)
}

// atTestedPath reports whether the text of a command shows that it has nothing left to do for a file.
func (m *Manager) atTestedPath(ctx context.Context, cfg spec.Config, command, path string) bool {
	return endsAtTestedPath(command) && disk.Exists(testedPath(cfg, command, filepath.Base(path))) && m.archivedAlready(ctx, cfg, path)
}
