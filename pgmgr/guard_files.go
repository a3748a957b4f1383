package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The files are in the run directory, so they survive a new postgresql.conf, and no backup copies them. guardConfFile sets the guarded
// command. That reads guardScriptFile at each call, so a new rule needs no reload. It notes in guardMissesFile what was not delivered.
func guardConfFile(c Config) string   { return filepath.Join(c.RunDir, "archive-bypass.conf") }
func guardScriptFile(c Config) string { return filepath.Join(c.RunDir, "archive-rule.sh") }
func guardMissesFile(c Config) string { return filepath.Join(c.RunDir, "archive-misses") }

// guardApplies reports whether a standby has a restore_command to guard. In a standby cluster the archive is a regular source of WAL.
func guardApplies(c Config) bool { return c.Standby == nil && c.StandbyRestoreCommand() != "" }

// guardInstalled reports whether a rule has been written, even an expired one.
func guardInstalled(c Config) bool { return disk.Size(guardScriptFile(c)) > 0 }

// reloadsRestoreCommand reports whether PostgreSQL can change its restore_command without a restart.
func reloadsRestoreCommand(c Config) bool { return c.DataVersion() >= 14 }

// guardInclude returns the line of postgresql.conf that reads the guarded command.
func guardInclude(c Config) string {
	if !guardApplies(c) {
		return ""
	}
	if f, err := os.OpenFile(guardConfFile(c), os.O_CREATE, 0o600); err == nil { // else PostgreSQL logs at each reload that it is missing
		_ = f.Close()
	}
	if text, _ := os.ReadFile(guardConfFile(c)); len(text) > 0 && string(text) != guardSetting(c) {
		if _, err := putGuardFile(guardConfFile(c), ""); err != nil {
			return "" // it would hide the configured command
		}
	}
	return "include_if_exists " + pgconf.Quote(guardConfFile(c)) + "\n"
}

// endable begins the guarded command. PostgreSQL takes a command that a signal has ended for a fatal error, and 1 for a missing file.
const endable = `trap 'exit 1' USR1; `

// guardedCommand returns the configured command with the guard around it. A script that is missing or damaged has no effect. The outer
// subshell can always be killed, even if the command hangs in the kernel.
func guardedCommand(c Config) string {
	command := c.StandbyRestoreCommand()
	if strings.ContainsAny(command, "#\n") { // a comment would hide the rest, and pg_rewind reads only one line
		command = "eval " + guardQuoted(command)
	}
	script := strings.ReplaceAll(guardQuoted(guardScriptFile(c)), "%", "%%")
	return endable + `_file=%f _to="%p"; command . ` + script + ` 2>/dev/null; ( ( ` + command + ` ); exit ); exit`
}

func guardSetting(c Config) string {
	return "restore_command = " + pgconf.Quote(guardedCommand(c)) + "\n"
}

// guardMustFit fails for a command that PostgreSQL would cut off, as it does before version 16.
func guardMustFit(c Config) error {
	const longest, longestArgument = 1023, 24
	if command := guardedCommand(c); c.DataVersion() < 16 && len(command)+longestArgument*strings.Count(command, "%") > longest {
		return errors.New("restore_command is too long")
	}
	return nil
}

func guardQuoted(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// guardPreamble limits a script to a span of time, so that it expires without the agent, and to the recovery of this very standby.
// pg_rewind runs the same command, and so may a copy of the data. A shell can read that clock without a fork, and it is never set.
func guardPreamble(c Config, limit time.Duration) (string, error) {
	b, err := os.ReadFile("/proc/uptime")
	seconds, _, _ := strings.Cut(string(b), ".")
	now, unread := strconv.Atoi(seconds)
	return fmt.Sprintf(`IFS=. read _now _ </proc/uptime && [ $_now -ge %d ] && [ $_now -lt %d ] || return 0
[ . -ef %s ] && [ ! -e backup_label ] && [ ! -e recovery.signal ] || return 0
case $_to in */RECOVERYXLOG | */RECOVERYHISTORY) ;; *) return 0 ;; esac
`, now, now+int(limit/time.Second), guardQuoted(c.DataDir)), errors.Join(err, unread)
}

// script returns the rule in the shell's words. After "exit 1", PostgreSQL looks for the file in pg_wal.
func (g *ArchiveGuard) script(c Config) string {
	var b strings.Builder
	line := func(applies bool, format string, args ...any) {
		if applies {
			fmt.Fprintf(&b, format+"\n", args...)
		}
	}
	skip := func(applies bool, pattern string) { line(applies, "case $_file in %s) exit 1 ;; esac", pattern) }
	r := g.rule
	skip(true, pgdata.HistoryFile(1)) // there never is one
	// A history file that begins with a comment only reserves a number.
	line(true, `case $_file in *.history) read _first _ <pg_wal/$_file && [ "$_first" != '#' ] && exit 1 ;; esac`)
	line(g.pin != 0, "[ $_file = %s ] && return 0", pgdata.HistoryFile(g.pin))
	line(g.gaveUp, "exit 1")
	skip(r.SkipWAL, strings.Repeat("?", 24))
	skip(r.SkipHistory || g.shunsTimelines && !r.Once, "*.history")
	skip(r.SkipWAL && time.Now().Before(g.aheadUntil), g.ahead)
	skip(len(g.abandoned) > 0, strings.Join(g.abandoned, " | "))
	skip(len(g.asked) > 0, strings.Join(g.asked, " | "))
	// PostgreSQL prefers the archive even to a segment that it has received whole.
	line(g.slow, "[ -s pg_wal/$_file ] && { [ -e %[1]s.done ] || [ -e %[1]s.ready ]; } && exit 1", "pg_wal/archive_status/$_file")
	line(true, "_misses=%s", guardQuoted(guardMissesFile(c)))
	line(r.Once, `while read _missed; do [ "$_missed" = $_file ] && exit 1; done <"$_misses"`)
	const note = `echo $_file 2>/dev/null >>"$_misses"`
	line(r.Optional, `trap '[ $? = 0 ] && [ -e "$_to" ] || { %s; exit 1; }' EXIT`, note)
	line(!r.Optional, `trap '_code=$?; [ $_code = 0 ] && [ -e "$_to" ] || [ $_code -gt 125 ] || %s; exit $_code' EXIT`, note)
	return b.String()
}

// putGuardFile replaces a file's content. Emptying one works on a full disk too. Nothing is synced: writers may be waiting, and each
// start of the server writes the files again.
func putGuardFile(path, text string) (changed bool, err error) {
	if old, _ := os.ReadFile(path); string(old) == text {
		return false, nil
	}
	if text == "" && os.Truncate(path, 0) == nil {
		return true, nil
	}
	if err := os.WriteFile(path+".tmp", []byte(text), 0o600); err != nil {
		return false, errors.Join(err, disk.Remove(path+".tmp"))
	}
	return true, os.Rename(path+".tmp", path)
}
