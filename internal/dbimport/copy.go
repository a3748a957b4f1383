package dbimport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	// freezeFrom is the size from which FREEZE saves more than the TRUNCATE costs that it needs.
	freezeFrom = 1 << 20
	// rangePages is the least size of a range. Ranges can't be frozen, because only one transaction may do that to a table.
	rangePages = 256 << 20 / 8192
)

// worker is a session on each side.
type worker struct{ src, dst *conn }

// jobs is how many tables are copied, indexed or compared at once.
func jobs() int { return min(max(runtime.GOMAXPROCS(0), 2), 8) }

// connectWorkers must run while the source is open. Their commits don't wait: the next one of the command's own flushes them.
func (j *job) connectWorkers(ctx context.Context) error {
	j.closeWorkers()
	j.workers = make([]worker, jobs())
	var logins errgroup.Group
	for i := range j.workers {
		w := &j.workers[i]
		logins.Go(func() (err error) {
			if w.src, err = j.from.connect(ctx, j.from.database()); err != nil {
				return fmt.Errorf("open %d more sessions on the source: %w", jobs(), err)
			}
			if w.dst, err = j.dialMember(ctx, j.primary, staging); err != nil {
				return err
			}
			return w.dst.exec(ctx, "SET synchronous_commit = off")
		})
	}
	return logins.Wait()
}

func (j *job) closeWorkers() {
	for _, w := range j.workers {
		w.src.close()
		w.dst.close()
	}
	j.workers = nil
}

// inParallel shares tasks among the workers, in order. A failure ends their sessions.
func inParallel[T any](ctx context.Context, workers []worker, tasks []T, work func(context.Context, worker, T) error) error {
	all, ctx := errgroup.WithContext(ctx)
	var taken atomic.Int64
	for _, w := range workers {
		all.Go(func() error {
			for i := taken.Add(1); i <= int64(len(tasks)); i = taken.Add(1) {
				if err := work(ctx, w, tasks[i-1]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return all.Wait()
}

// ranges divides a large table by its pages, which PostgreSQL 14 and later can scan on their own. The last range has no end.
func (t table) ranges(most int) (parts []table) {
	count := min(t.pages/rangePages, int64(most))
	if count < 2 {
		return []table{t}
	}
	for i := range count {
		part := t
		part.label, part.bytes = fmt.Sprintf("%s, part %d of %d", t.label, i+1, count), t.bytes/count
		part.filter = fmt.Sprintf("WHERE ctid >= '(%d,0)'", t.pages*i/count)
		if i < count-1 {
			part.filter += fmt.Sprintf(" AND ctid < '(%d,0)'", t.pages*(i+1)/count)
		}
		parts = append(parts, part)
	}
	return parts
}

// copyTables fills the tables, which have no keys or indexes yet. snapshot is a statement that chooses the source's, or empty.
// The tables of extensions come first, because a constraint may read them.
func (j *job) copyTables(ctx context.Context, tables []table, snapshot string) error {
	var total int64
	for _, t := range tables {
		total += t.bytes
	}
	var own []table
	for _, t := range where(tables, func(t table) bool { return t.extension == "" }) {
		t.referenced = false
		most := 1 // a table gets its share of the workers
		if j.src.major() >= 14 {
			most += int(t.bytes * int64(len(j.workers)) / max(total, 1))
		}
		own = append(own, t.ranges(min(most, len(j.workers)))...)
	}
	copyBatch := func(ctx context.Context, w worker, batch []table) error {
		j.say("Copying %s", describe(batch))
		if err := errors.Join(w.src.exec(ctx, repeatable+snapshot), w.dst.exec(ctx, "BEGIN;"+asApplication())); err != nil {
			return err
		}
		for _, t := range batch {
			if err := w.copyRows(ctx, t, t.extension != "" || t.filter == "" && t.bytes >= freezeFrom); err != nil {
				return err
			}
		}
		return w.end(ctx, "COMMIT")
	}
	packaged := where(tables, func(t table) bool { return t.extension != "" && !t.fixed })
	if err := inParallel(ctx, j.workers[:1], batches(packaged), copyBatch); err != nil {
		return err
	}
	return inParallel(ctx, j.workers, batches(own), copyBatch)
}

const repeatable = "BEGIN ISOLATION LEVEL REPEATABLE READ;"

// end ends the transactions on both sides.
func (w worker) end(ctx context.Context, how string) error {
	return errors.Join(w.src.exec(ctx, how), w.dst.exec(ctx, how))
}

// copyRows adds a table's rows in the source to the copy, in the open transactions. With replace it first removes those that are there.
func (w worker) copyRows(ctx context.Context, t table, replace bool) error {
	format := "ENCODING " + literal(w.src.pg.ParameterStatus("server_encoding"))
	if t.binary {
		format = "FORMAT binary"
	}
	whole := t.name
	if t.columns != "" {
		whole += " (" + t.columns + ")"
	}
	from, into := whole, "COPY "+whole+" FROM STDIN ("+format+")"
	if t.filter != "" {
		from = "(SELECT " + t.columns + " FROM ONLY " + t.name + " " + t.filter + ")"
	}
	switch {
	case replace && (t.referenced || t.filter != ""):
		into = "DELETE FROM ONLY " + t.name + " " + t.filter + ";" + into
	case replace:
		into = "TRUNCATE ONLY " + t.name + "; COPY " + whole + " FROM STDIN (FREEZE, " + format + ")"
	}
	err := w.pipe(ctx, "COPY "+from+" TO STDOUT ("+format+")", into)
	switch {
	case t.extension == "" && (code(err) == "42883" || code(err) == "42P01"):
		err = fmt.Errorf("%w\n%s", err, needsPath)
	case code(err) == "23514":
		err = fmt.Errorf("%w\nIf that check reads other rows, drop it on the source, and add it again as NOT VALID", err)
	}
	if err != nil {
		return fmt.Errorf("copy %s: %w", t.label, err)
	}
	return nil
}

const needsPath = "If a function of a constraint or index needs a search_path, run ALTER FUNCTION … SET search_path on the source"

// pipe connects a COPY of the source to one of the copy.
func (w worker) pipe(ctx context.Context, out, in string) error {
	reader, writer := io.Pipe()
	var sending sync.WaitGroup
	var sent error
	sending.Go(func() {
		rows := bufio.NewWriterSize(writer, 60<<10) // or each row would be a packet
		if _, sent = w.src.pg.CopyTo(ctx, rows, out); sent == nil {
			sent = rows.Flush()
		}
		writer.CloseWithError(sent)
	})
	_, err := w.dst.pg.CopyFrom(ctx, reader, in)
	reader.Close()
	sending.Wait()
	if sent != nil && !errors.Is(sent, io.ErrClosedPipe) {
		return sent
	}
	return err
}
