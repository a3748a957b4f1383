package pgmgr

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// A copy in the archive does not prove that archive_command has done its work. A command with two destinations may have delivered
// the file to the first and failed at the second. Its output doesn't tell that failure from the refusal of a duplicate (S42).
//
// So a file that waits for PostgreSQL's archiver is skipped only if the command's text proves that nothing is left to do.
//
// That rule is too strict for the agent's queue, because the agents of two members may archive the same file. A queued file counts
// as archived if the archive has a copy, and the command currently succeeds for the primary's own WAL. A destination may still be
// down for a standby's host alone, so a standby first lets the primary archive what it has. With archive_mode=always a copy never
// counts in this way, because it may be in another member's archive.

var (
	stepSeparator = regexp.MustCompile(`&&|;`)
	tidiesUp      = regexp.MustCompile(`^\s*(\S*/)?(mv|sync|chmod|chown|chgrp)\b`)
	// failedRepository is in the errors of pgBackRest, which refuses no equal file.
	failedRepository = regexp.MustCompile(`\brepo\d+: `)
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

// mayMeanDuplicate reports whether a failure of archive_command can be its refusal of a file that the archive has.
func mayMeanDuplicate(cfg Config, command, name string, err error) bool {
	var exit *exec.ExitError
	if !errors.As(err, &exit) || !exit.Exited() {
		return false
	}
	if endsAtTestedPath(command) && !disk.Exists(testedPath(cfg, command, name)) {
		return false // restore_command may read another archive
	}
	var failed commandError
	_ = errors.As(err, &failed) // else it has printed nothing
	return !failedRepository.MatchString(failed.output)
}

// needsNoCommand reports whether the archive has a file, and archive_command has nothing left to do for it. Either its text shows
// that, or the file is a partial segment, which no recovery reads.
func (m *Manager) needsNoCommand(ctx context.Context, cfg Config, command, path string) bool {
	atLastDestination := endsAtTestedPath(command) && disk.Exists(testedPath(cfg, command, filepath.Base(path)))
	return (atLastDestination || strings.HasSuffix(path, ".partial")) && m.archivedAlready(ctx, cfg, path)
}

// archiverMoved reports whether PostgreSQL's archiver has archived the file that waited first in the agent's first survey. Until
// then archive_command is not known to work: it may have been failing for days.
func (a *archiving) archiverMoved(ready []string) bool {
	if len(ready) == 0 {
		a.firstWaiting.Store(new(""))
		return true
	}
	a.firstWaiting.CompareAndSwap(nil, new(ready[0]))
	return !slices.Contains(ready, *a.firstWaiting.Load())
}
