package logging

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// DefaultFormat is Patroni's line.
const DefaultFormat = "%(asctime)s %(levelname)s: %(message)s"

// Field is a field of a JSON record.
type Field struct {
	// Name is that of Python's attribute, As the key in the record.
	Name, As string
}

// factNames returns the supported attributes of Python's log records.
func factNames() []string {
	return []string{
		"asctime", "created", "filename", "funcName", "levelname", "levelno", "lineno", "message", "module", "msecs", "name",
		"pathname", "process", "processName", "relativeCreated", "thread", "threadName",
	}
}

// factsOf gives a record's attributes under Python's names.
func factsOf(r slog.Record, at, message string) map[string]any {
	from, _ := runtime.CallersFrames([]uintptr{r.PC}).Next()
	file := path.Base(from.File)
	number := map[string]int{"DEBUG": 10, "INFO": 20, "WARNING": 30, "ERROR": 40, "CRITICAL": 50}
	level := levelName(r.Level)
	return map[string]any{
		"asctime": at, "levelname": level, "levelno": number[level], "message": message,
		"name": component(r), "pathname": from.File, "filename": file, "module": strings.TrimSuffix(file, ".go"),
		"lineno": from.Line, "funcName": from.Function[strings.LastIndexByte(from.Function, '.')+1:],
		"created": float64(r.Time.UnixMicro()) / 1e6, "msecs": r.Time.Nanosecond() / 1e6, "relativeCreated": 0,
		"process": os.Getpid(), "processName": "regent", "thread": os.Getpid(), "threadName": "main",
	}
}

// template is the format of a plain line: literal texts that alternate with placeholders, with a text at each end.
type template struct {
	texts []string
	facts []placeholder
}

type placeholder struct{ name, verb string }

var placeholders = regexp.MustCompile(`%(?:%|\((\w*)\)([-#0 +]*\d*(?:\.\d+)?)([a-zA-Z]))`)

var errTemplate = errors.New("a % that is not part of a %(name)s")

// parse reads a template in Python's form.
func parse(format string) (template, error) {
	var t template
	text, rest := "", format
	for {
		at := placeholders.FindStringSubmatchIndex(rest)
		if at == nil {
			if strings.Contains(rest, "%") {
				return template{}, errTemplate
			}
			t.texts = append(t.texts, text+rest)
			return t, nil
		}
		before := rest[:at[0]]
		if strings.Contains(before, "%") {
			return template{}, errTemplate
		}
		text += before
		if at[2] < 0 { // %%
			text, rest = text+"%", rest[at[1]:]
			continue
		}
		name, flags, verb := rest[at[2]:at[3]], rest[at[4]:at[5]], rest[at[6]:at[7]]
		if !slices.Contains(factNames(), name) {
			return template{}, fmt.Errorf("%%(%s)%s, which no record has; there are: %s", name, verb, strings.Join(factNames(), ", "))
		}
		if !strings.Contains("eEfFgG", verb) || name != "created" {
			verb = "v"
		}
		t.texts, t.facts = append(t.texts, text), append(t.facts, placeholder{name: name, verb: "%" + flags + verb})
		text, rest = "", rest[at[1]:]
	}
}

// fill makes the line.
func (t template) fill(facts map[string]any) []byte {
	var b []byte
	for i, p := range t.facts {
		b = fmt.Appendf(append(b, t.texts[i]...), p.verb, facts[p.name])
	}
	return append(append(b, t.texts[len(t.texts)-1]...), '\n')
}

// CheckFormat validates a template.
func CheckFormat(format string) error {
	_, err := parse(format)
	return err
}

// FieldsOf returns the fields that a template names, for JSON records.
func FieldsOf(format string) []Field {
	var fields []Field
	for _, found := range placeholders.FindAllStringSubmatch(format, -1) {
		if slices.Contains(factNames(), found[1]) {
			fields = append(fields, Field{Name: found[1], As: found[1]})
		}
	}
	return fields
}

// CheckField validates the name of a field of a JSON record.
func CheckField(name string) error {
	if !slices.Contains(factNames(), name) {
		return fmt.Errorf("%s, which no record has; there are: %s", name, strings.Join(factNames(), ", "))
	}
	return nil
}
