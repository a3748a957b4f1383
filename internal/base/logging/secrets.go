package logging

import (
	"log/slog"

	"github.com/pgregent/regent/internal/base/scrub"
)

// Secrets returns the scrubber that hides secrets in every line. Code that reads a configuration adds its secrets
// there.
func (l *Log) Secrets() *scrub.Scrubber { return &l.secrets }

// withoutSecrets removes secrets from a record. Learned secrets are not searched for in the message: that text is
// Regent's own, monitoring greps it, and a password may be a common word.
func (l *Log) withoutSecrets(r slog.Record) slog.Record {
	clean := slog.NewRecord(r.Time, r.Level, scrub.Words(r.Message), r.PC)
	r.Attrs(func(a slog.Attr) bool {
		clean.AddAttrs(l.cleanAttr(a))
		return true
	})
	return clean
}

func (l *Log) cleanAttr(a slog.Attr) slog.Attr {
	switch v := a.Value.Resolve(); v.Kind() {
	case slog.KindGroup:
		var group []slog.Attr
		for _, member := range v.Group() {
			group = append(group, l.cleanAttr(member))
		}
		a.Value = slog.GroupValue(group...)
	case slog.KindString, slog.KindAny:
		text := v.String()
		if clean := l.secrets.Text(text); clean != text {
			a.Value = slog.StringValue(clean)
		}
	default: // numbers and times
	}
	return a
}
