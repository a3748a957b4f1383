// Package lost finds out what a member loses with its diverged WAL. It counts the commits, and saves their rows before a
// rewind. The WAL tells where the rows are, and PostgreSQL reads them.
//
// Values of rows and names of tables go only into the files of the rows' directory. No error or result has any.
package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// WAL is the WAL of a stopped server that has diverged.
type WAL struct {
	// WALDir is its pg_wal, and Version its major version. A scan may put links into RunDir.
	WALDir, RunDir string
	Version        int
	// Dump runs the server's pg_waldump. env is added to its environment.
	Dump func(ctx context.Context, args, env []string, stdout, stderr io.Writer) error
	// History is the server's own.
	History pgdata.WALHistory
	// Fork is where it left the cluster's history. Last is the start of the last record that is known to exist.
	Fork, Last events.LSN
	// Sizes has those of pages and segments.
	Sizes pgdata.Control
	// Foreign is set if only pg_waldump knows the format.
	Foreign bool
}

// Record is what a WAL record says about commits and rows.
type Record struct {
	lsn    events.LSN
	effect effect
	xid    uint32
	// These say where it writes. The offset is 0 if there are several rows.
	file          file
	block, offset uint32
	rows          int
	// These belong to the end of a transaction.
	subxacts []uint32
	micros   int64
}

type effect byte

const (
	noEffect effect = iota
	writesRows
	deletesRow
	writesPage // without naming rows
	createsFile
	commits
	prepares
	abortsPrepared
	tellsNextXID // xid is the next id that was to be assigned
)

// Matters reports whether more than the record's position is known.
func (r *Record) Matters() bool { return r.effect != noEffect }

var (
	errEnough = errors.New("the rest is not needed")
	errFormat = errors.New("a WAL record has an unknown format")
)

// Scan passes the records from a position on to visit, until that returns errEnough. It fails if the WAL ends before Last.
// dumpOptions may spare pg_waldump records that visit can do without.
func (w WAL) Scan(ctx context.Context, from events.LSN, visit func(*Record) error, dumpOptions ...string) error {
	if w.Foreign {
		return w.dump(ctx, from, visit, dumpOptions...)
	}
	var r Record
	var stop error
	wal := walread.WAL{Dir: w.WALDir, Control: w.Sizes, Segment: w.History.Segment}
	err := wal.Read(ctx, from, func(at walread.Record, c walread.Content) bool {
		r, from = Record{lsn: at.Start}, at.End
		if stop = r.decode(c, w.Version); stop == nil {
			stop = visit(&r)
		}
		return stop == nil
	})
	switch {
	case errors.Is(stop, errEnough):
		return nil
	case err != nil || stop != nil || from > w.Last:
		return cmp.Or(err, stop)
	case !w.has(from):
		return fmt.Errorf("segment %s is gone", w.History.Segment(from))
	}
	return fmt.Errorf("the WAL can't be read beyond %s", from)
}
