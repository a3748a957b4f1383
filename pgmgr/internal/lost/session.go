package lost

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
)

// SingleUser runs postgres --single in a database, with further settings.
type SingleUser func(ctx context.Context, database string, settings []string, stdin io.Reader, stdout, stderr io.Writer) error

// readerSettings come on top of those of every single-user session.
var readerSettings = []string{
	// pg_rewind must find the pages on which a read sets hint bits, whatever the configuration says now.
	"wal_log_hints=on", "full_page_writes=on",
	// A large cache takes long to set up.
	"shared_buffers=16MB", "huge_pages=off", "work_mem=64MB",
	// A prepared transaction keeps its locks.
	"lock_timeout=1s",
	// Read only the given rows, and evaluate no check constraint.
	"enable_seqscan=off", "enable_tidscan=on", "constraint_exclusion=off",
	"timezone=GMT", "lc_monetary=C", // GMT needs no time zone files
	// The summary quotes the errors.
	"log_min_messages=error", "log_min_error_statement=panic", "log_error_verbosity=terse", "log_line_prefix=",
	"log_checkpoints=off", "log_statement=none", "log_duration=off", "log_min_duration_statement=-1",
}

// query is a transaction of statements that copy rows to standard output. Each row must begin with a digit, and no
// statement may have a line break.
type query struct {
	statements iter.Seq[string]
	to         io.Writer

	// rows and size count the whole rows that were written. done is set if they are all.
	rows int
	size int64
	done bool
}

// The marks are lines that say where a query's rows begin, and that it has succeeded.
const (
	prompt    = "backend> "
	markBegin = "begin"
	markDone  = "done"
)

// run runs the queries in one session. A failed one doesn't affect the others. PostgreSQL's messages may quote values, so
// they go only to messages.
func (s SingleUser) run(ctx context.Context, database string, messages io.Writer, queries ...*query) error {
	in, script := io.Pipe() // the statements may have a hundred megabytes
	var writer sync.WaitGroup
	writer.Go(func() { script.CloseWithError(writeScript(script, queries)) })
	defer writer.Wait()
	defer in.CloseWithError(errEnough)
	out := &answers{waiting: queries}
	err := s(ctx, database, readerSettings, in, out, &withoutLog{to: messages})
	if out.err != nil {
		return out.err
	}
	return err
}

func writeScript(to io.Writer, queries []*query) error {
	w := bufio.NewWriter(to) // it keeps the first error
	for _, q := range queries {
		_, _ = fmt.Fprintf(w, "COPY (SELECT '%s') TO STDOUT;\nBEGIN;\n", markBegin)
		for statement := range q.statements {
			if _, err := w.WriteString(statement + ";\n"); err != nil {
				return err
			}
		}
		_, _ = fmt.Fprintf(w, "COPY (SELECT '%s') TO STDOUT;\nROLLBACK;\n", markDone)
	}
	return w.Flush()
}

// withoutLog drops the messages of the level LOG, which log_min_messages can't. Those of pgaudit or auto_explain would push
// the errors out of the summary.
type withoutLog struct {
	to io.Writer
	// start is the beginning of the current line, for as long as it is too short to tell.
	start         []byte
	inLine, drops bool
}

func (w *withoutLog) Write(p []byte) (int, error) {
	const level = "LOG:"
	for part := range bytes.Lines(p) {
		ends := part[len(part)-1] == '\n'
		if !w.inLine {
			if w.start = append(w.start, part...); len(w.start) < len(level) && !ends {
				break
			}
			part, w.start = w.start, nil
			w.drops = bytes.HasPrefix(part, []byte(level)) || w.drops && part[0] == '\t' // a message's further lines are indented
		}
		w.inLine = !ends
		if w.drops {
			continue
		}
		if _, err := w.to.Write(part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// answers splits the output of a session among its queries. It buffers no row, because one may have a gigabyte.
type answers struct {
	waiting []*query
	current *query
	// row is how much of the current row is written. other is the current line, if it is not a row.
	row   int64
	other []byte
	err   error
}

func (a *answers) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if a.row == 0 && (a.current == nil || len(a.other) > 0 || rest[0] < '0' || rest[0] > '9') {
			a.outside(rest[0])
			rest = rest[1:]
			continue
		}
		n := bytes.IndexByte(rest, '\n') + 1
		if n == 0 {
			n = len(rest)
		}
		if _, a.err = a.current.to.Write(rest[:n]); a.err != nil {
			return 0, a.err
		}
		a.row += int64(n)
		if rest[n-1] == '\n' {
			a.current.rows++
			a.current.size, a.row = a.current.size+a.row, 0
		}
		rest = rest[n:]
	}
	return len(p), nil
}

// outside takes a byte of a prompt, a mark or the greeting.
func (a *answers) outside(b byte) {
	switch a.other = append(a.other, b); {
	case string(a.other) == markBegin+"\n" && len(a.waiting) > 0:
		a.current, a.waiting = a.waiting[0], a.waiting[1:]
	case string(a.other) == markDone+"\n" && a.current != nil:
		a.current.done, a.current = true, nil
	case string(a.other) != prompt && b != '\n':
		return
	}
	a.other = a.other[:0]
}

// identifier quotes a name on one line. Its bytes stay in the database's encoding, where none above 127 is special.
func identifier(name string) string {
	name = strings.ReplaceAll(name, `"`, `""`)
	if escaped := escape(name, `\%04X`, special); escaped != name {
		return `U&"` + escaped + `"`
	}
	return `"` + name + `"`
}

// literal quotes a string on one line.
func literal(s string) string {
	return "E'" + escape(s, `\%03o`, func(b byte) bool { return special(b) || b == '\'' }) + "'"
}

func special(b byte) bool { return b < ' ' || b == '\\' }

func escape(s, format string, needed func(byte) bool) string {
	var out strings.Builder
	for _, b := range []byte(s) {
		if needed(b) {
			fmt.Fprintf(&out, format, b)
		} else {
			out.WriteByte(b)
		}
	}
	return out.String()
}
