package pgconf

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Format renders the parameters as lines of postgresql.conf. Names with a dot belong to extensions, and PostgreSQL
// checks them only once the extension is loaded.
func Format(params map[string]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(params)) {
		fmt.Fprintf(&b, "%s = %s\n", name, Quote(params[name]))
	}
	return b.String()
}

// LastSetting finds the last line that sets the parameter, and reads its value.
func LastSetting(conf, name string) (value string, found bool) {
	for line := range strings.Lines(conf) {
		line = strings.TrimSpace(line)
		end := strings.IndexAny(line, "= \t")
		if end > 0 && strings.EqualFold(line[:end], name) {
			value, found = unquote(strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line[end:]), "="))), true
		}
	}
	return value, found
}

// Quote quotes a value for postgresql.conf: quotes and backslashes are doubled,
// line breaks written as escapes, because the file's strings end with the line.
func Quote(v string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`).Replace(v) + "'"
}

// commented matches a value that a comment follows.
var commented = regexp.MustCompile(`^('(?:[^'\\]|\\.|'')*'|[^'#\s]+)\s*#`)

// parameterName matches a valid name in postgresql.conf. PostgreSQL treats non-ASCII bytes as letters.
var parameterName = regexp.MustCompile(
	`^[A-Za-z_\x80-\x{10FFFF}][A-Za-z_0-9$\x80-\x{10FFFF}]*(\.[A-Za-z_\x80-\x{10FFFF}][A-Za-z_0-9$\x80-\x{10FFFF}]*)?$`)

// BadParameter returns why a line of postgresql.conf cannot set the parameter to the value, or "" if it can. One such
// line would keep the server from starting. It does not check whether the server knows the parameter.
func BadParameter(name, value string) string {
	switch strings.ToLower(name) {
	case "":
		return "has no name"
	case "include", "include_dir", "include_if_exists":
		return "is not a parameter, but would read another file; use custom_conf for that"
	}
	switch {
	case !parameterName.MatchString(name):
		return "is not a valid parameter name: use letters, digits and underscores, optionally after an extension's name and a dot"
	case strings.ContainsRune(value, 0):
		return "has a zero byte in its value"
	}
	return ""
}

// unquote reads what Quote wrote.
func unquote(v string) string {
	if found := commented.FindStringSubmatch(v); found != nil {
		v = found[1]
	}
	v = strings.TrimSuffix(strings.TrimPrefix(v, "'"), "'")
	return strings.NewReplacer(`\\`, `\`, `''`, `'`, `\n`, "\n", `\r`, "\r").Replace(v)
}
