package conffile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// The bypass of the archive has a file of its own, which is empty at other times. So it survives a new postgresql.conf, and
// no backup copies it. It doesn't clear restore_command, but puts a guard before it, which reads a span of time from that
// file. So it ends the moment the file is emptied, without a reload, and it expires even if the agent is dead.

func bypassFile(c spec.Config) string { return filepath.Join(c.RunDir, "archive-bypass.conf") }

// CanBypass reports whether a standby has a restore_command that can be bypassed. PostgreSQL reloads it since version 14.
func CanBypass(c spec.Config, version int) bool {
	return version >= 140000 && c.Standby == nil && c.StandbyRestoreCommand() != ""
}

// Bypassing reports whether the files have a bypass, even an expired one.
func Bypassing(c spec.Config) bool { return disk.Size(bypassFile(c)) > 0 }

// includeBypass returns the line of postgresql.conf that reads the file.
func includeBypass(c spec.Config, version int) string {
	if !CanBypass(c, version) {
		return ""
	}
	if f, err := os.OpenFile(bypassFile(c), os.O_CREATE, 0o600); err == nil { // else PostgreSQL logs at each reload that it is missing
		_ = f.Close()
	}
	return "include_if_exists " + pgconf.Quote(bypassFile(c)) + "\n"
}

// Uptime reads the guard's clock, in seconds. A shell can read it without a fork, and it is never set.
func Uptime() (int, error) {
	b, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return 0, err
	}
	seconds, _, _ := strings.Cut(string(b), ".")
	return strconv.Atoi(seconds)
}

// Guarded returns the restore_command that is in effect during a bypass.
func Guarded(c spec.Config, command string) string {
	path := strings.NewReplacer("'", `'\''`, "%", "%%").Replace(bypassFile(c))
	return `{ read _ _from _to <'` + path + `' && IFS=. read _now _ </proc/uptime && ` +
		`[ $_now -ge $_from ] && [ $_now -lt $_to ]; } 2>/dev/null && exit 1; ` + command
}

// WriteBypass writes a bypass that lasts for limit from that Uptime on.
func WriteBypass(c spec.Config, command string, from int, limit time.Duration) error {
	const longest, longestArgument = 1023, 24 // before version 16, PostgreSQL cuts a longer command off
	guarded := Guarded(c, command)
	if len(guarded)+longestArgument*strings.Count(guarded, "%") > longest {
		return errors.New("restore_command is too long")
	}
	text := fmt.Appendf(nil, "# %d %d\nrestore_command = %s\n", from, from+int(limit/time.Second), pgconf.Quote(guarded))
	return atomicfile.WriteVia(bypassFile(c), ".tmp", text, 0o600)
}

// ClearBypass empties the file. That works on a full disk too. On a read-only one it succeeds once the bypass has expired.
func ClearBypass(c spec.Config) error {
	if !Bypassing(c) {
		return nil
	}
	if err := os.Truncate(bypassFile(c), 0); err != nil && os.Remove(bypassFile(c)) != nil && !bypassExpired(c) {
		return err
	}
	return nil
}

func bypassExpired(c spec.Config) bool {
	var from, to int
	text, _ := os.ReadFile(bypassFile(c)) // the next line fails too, then
	_, unread := fmt.Sscanf(string(text), "# %d %d\n", &from, &to)
	now, err := Uptime()
	return unread == nil && err == nil && now >= to
}
