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

// A copy in the archive does not show that archive_command has done its work. A command with two destinations may have delivered to
// the first and failed at the second, and what it prints doesn't tell that from the refusal of a duplicate (S42).
//
// So a file of PostgreSQL's archiver is skipped only if the command's text proves that nothing is left to do. The queue can't do with
// that, because the agents cause duplicates themselves. There a copy counts while the command works for the primary's own WAL.
// That proves nothing for another host, so a standby first lets the primary archive what it has. With archive_mode=always no such copy
// counts, because it may be in another member's archive.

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
func mayMeanDuplicate(cfg spec.Config, command, name string, err error) bool {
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
func (m *Manager) needsNoCommand(ctx context.Context, cfg spec.Config, command, path string) bool {
	atLastDestination := endsAtTestedPath(command) && disk.Exists(testedPath(cfg, command, filepath.Base(path)))
	return (atLastDestination || strings.HasSuffix(path, ".partial")) && m.archivedAlready(ctx, cfg, path)
}

// archiverMoved is false while the archiver is at the file at which the agent first saw it. It may have been failing for days.
func (a *archiving) archiverMoved(ready []string) bool {
	if len(ready) == 0 {
		a.firstWaiting.Store(new(""))
		return true
	}
	a.firstWaiting.CompareAndSwap(nil, new(ready[0]))
	return !slices.Contains(ready, *a.firstWaiting.Load())
}
