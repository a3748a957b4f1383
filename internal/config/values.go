package config

import (
	"math"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// These functions read single values. Each accepts what Patroni accepts for the type, and returns false for anything
// else.

// readBool takes YAML's booleans and the words on, true, yes, 1 and their opposites in
// any case.
func readBool(t *yamltree.Node) (value, ok bool) {
	if !t.IsScalar() {
		return false, false
	}
	if t.Kind == yamltree.Bool {
		return t.Bool, true
	}
	switch strings.ToLower(strings.TrimSpace(t.Text)) {
	case "on", "true", "yes", "1":
		return true, true
	case "off", "false", "no", "0":
		return false, true
	}
	return false, false
}

// readText takes any scalar, as it was written.
func readText(t *yamltree.Node) (string, bool) {
	if !t.IsScalar() {
		return "", false
	}
	return t.Text, true
}

// readNumber takes numbers, and text that holds one. Booleans are no numbers.
func readNumber(t *yamltree.Node) (float64, bool) {
	if !t.IsScalar() || t.Kind == yamltree.Bool {
		return 0, false
	}
	s := t.Num
	if t.Kind == yamltree.String {
		s = strings.TrimSpace(t.Text)
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsInf(f, 0) || math.IsNaN(f) || strings.ContainsAny(s, "xX_pP") {
		return 0, false
	}
	return f, true
}

// readInt takes integers, and text that holds one. A fraction is cut off, as Python's
// int() does with numbers.
func readInt(t *yamltree.Node) (int64, bool) {
	if t != nil && t.Kind == yamltree.String {
		n, err := strconv.ParseInt(strings.TrimSpace(t.Text), 10, 64)
		return n, err == nil
	}
	f, ok := readNumber(t)
	if !ok || math.Abs(f) >= 1<<62 {
		return 0, false
	}
	if n, err := strconv.ParseInt(t.Num, 10, 64); err == nil {
		return n, true
	}
	return int64(f), true
}

// maxSeconds keeps durations far from the end of time.Duration.
const maxSeconds = 1e9

// readSeconds takes a number of seconds, fractions allowed, or a number with one of
// PostgreSQL's units of time (us, ms, s, min, h, d; case matters).
func readSeconds(t *yamltree.Node) (time.Duration, bool) {
	f, ok := readNumber(t)
	if !ok {
		var unit string
		if f, unit, ok = readUnit(t); !ok {
			return 0, false
		}
		factor, known := map[string]float64{"us": 1e-6, "ms": 1e-3, "s": 1, "min": 60, "h": 3600, "d": 86400}[unit]
		if !known {
			return 0, false
		}
		f *= factor
	}
	if math.Abs(f) > maxSeconds {
		return 0, false
	}
	return time.Duration(math.Round(f * float64(time.Second))), true
}

// readSize takes a number of bytes, or a number with one of PostgreSQL's units of
// memory (B, kB, MB, GB, TB; steps of 1024; case matters).
func readSize(t *yamltree.Node) (int64, bool) {
	if n, ok := readInt(t); ok {
		return n, true
	}
	if t == nil || t.Kind != yamltree.String {
		return 0, false
	}
	number, unit, _ := pgconf.CutSize(t.Text)
	f, ok := readNumber(yamltree.NewString(number, yamltree.Pos{}))
	if f *= float64(unit); !ok || unit == 0 || math.Abs(f) >= 1<<62 {
		return 0, false
	}
	return int64(f), true
}

func readUnit(t *yamltree.Node) (number float64, unit string, ok bool) {
	if t == nil || t.Kind != yamltree.String {
		return 0, "", false
	}
	s := strings.TrimSpace(t.Text)
	i := strings.LastIndexAny(s, "0123456789.")
	number, isNumber := readNumber(yamltree.NewString(s[:i+1], yamltree.Pos{}))
	return number, strings.TrimSpace(s[i+1:]), isNumber
}

// readStrings accepts a list of scalars, or one string with commas. As in environment variables, brackets and quotes
// around the parts are removed.
func readStrings(t *yamltree.Node) ([]string, bool) {
	if t.IsScalar() {
		return splitList(t.Text), true
	}
	return readLines(t)
}

// readLines takes a list of scalars, or one scalar as its only line.
func readLines(t *yamltree.Node) ([]string, bool) {
	if t.IsScalar() {
		return []string{t.Text}, true
	}
	if t.IsNull() || t.Kind != yamltree.List {
		return nil, false
	}
	out := make([]string, 0, len(t.List))
	for _, item := range t.List {
		s, ok := readText(item)
		if !ok {
			return nil, false
		}
		out = append(out, s)
	}
	return out, true
}

func splitList(s string) []string {
	s = strings.TrimSpace(s)
	if strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
		s = s[1 : len(s)-1]
	}
	var out []string
	for part := range strings.SplitSeq(s, ",") {
		if part = unquote(strings.TrimSpace(part)); part != "" {
			out = append(out, part)
		}
	}
	return out
}

// unquote removes one pair of quotes.
func unquote(s string) string {
	if len(s) >= 2 && (s[0] == '\'' || s[0] == '"') && s[len(s)-1] == s[0] {
		return s[1 : len(s)-1]
	}
	return s
}

// Address is a host and a port. Host is without brackets, and may be empty or * in an
// address to listen on.
type Address struct {
	Host string
	Port int
}

// String joins the two, with brackets around IPv6; "" for the zero Address.
func (a Address) String() string {
	if a == (Address{}) {
		return ""
	}
	return net.JoinHostPort(a.Host, strconv.Itoa(a.Port))
}

// readAddress splits host:port. With a defaultPort above 0 the port may be missing.
func readAddress(s string, defaultPort int) (Address, bool) {
	host, port, ok := splitPort(strings.TrimSpace(s), defaultPort)
	host = unbracket(host)
	if !ok || strings.ContainsAny(host, " /[]@") {
		return Address{}, false
	}
	return Address{Host: host, Port: port}, true
}

// readListen parses PostgreSQL's listen setting: hosts separated by commas, and a port, which defaults to PostgreSQL's.
// A bare number is rejected.
func readListen(s string) (Address, bool) {
	s = strings.TrimSpace(s)
	hosts, port, ok := splitPort(s, postgresPort)
	if _, err := strconv.Atoi(s); !ok || err == nil || s == "" {
		return Address{}, false
	}
	list := strings.Split(hosts, ",")
	for i, h := range list {
		list[i] = unbracket(strings.TrimSpace(h))
		if list[i] == "" && len(list) > 1 || strings.ContainsAny(list[i], " /[]@") {
			return Address{}, false
		}
		if _, err := netip.ParseAddr(list[i]); strings.Contains(list[i], ":") && err != nil {
			return Address{}, false // a host must not have its own port
		}
	}
	if strings.Contains(hosts, ":") {
		hosts = strings.Join(list, ",")
	} // otherwise keep it as written, like a server that Patroni started
	return Address{Host: hosts, Port: port}, true
}

const postgresPort = 5432

// splitPort removes the port from the end. The last part of an IPv6 address counts as a port only if the rest is a
// valid address too.
func splitPort(s string, defaultPort int) (host string, port int, ok bool) {
	host, text := s, ""
	if i := strings.LastIndexByte(s, ':'); i >= 0 && !strings.HasSuffix(s, "]") {
		host, text = s[:i], strings.TrimSpace(s[i+1:])
		last := host[strings.LastIndexByte(host, ',')+1:]
		if strings.Contains(last, ":") && !strings.Contains(last, "]") && net.ParseIP(strings.TrimSpace(last)) == nil {
			host, text = s, ""
		}
	}
	if text == "" && defaultPort > 0 && !strings.HasSuffix(s, ":") {
		return host, defaultPort, true
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, int(n), err == nil && n > 0
}

func unbracket(host string) string {
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		return host[1 : len(host)-1]
	}
	return host
}
