package guard

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
)

// asyncWriter ensures that fencing never waits for the log's disk. A goroutine writes the lines. If it cannot keep up,
// lines are dropped and counted.
type asyncWriter struct {
	to      io.Writer
	lines   chan []byte
	dropped atomic.Int64
	ended   chan struct{}
}

func newAsyncWriter(to io.Writer) *asyncWriter {
	return &asyncWriter{to: to, lines: make(chan []byte, 256), ended: make(chan struct{})}
}

// Write never blocks and never fails.
func (w *asyncWriter) Write(line []byte) (int, error) {
	select {
	case w.lines <- append([]byte(nil), line...):
	default:
		w.dropped.Add(1)
	}
	return len(line), nil
}

// run writes until close.
func (w *asyncWriter) run() {
	defer close(w.ended)
	for line := range w.lines {
		if n := w.dropped.Swap(0); n > 0 {
			_, _ = fmt.Fprintf(w.to, "level=WARN msg=\"log lines dropped\" count=%d\n", n)
		}
		// A failure to write the log cannot be reported anywhere, and nothing depends on the log.
		_, _ = w.to.Write(line)
	}
}

// close waits until everything is written. No Write may follow.
func (w *asyncWriter) close() {
	close(w.lines)
	<-w.ended
}

// openLog returns where the keeper logs to.
func openLog(path string) (*os.File, error) {
	if path == "" {
		return os.Stderr, nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil { // PostgreSQL must not be left without a keeper for that
		return os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	}
	return f, nil
}

func newLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, nil)).With("pid_keeper", os.Getpid())
}
