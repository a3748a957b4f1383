package logging

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/ncruces/go-strftime"
)

// form holds the format of lines, and the levels that select them.
type form struct {
	min    slog.Level
	levels map[string]slog.Level
	once   bool
	json   bool
	fields []Field
	static []slog.Attr
	date   string
	plain  template
}

func newForm(o Options) *form {
	f := &form{
		min: Level(o.Level), levels: map[string]slog.Level{}, once: o.Once,
		json: o.JSON, fields: o.Fields, static: o.Static, date: o.DateFormat,
	}
	for name, level := range o.Levels {
		f.levels[name] = Level(level)
	}
	var err error
	if f.plain, err = parse(o.Format); err != nil || o.Format == "" {
		f.plain, _ = parse(DefaultFormat) // DefaultFormat is valid
	}
	return f
}

// lowest is the least important level of any component.
func (f *form) lowest() slog.Level {
	lowest := f.min
	for _, l := range f.levels {
		lowest = min(lowest, l)
	}
	return lowest
}

// wants reports whether the record's level is enabled for its component.
func (f *form) wants(r slog.Record) bool {
	if len(f.levels) == 0 {
		return r.Level >= f.min
	}
	for name := component(r); name != ""; name = parent(name) {
		if level, ok := f.levels[name]; ok {
			return r.Level >= level
		}
	}
	return r.Level >= f.min
}

func (f *form) line(r slog.Record, added []addition) ([]byte, error) {
	if f.json {
		return f.object(r, added)
	}
	var b strings.Builder
	b.WriteString(oneLine(r.Message))
	group := ""
	for _, a := range added {
		if a.group != "" {
			group += a.group + "."
		}
		for _, attr := range a.attrs {
			field(&b, group, attr)
		}
	}
	r.Attrs(func(a slog.Attr) bool {
		field(&b, group, a)
		return true
	})
	return f.plain.fill(factsOf(r, f.time(r.Time), b.String())), nil
}

// object formats a record for a JSON log.
func (f *form) object(r slog.Record, added []addition) ([]byte, error) {
	var b bytes.Buffer
	o := &slog.HandlerOptions{Level: r.Level}
	static := f.static
	if len(f.fields) > 0 {
		static = nil // they are already among the fields
		o.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && (a.Key == slog.MessageKey || a.Key == slog.LevelKey || a.Key == slog.TimeKey) {
				return slog.Attr{}
			}
			return a
		}
	}
	h := slog.NewJSONHandler(&b, o).WithAttrs(static)
	for _, a := range added {
		if a.group != "" {
			h = h.WithGroup(a.group)
		}
		h = h.WithAttrs(a.attrs)
	}
	if err := h.Handle(context.Background(), r); err != nil {
		return nil, fmt.Errorf("write log record: %w", err)
	}
	if len(f.fields) == 0 {
		return b.Bytes(), nil
	}
	return f.named(r, b.Bytes())
}

// named puts the configured fields before the record's own.
func (f *form) named(r slog.Record, own []byte) ([]byte, error) {
	facts := factsOf(r, f.time(r.Time), r.Message)
	attrs := make([]slog.Attr, 0, len(f.fields)+len(f.static))
	for _, field := range f.fields {
		attrs = append(attrs, slog.Any(field.As, facts[field.Name]))
	}
	out := []byte{'{'}
	for _, a := range append(attrs, f.static...) {
		pair, err := json.Marshal(map[string]any{a.Key: a.Value.Any()})
		if err != nil {
			return nil, fmt.Errorf("write field %s of a log record: %w", a.Key, err)
		}
		out = append(append(out, pair[1:len(pair)-1]...), ',')
	}
	if own = own[1:]; own[0] == '}' {
		out = out[:len(out)-1]
	}
	return append(out, own...), nil
}

func (f *form) time(t time.Time) string {
	if f.date != "" {
		return strftime.Format(f.date, t)
	}
	return t.Format("2006-01-02 15:04:05,000")
}

func field(b *strings.Builder, group string, a slog.Attr) {
	v := a.Value.Resolve()
	if v.Kind() == slog.KindGroup {
		if a.Key != "" {
			group += a.Key + "."
		}
		for _, x := range v.Group() {
			field(b, group, x)
		}
		return
	}
	if a.Equal(slog.Attr{}) {
		return
	}
	if v.Kind() == slog.KindDuration {
		v = slog.DurationValue(readable(v.Duration()))
	}
	text := v.String()
	if text == "" || strings.ContainsAny(text, " \"=") || strings.ContainsFunc(text, unicode.IsControl) {
		text = strconv.Quote(text)
	}
	fmt.Fprintf(b, " %s%s=%s", group, a.Key, text)
}

// readable keeps three significant digits, and whole seconds.
func readable(d time.Duration) time.Duration {
	unit := time.Second
	for unit > 1 && d.Abs() < 100*unit {
		unit /= 10
	}
	return d.Round(unit)
}

// oneLine keeps external text, such as a setting's name, from looking like a separate log line.
func oneLine(text string) string {
	if !strings.ContainsFunc(text, unicode.IsControl) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if unicode.IsControl(r) {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
			continue
		}
		b.WriteRune(r)
	}
	return b.String()
}

func levelName(l slog.Level) string {
	switch {
	case l >= LevelCritical:
		return "CRITICAL"
	case l >= slog.LevelError:
		return "ERROR"
	case l >= slog.LevelWarn:
		return "WARNING"
	case l >= slog.LevelInfo:
		return "INFO"
	default:
		return "DEBUG"
	}
}
