package logging

import (
	"context"
	"log/slog"
	"slices"
	"time"
)

// handler is the slog.Handler of a Log. It stores attributes unformatted, because the log's format may change.
type handler struct {
	log   *Log
	added []addition
}

// addition is a group, or fields.
type addition struct {
	group string
	attrs []slog.Attr
}

// Enabled implements slog.Handler. It uses the lowest level of all components, because the component isn't known yet.
func (h *handler) Enabled(_ context.Context, l slog.Level) bool { return l >= h.log.lowest.Level() }

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{log: h.log, added: append(slices.Clip(h.added), addition{attrs: attrs})}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{log: h.log, added: append(slices.Clip(h.added), addition{group: name})}
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Time.IsZero() {
		r.Time = time.Now()
	}
	l := h.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.form.wants(r) || l.form.once && ctx.Value(repeated{}) != nil && r.Level < slog.LevelWarn {
		return nil
	}
	line, err := l.form.line(l.withoutSecrets(r), h.added)
	if err != nil {
		return err
	}
	if l.lost > 0 {
		note := slog.NewRecord(r.Time, slog.LevelError, "log lines were lost, because they could not be written in time", 0)
		note.AddAttrs(slog.Int("lines", l.lost))
		if text, err := l.form.line(note, nil); err == nil && l.offer(text) {
			l.lost = 0
		}
	}
	if !l.offer(line) {
		if l.lost == 0 && l.file != nil {
			l.file.say("its disk hangs; lines are dropped")
		}
		l.lost++
	}
	return nil
}
