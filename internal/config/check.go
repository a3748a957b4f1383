package config

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// checker checks a tree against the table of keys. It reports keys that are unknown, have the wrong type, are out of
// bounds or have no effect.
type checker struct {
	index *keyIndex
	// prefix goes in front of paths in messages: "bootstrap.dcs." or nothing.
	prefix   string
	problems []Problem
	lost     []misplacedKeys
	// skip leaves out paths that are reported elsewhere.
	skip func(path string) bool
}

func (c *checker) add(at yamltree.Pos, sev Severity, path, value, message, hint string) {
	p := problemAt(at, sev, c.prefix+path, message, hint)
	p.Value = value
	c.problems = append(c.problems, p)
}

func (c *checker) section(path string, t *yamltree.Node) {
	var above *yamltree.Entry // the previous section, to which a wrongly indented key may belong
	for i := range t.Keys {
		e := &t.Keys[i]
		full := yamltree.JoinPath(path, e.Key)
		if c.skip != nil && c.skip(full) {
			above = nil
			continue
		}
		row, known := c.index.find(path, e.Key)
		holds := row.typ == tSection || row.typ == tSettings || row.typ == tFree
		switch {
		case !known && isMethod(path, e, t):
			continue
		case !known:
			c.unknown(path, e, above)
		case e.Value.IsNull():
			if holds {
				above = e
			}
		default:
			above = nil
			if holds {
				above = e
			}
			c.value(row, full, e)
		}
	}
}

// isMethod reports whether a key of the bootstrap or postgresql section is the mapping
// of a custom method: one with a command, or one that is named as a method.
func isMethod(path string, e *yamltree.Entry, section *yamltree.Node) bool {
	if !e.Value.IsMap() {
		return false
	}
	var named []string
	switch path {
	case "bootstrap":
		named, _ = readStrings(section.Get("method"))
	case "postgresql":
		named, _ = readStrings(section.Get("create_replica_methods"))
	default:
		return false
	}
	return e.Value.Get("command") != nil || slices.Contains(named, e.Key)
}

func (c *checker) unknown(path string, e *yamltree.Entry, above *yamltree.Entry) {
	if section, empty := c.sectionFor(path, above, e.Key); section != "" {
		c.noteMisplaced(path, e, section, empty)
		return
	}
	if row, ok := c.index.row(yamltree.JoinPath(path,
		"parameters")); ok && row.typ == tSettings && e.Value.IsScalar() && isServerSetting(e.Key) {
		c.add(e.Pos, Warning, yamltree.JoinPath(path, e.Key), "", "is a setting of PostgreSQL, which has no effect here",
			"did you mean `"+c.prefix+yamltree.JoinPath(row.path, e.Key)+"`?")
		return
	}
	p := problemAt(e.Pos, Notice, c.prefix+yamltree.JoinPath(path, e.Key), "is unknown and ignored", c.suggest(path, e))
	p.kind = unknownKey
	c.problems = append(c.problems, p)
}

func (c *checker) value(row key, full string, e *yamltree.Entry) {
	shown := e.Value.Display()
	if row.typ == tSecret {
		shown = hidden
	}
	if message, hint := conform(row, e.Value); message != "" {
		sev := Warning
		if row.typ == tSection || row.fatal {
			sev = Error
		}
		if e.Value.Kind >= yamltree.List {
			shown = ""
		}
		c.add(e.Value.Pos, sev, full, shown, message, hint)
		bounds := row.limits
		row.limits = nil
		if still, _ := conform(row, e.Value); still != "" {
			c.problems[len(c.problems)-1].kind = wrongKind
		} else if def, ok := readNumber(yamltree.NewString(row.def, yamltree.Pos{})); bounds != nil && ok && def != bounds.lo {
			c.problems[len(c.problems)-1].kind = replaced
		}
		return
	}
	switch {
	case row.env != "" && e.Value.IsScalar() && unfilled(row, e.Value.Text):
		c.add(e.Value.Pos, Warning, full, shown, "has a variable that is never expanded", "write the value, or set "+envPrefix+row.env)
	case row.typ == tSection:
		c.section(full, e.Value)
	case row.typ == tSettings:
		c.settings(full, e.Value)
	}
	if row.status == notYet && !isDefault(row, e.Value) {
		p := problemAt(e.Pos, Warning, c.prefix+full, "has no effect: "+row.doc, "remove it, or don't count on it")
		p.kind = notHonoured
		c.problems = append(c.problems, p)
	}
}

// settings checks a mapping of PostgreSQL's settings: scalars only.
func (c *checker) settings(path string, t *yamltree.Node) {
	for _, e := range t.Keys {
		if !e.Value.IsNull() && !e.Value.IsScalar() {
			c.add(e.Value.Pos, Warning, path+"."+e.Key, "", "is "+e.Value.Kind.String()+", not a single value; it is ignored",
				"write it as one string, with commas inside if PostgreSQL wants a list")
		}
	}
}

