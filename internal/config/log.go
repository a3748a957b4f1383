package config

import (
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/config/yamltree"
)

func decodeLog(t *yamltree.Node) logging.Options {
	r := reader{localIndex, t, "log"}
	o := logging.Options{
		Level:      r.word("level"),
		JSON:       r.word("type") == "json",
		DateFormat: r.text("dateformat"),
		Once:       r.boolean("deduplicate_heartbeat_logs"),
		Dir:        r.text("dir"),
		Size:       r.number("file_size"),
		Keep:       int(r.number("file_num")),
		Queue:      int(r.number("max_queue_size")),
		Levels:     map[string]string{},
	}
	switch o.Level {
	case "WARN":
		o.Level = "WARNING"
	case "FATAL":
		o.Level = "CRITICAL"
	}
	o.Mode, _ = readMode(t.Get("mode"))
	if o.JSON {
		o.Fields, _ = readFields(t.Get("format"))
	} else if format := str(t.Get("format"), ""); logging.CheckFormat(format) == nil {
		o.Format = format
	}
	for _, e := range entries(t.Get("static_fields")) {
		o.Static = append(o.Static, slog.Any(e.Key, goValue(e.Value)))
	}
	for _, e := range entries(t.Get("loggers")) {
		if level, ok := readLevel(e.Value); ok {
			o.Levels[e.Key] = level
		}
	}
	return o
}

// entries are a mapping's pairs whose value is a scalar.
func entries(t *yamltree.Node) []yamltree.Entry {
	return slices.DeleteFunc(slices.Clone(t.Entries()), func(e yamltree.Entry) bool { return !e.Value.IsScalar() })
}

// goValue is a scalar as a value of Go.
func goValue(t *yamltree.Node) any {
	switch t.Kind {
	case yamltree.Bool:
		return t.Bool
	case yamltree.Int:
		if n, err := strconv.ParseInt(t.Num, 10, 64); err == nil {
			return n
		}
	case yamltree.Float:
		if f, ok := readNumber(t); ok {
			return f
		}
	}
	return t.Text
}

func readLevel(t *yamltree.Node) (string, bool) {
	row, _ := localIndex.row("log.level")
	return readEnum(row, t)
}

// readMode takes permissions as YAML reads 0640, or as text.
func readMode(t *yamltree.Node) (fs.FileMode, bool) {
	if t.IsNull() {
		return 0, true
	}
	text, base := t.Num, 10
	if t.Kind == yamltree.String {
		text, base = strings.TrimPrefix(strings.TrimSpace(t.Text), "0o"), 8
	}
	n, err := strconv.ParseUint(text, base, 32)
	if err != nil || n > 0o777 {
		return 0, false
	}
	return fs.FileMode(n), true
}

// readFields takes the fields of JSON records: names, pairs of name and key, or a plain line's template.
func readFields(t *yamltree.Node) (fields []logging.Field, bad []string) {
	add := func(name, as string) {
		if err := logging.CheckField(name); err != nil {
			bad = append(bad, err.Error())
			return
		}
		fields = append(fields, logging.Field{Name: name, As: as})
	}
	switch {
	case t.IsNull():
		return nil, nil
	case t.IsScalar():
		if err := logging.CheckFormat(t.Text); err != nil {
			return nil, []string{err.Error()}
		}
		return logging.FieldsOf(t.Text), nil
	}
	for _, e := range entries(t) {
		add(e.Key, e.Value.Text)
	}
	for _, item := range t.List {
		if item.IsScalar() {
			add(item.Text, item.Text)
		}
		for _, e := range entries(item) {
			add(e.Key, e.Value.Text)
		}
	}
	return fields, bad
}

// log makes the checks of the log section that the table of keys can't express.
func (v *validator) log() {
	t := v.root.Get("log")
	format := t.Get("format")
	switch {
	case v.c.Log.JSON:
		if _, bad := readFields(format); len(bad) > 0 {
			v.add(Warning, "log.format", "names "+strings.Join(bad, "; "), "")
		}
	case !format.IsNull() && !format.IsScalar():
		v.add(Warning, "log.format", "is "+format.Kind.String()+", which applies only with `type: json`",
			"write a template, such as \""+logging.DefaultFormat+"\"")
	case !format.IsNull():
		if err := logging.CheckFormat(format.Text); err != nil {
			v.add(Warning, "log.format", "has "+err.Error(), "until then \""+logging.DefaultFormat+"\" is used")
		}
	}
	if len(entries(t.Get("static_fields"))) > 0 && !v.c.Log.JSON {
		v.add(Warning, "log.static_fields", "applies only with `type: json`", "remove it, or log in JSON")
	}
	if _, ok := readMode(t.Get("mode")); !ok {
		v.add(Warning, "log.mode", "is not a file mode; it is ignored", "write four digits, such as 0640")
	}
	for _, e := range entries(t.Get("loggers")) {
		v.logger(e)
	}
}

// logger checks the level of a component. A component that Regent doesn't have logs nothing. That is harmless if the
// setting was meant to quieten one of Patroni's libraries.
func (v *validator) logger(e yamltree.Entry) {
	path := "log.loggers." + e.Key
	level, ok := readLevel(e.Value)
	known := slices.Contains(logging.Components(), e.Key)
	ours := e.Key == "patroni" || strings.HasPrefix(e.Key, "patroni.")
	severity, message, hint := Warning, "", ""
	switch {
	case !ok:
		message, hint = "is not a log level", "use one of: DEBUG, INFO, WARNING, ERROR"
	case !known && (ours || logging.Level(level) < slog.LevelWarn):
		severity, message, hint = Notice, "is not a component of Regent; it is ignored", "there are: "+
			strings.Join(logging.Components(), ", ")
	default:
		return
	}
	v.problems = append(v.problems, problemWith(e.Value, severity, path, message, hint))
}
