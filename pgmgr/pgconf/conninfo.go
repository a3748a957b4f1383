package pgconf

import (
	"fmt"
	"strings"
)

// Conninfo is a libpq connection string as an ordered list of keywords.
type Conninfo []Setting

// Setting is a name and a value, of a connection string or a configuration file.
type Setting struct{ Name, Value string }

// Add appends a keyword unless its value is empty: libpq then uses its default.
func (c Conninfo) Add(name, value string) Conninfo {
	if value == "" {
		return c
	}
	return append(c, Setting{name, value})
}

// String prints the keyword/value form. Empty values and those with blanks,
// quotes or backslashes are quoted.
func (c Conninfo) String() string {
	parts := make([]string, len(c))
	for i, s := range c {
		parts[i] = s.Name + "=" + quoteConninfo(s.Value)
	}
	return strings.Join(parts, " ")
}

// quoteConninfo quotes a value as libpq's connection strings want it.
func quoteConninfo(v string) string {
	if v != "" && !strings.ContainsAny(v, " \t\r\n\v\f'\\=") {
		return v
	}
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(v) + "'"
}

// ParseConninfo reads the keyword/value form, as PostgreSQL shows it. It is not
// for URIs.
func ParseConninfo(s string) (map[string]string, error) {
	out := map[string]string{}
	for {
		s = strings.TrimLeft(s, " \t\r\n\v\f")
		if s == "" {
			return out, nil
		}
		name, rest, ok := strings.Cut(s, "=")
		if !ok {
			return nil, fmt.Errorf("parse conninfo: %q has no value", s)
		}
		value, rest, err := conninfoValue(strings.TrimLeft(rest, " \t\r\n\v\f"))
		if err != nil {
			return nil, err
		}
		out[strings.TrimSpace(name)] = value
		s = rest
	}
}

// conninfoValue reads one value, quoted or not, and returns what follows it.
func conninfoValue(s string) (value, rest string, err error) {
	var b strings.Builder
	quoted := strings.HasPrefix(s, "'")
	if quoted {
		s = s[1:]
	}
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '\\' && i+1 < len(s):
			i++
			b.WriteByte(s[i])
		case quoted && c == '\'':
			return b.String(), s[i+1:], nil
		case !quoted && strings.IndexByte(" \t\r\n\v\f", c) >= 0:
			return b.String(), s[i:], nil
		default:
			b.WriteByte(c)
		}
	}
	if quoted {
		return "", "", fmt.Errorf("parse conninfo: quote isn't closed")
	}
	return b.String(), "", nil
}

// EscapePgPass escapes a field of a password file.
func EscapePgPass(v string) string {
	return strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(v)
}
