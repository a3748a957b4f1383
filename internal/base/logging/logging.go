// Package logging formats and writes the agent's log.
//
// The format is either Patroni's line, which monitoring greps, with the structured fields after the message, or one
// JSON object per line. The destination is stderr or a rotated file. Both can change while the log is in use, and a
// hanging destination doesn't block the callers.
package logging

import (
	"context"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"sync"

	"github.com/pgregent/regent/internal/base/scrub"
)

// Options hold the log section of a member's file. The zero value logs INFO and above to stderr.
type Options struct {
	// Level is one of Python's level names; an unknown one counts as INFO.
	Level string
	// Levels sets the levels of single components; see Components.
	Levels map[string]string
	// JSON selects one JSON object per line, with the given Fields. The default fields are time, level and msg. A record's
	// own attributes follow them.
	JSON   bool
	Fields []Field
	// Static fields are in every JSON record.
	Static []slog.Attr
	// Format is the template of a plain line in Python's form; empty: DefaultFormat.
	Format string
	// DateFormat is strftime's; empty: 2006-01-02 15:04:05,000.
	DateFormat string
	// Once suppresses a status line that repeats the previous one.
	Once bool

	// Dir is where patroni.log is; empty: stderr. The directory must exist.
	Dir string
	// Mode is the permissions of the files; 0: what the process's umask leaves.
	Mode fs.FileMode
	// A file is rotated at Size bytes, and Keep rotated files are kept. If either is 0, the file is never rotated.
	Size int64
	Keep int
	// Queue is how many lines are buffered while the disk or the reader of stderr hangs. Further lines are dropped. With
	// 0, logging to stderr blocks.
	Queue int
}

// LevelCritical is for the few lines that Patroni logs as CRITICAL, and that monitoring looks for.
const LevelCritical = slog.LevelError + 4

// Level reads one of Python's level names; an unknown one counts as INFO.
func Level(name string) slog.Level {
	switch strings.ToUpper(name) {
	case "DEBUG":
		return slog.LevelDebug
	case "WARN", "WARNING":
		return slog.LevelWarn
	case "ERROR", "FATAL", "CRITICAL":
		return slog.LevelError
	default:
		return slog.LevelInfo
	}
}

// Log is the log of an agent's components. Create it with Open.
type Log struct {
	*slog.Logger
	stderr *output
	lowest slog.LevelVar // of all components

	secrets scrub.Scrubber

	mu   sync.Mutex // guards the rest, and keeps lines whole
	form *form
	file *file // nil: stderr
	lost int   // lines dropped since the last one that was written
}

// Open opens a log. If its file is unusable, that is reported on stderr, and the lines go there.
func Open(stderr io.Writer, o Options) *Log {
	l := &Log{stderr: &output{w: stderr}}
	l.Logger = slog.New(&handler{log: l})
	l.Reload(o)
	return l
}

// Reload applies new options, also to existing loggers. It always reopens the file, as tools like logrotate expect.
func (l *Log) Reload(o Options) {
	next := newForm(o)
	l.mu.Lock()
	defer l.mu.Unlock()
	former := l.file
	l.form, l.file = next, nil
	l.lowest.Set(next.lowest())
	l.stderr.buffer(o.Queue)
	if o.Dir != "" {
		l.file = openFile(o, l.stderr, former)
	}
	if former != nil {
		former.end()
	}
}

func (l *Log) offer(line []byte) bool {
	if l.file != nil {
		return l.file.offer(line)
	}
	return l.stderr.offer(line)
}

// Close waits briefly for the buffered lines to be written. Later lines go to stderr, unbuffered.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		l.file.end()
		l.file.wait()
		l.file = nil
	}
	l.stderr.buffer(0)
}

// InFile reports whether lines go to a file, where a user who starts the agent by hand doesn't see them.
func (l *Log) InFile() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file != nil
}

type repeated struct{}

// Repeated returns a context that marks a log line as a repeat of the previous one.
func Repeated(ctx context.Context) context.Context { return context.WithValue(ctx, repeated{}, true) }
