package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// PostgreSQL takes any failure of restore_command for the end of the archive. So a restore wraps the command in a loop that
// gives up only if the archive has answered that it lacks the file.

// retrySeconds is how long a file is retried. Then the recovery ends, and unreadFile has the file's name.
const retrySeconds = 60

func unreadFile(c pgmgr.Config) string { return filepath.Join(c.RunDir, "restore.unread") }
func scriptFile(c pgmgr.Config) string { return filepath.Join(c.RunDir, "restore.sh") }

// endRetrying removes the files of a retrying command, which may have a password. The next restore replaces what stays.
func endRetrying(c pgmgr.Config) { _, _ = os.Remove(scriptFile(c)), os.Remove(unreadFile(c)) }

// archiveGet matches a plain call of pgBackRest, which exits with 1 only for a file that the archive lacks.
var archiveGet = regexp.MustCompile(`^\S*pgbackrest [^|;&\n]*archive-get [^|;&\n]*$`)

// retrying returns the restore_command for a backup that has not been started yet. It exports env.
//
// The exit codes of other tools say nothing. There, a file is missing if the command fails for it both before and after it has
// delivered the backup's first segment. Only if the backup has brought that one itself, the archive may rightly lack it.
func (m *Restorer) retrying(ctx context.Context, cfg pgmgr.Config, command string, env ...string) (string, error) {
	plain := archiveGet.MatchString(command)
	if len(env) > 0 {
		command = "export " + strings.Join(env, " ") + "; " + cmp.Or(command, "false")
	}
	control, err := m.Control(ctx)
	if err == nil {
		err = disk.Remove(unreadFile(cfg))
	}
	if err != nil || command == "" {
		return command, err
	}
	missing := "[ $? = 1 ] && exit 1"
	if !plain {
		first := control.WALFile(control.CheckpointTL, control.RedoLSN)
		if disk.Exists(cfg.WALPath(first)) {
			if there, err := m.InArchive(ctx, cfg, command, first); err != nil || !there {
				return command, err
			}
		}
		const probe = "pg_wal/RECOVERYPROBE"
		known := strings.NewReplacer("%%", "%%", "%f", first, "%p", probe).Replace(command)
		missing = fmt.Sprintf("(%s\n); known=$?; rm -f %s; [ $known = 0 ] && { (%s\n) && exit 0; exit 1; }", known, probe, command)
	}
	// After one file has used up the time, no other is retried. A signal ends the shell too.
	return byFile(cfg, fmt.Sprintf(`end=$(($(date +%%%%s) + %d)); until (%s
); do %s; [ -e %[4]s ] && exit 1; [ $(date +%%%%s) -lt $end ] || echo %%f > %[4]s; sleep 1; done`,
		retrySeconds, command, missing, strings.ReplaceAll(shellquote.Join(unreadFile(cfg)), "%", "%%")))
}

// byFile returns a short restore_command that runs a long one. PostgreSQL 12 cuts it at 1,024 bytes. PostgreSQL's names and paths
// are plain, so sed can fill them in.
func byFile(cfg pgmgr.Config, command string) (string, error) {
	file := scriptFile(cfg)
	script := strings.NewReplacer("%%", "%", "%f", "@wal-f@", "%p", "@wal-p@", "%r", "@wal-r@").Replace(command)
	return `script=$(sed 's|@wal-f@|%f|g; s|@wal-p@|%p|g; s|@wal-r@|%r|g' ` + strings.ReplaceAll(shellquote.Join(file), "%", "%%") +
		`) || exit 126; eval "$script"`, disk.WritePrivate(file, []byte(script))
}

// retry makes a recovery's restore_command a retrying one.
func (m *Restorer) retry(ctx context.Context, cfg pgmgr.Config, recovery map[string]string) error {
	version, err := m.ServerVersion(ctx)
	if err == nil {
		recovery["restore_command"], err = m.retrying(ctx, cfg, pgmgr.RestoreCommand(cfg, version, recovery))
	}
	return err
}

// unread describes the file that a retrying command has given up on, or returns "".
func unread(c pgmgr.Config) (string, error) {
	name, err := disk.ReadIfThere(unreadFile(c))
	if err != nil || len(name) == 0 {
		return "", err
	}
	why := fmt.Sprintf("the archive has failed for %d s to deliver %s", retrySeconds, strings.TrimSpace(string(name)))
	return why, os.Remove(unreadFile(c))
}

// mustHaveRead is unread as an error.
func mustHaveRead(c pgmgr.Config) error {
	why, err := unread(c)
	if why != "" {
		return errors.New(why)
	}
	return err
}