// isDefault reports whether the value equals the default. Such a value gets no notice.
func isDefault(row key, t *yamltree.Node) bool {
	switch row.typ {
	case tBool:
		b, ok := readBool(t)
		def, _ := readBool(yamltree.NewString(row.def, yamltree.Pos{}))
		return ok && b == def
	case tStrings:
		s, ok := readStrings(t)
		return ok && strings.Join(s, ",") == row.def
	case tSeconds, tInt, tSize:
		a, okA := readNumber(t)
		b, okB := readNumber(yamltree.NewString(row.def, yamltree.Pos{}))
		return okA && okB && a == b
	case tEnum, tString:
		s, ok := readText(t)
		return ok && strings.EqualFold(s, row.def)
	}
	return false
}

// conform returns what is wrong with a value's form, and a hint. The message is empty if the value is fine.
func conform(row key, t *yamltree.Node) (message, hint string) {
	ok := true
	switch row.typ {
	case tString, tPath, tSecret, tScalar:
		if ok = t.IsScalar(); !ok {
			return "is " + t.Kind.String() + ", not a single value", "write one word or one quoted string"
		}
	case tBool:
		if _, ok = readBool(t); !ok {
			return "is not a boolean", "write true or false"
		}
	case tInt, tSize, tSeconds:
		return conformNumber(row, t)
	case tAddr, tConnect, tListen:
		return conformAddress(row, t)
	case tStrings, tLines:
		if _, ok = readLines(t); !ok {
			return "is not a list of strings", "write each item on a line of its own, beginning with `- `"
		}
	case tOptions:
		if _, ok = readOptions(t); !ok {
			return "is not a list of options", "write each option on a line of its own: `- flag`, or `- name: value`"
		}
	case tSettings, tSection:
		if t.Kind == yamltree.List {
			return "is a list, not a mapping", "write `key: value` lines below it, without dashes"
		}
		if !t.IsMap() {
			return "is " + t.Kind.String() + ", not a mapping", "write `key: value` lines below it, indented deeper"
		}
	case tEnum:
		if _, ok = readEnum(row, t); !ok {
			return "is not a value of this setting", "use one of: " + strings.Join(row.enum, ", ")
		}
	}
	return "", ""
}

func conformNumber(row key, t *yamltree.Node) (message, hint string) {
	var n float64
	var ok bool
	switch row.typ {
	case tInt:
		var i int64
		i, ok = readInt(t)
		n, hint = float64(i), "write a whole number"
	case tSize:
		var i int64
		i, ok = readSize(t)
		n, hint = float64(i), "write a number of bytes, or a number with kB, MB, GB"
	default:
		d, isTime := readSeconds(t)
		n, ok, hint = d.Seconds(), isTime, "write a number of seconds, or a number with ms, s, min, h"
	}
	if !ok {
		return "is not a number of this kind", hint + defaultNote(row)
	}
	if l := row.limits; !l.allow(n) {
		if l.hi >= 1<<62 {
			return fmt.Sprintf("is too small, it must be at least %s", plainNumber(l.lo)), strings.TrimPrefix(defaultNote(row), "; ")
		}
		return fmt.Sprintf("is out of bounds, it must be between %s and %s", plainNumber(l.lo), plainNumber(l.hi)),
			strings.TrimPrefix(defaultNote(row), "; ")
	}
	return "", ""
}

func plainNumber(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

func defaultNote(row key) string {
	if row.def == "" {
		return ""
	}
	return "; until then the default " + row.def + " is used"
}

func conformAddress(row key, t *yamltree.Node) (message, hint string) {
	s, ok := readText(t)
	if ok {
		port := 0
		if row.typ == tConnect {
			port = 1 // a placeholder; the port of listen will be used
		}
		_, ok = readAddress(s, port)
		if row.typ == tListen {
			_, ok = readListen(s)
		}
	}
	if ok {
		return "", ""
	}
	if t.Kind == yamltree.Int && strings.Contains(t.Text, ":") {
		return "is read as a number (YAML takes a:b as minutes and seconds)", "put it in quotes"
	}
	if row.typ == tListen {
		return "is not of the form host[,host...][:port]", "for example 0.0.0.0:5432"
	}
	return "is not of the form host:port", "for example 10.0.0.1:8008; IPv6 addresses stand in brackets"
}

// readEnum returns the table's word for a value. YAML has already turned "on" and "off" into booleans.
func readEnum(row key, t *yamltree.Node) (string, bool) {
	s, ok := readText(t)
	if !ok {
		return "", false
	}
	candidates := []string{s}
	if b, isBool := readBool(t); isBool {
		if b {
			candidates = append(candidates, "on", "true")
		} else {
			candidates = append(candidates, "off", "false")
		}
	}
	for _, c := range candidates {
		for _, word := range row.enum {
			if strings.EqualFold(c, word) {
				return word, true
			}
		}
	}
	return "", false
}

var variableMark = regexp.MustCompile(`\$\{[A-Za-z_][A-Za-z_0-9]*(:?[-?+][^}]*)?\}`)

// unfilled reports whether a value has a variable that a shell or Docker Compose should have expanded. A secret may
// legitimately contain such characters.
func unfilled(row key, s string) bool {
	found := variableMark.FindString(s)
	return found != "" && (row.typ != tSecret || found == s)
}
