// Package pgpass reads libpq's password file by libpq's rules. The driver's own reader differs: it trims blanks from
// passwords, drops lines with more than five fields, and ignores the file's permissions.
package pgpass

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Path returns the file that libpq reads in this process's environment.
func Path() string { return cmp.Or(os.Getenv("PGPASSFILE"), inHome()) }

func inHome() string {
	home := os.Getenv("HOME")
	if u, err := user.Current(); home == "" && err == nil {
		home = u.HomeDir
	}
	return filepath.Join(cmp.Or(home, "/"), ".pgpass")
}

// IsUsers reports whether path is an existing file in which libpq looks for this user's passwords.
func IsUsers(path string) bool {
	info, err := os.Stat(path)
	return err == nil && slices.ContainsFunc([]string{Path(), inHome()}, func(other string) bool {
		theirs, err := os.Stat(other)
		return err == nil && os.SameFile(info, theirs)
	})
}

// File is the content of a password file.
type File string

// Read returns the file at Path. A missing file is empty. The error says why libpq ignores one that exists.
func Read() (File, error) {
	path := Path()
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	case !info.Mode().IsRegular():
		return "", fmt.Errorf("%s is ignored, because it is not a plain file", path)
	case info.Mode().Perm()&0o077 != 0:
		return "", fmt.Errorf("%s is ignored, because it has group or world access: chmod it to 0600", path)
	}
	content, err := os.ReadFile(path)
	return File(content), err
}

// Find returns the password of the first line that matches, or "". Any of the hosts may match. An empty database matches
// every line's.
func (f File) Find(hosts []string, port int, database, user string) string {
	for line := range strings.Lines(string(f)) {
		rest, fits := strings.TrimRight(line, "\r\n"), !strings.HasPrefix(line, "#")
		for _, wanted := range [][]string{hosts, {strconv.Itoa(port)}, {database}, {user}} {
			field, after, found := cut(rest)
			if i := slices.IndexFunc(wanted, func(w string) bool { return strings.HasPrefix(rest, w+":") }); i >= 0 {
				field, after = wanted[i], rest[len(wanted[i])+1:] // libpq accepts an IPv6 address without escapes
			}
			fits = fits && found && (strings.HasPrefix(rest, "*:") || wanted[0] == "" || slices.Contains(wanted, field))
			rest = after
		}
		if fits {
			password, _, _ := cut(rest)
			return password
		}
	}
	return ""
}

// cut splits at the first colon that is not escaped, and removes the escapes from what is before it.
func cut(text string) (field, rest string, found bool) {
	var b strings.Builder
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == ':':
			return b.String(), text[i+1:], true
		case text[i] == '\\' && i+1 < len(text):
			i++
		}
		b.WriteByte(text[i])
	}
	return b.String(), "", false
}

const markPrefix = "# Regent replaces the next line, for "

// markOf returns the comment before a line that With has added. It names all but the password, so that it does not apply to
// another line that an edit puts after it.
func markOf(line string) string {
	password := line
	for range 4 {
		_, password, _ = cut(password)
	}
	return markPrefix + strings.TrimSuffix(line, password) + "\n"
}

// With returns the file with lines at its top, in place of those of an earlier call. All other lines stay.
func (f File) With(lines string) File {
	var b strings.Builder
	for line := range strings.Lines(lines) {
		b.WriteString(markOf(line) + line)
	}
	previous := ""
	for line := range strings.Lines(string(f)) {
		if previous != markOf(line) && !strings.HasPrefix(line, markPrefix) {
			b.WriteString(line)
		}
		previous = line
	}
	return File(b.String())
}
