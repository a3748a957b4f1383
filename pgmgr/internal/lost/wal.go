// Package lost finds out what a member loses with its diverged WAL. It counts the commits, and saves their rows before a
// rewind. pg_waldump reads the WAL and PostgreSQL reads the rows, so nothing here knows a binary format.
//
// Values of rows and names of tables go only into the files of the rows' directory. No error or result has any.
package lost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// WAL is the WAL of a stopped server that has diverged.
type WAL struct {
	*instance.Instance
	// History is the server's own.
	History archive.WALHistory
	// Fork is where it left the cluster's history. Last is the start of the last record that is known to exist.
	Fork, Last events.LSN
}

// record is a line of pg_waldump.
type record struct {
	rmgr string
	xid  uint32
	lsn  events.LSN
	// verb is the first word of the description, without "+INIT". detail is the rest, with the block references.
	verb, detail string
}

var (
	errEnough = errors.New("the rest is not needed")
	// stoppedAt finds the start of the last good record in the message with which pg_waldump meets the end of the WAL.
	stoppedAt = regexp.MustCompile(`error in WAL record at ([0-9A-F]+/[0-9A-F]+)`)
)

// scan passes the records from a position on to visit, until that returns errEnough. It fails if the WAL ends before Last.
func (w WAL) scan(ctx context.Context, from events.LSN, visit func(record) error, options ...string) error {
	links := filepath.Join(w.Config().RunDir, "diverged-wal")
	defer func() { _ = os.RemoveAll(links) }() // the next scan removes it too
	first, last, err := w.link(links, from)
	if err != nil {
		return err
	}
	out, complaint := &records{visit: visit}, &instance.Tail{Max: 4 << 10}
	// Name the segments. Otherwise pg_waldump takes their size from any file, and waits for one after the last.
	args := append(options, "--path="+links, "--start="+from.String(), first, last)
	_, err = w.Run(ctx, instance.Tool{Name: "pg_waldump", Args: args, Env: []string{"TZ=UTC"}, Stdout: out, Stderr: complaint})
	switch stop := stoppedAt.FindStringSubmatch(complaint.String()); {
	case errors.Is(out.err, errEnough):
		return nil
	case out.err != nil:
		return out.err
	case err == nil || ctx.Err() != nil:
		return err
	case stop != nil:
		if at, _ := events.ParseLSN(stop[1]); at >= w.Last {
			return nil
		}
	}
	return fmt.Errorf("%w%s", err, instance.Complaint(complaint.String()))
}

// link fills dir with links to the history's segments from a position on. They are all named for one timeline, because
// pg_waldump follows no switch.
func (w WAL) link(dir string, from events.LSN) (first, last string, err error) {
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return "", "", err
	}
	one := archive.WALHistory{Timeline: w.History.Timeline, Size: w.History.Size}
	for at := one.Floor(from); at <= w.Last || w.has(at); at += one.Size {
		if !w.has(at) {
			return "", "", fmt.Errorf("segment %s is gone", w.History.Segment(at))
		}
		last = one.Segment(at)
		if err := os.Symlink(w.Config().WALPath(w.History.Segment(at)), filepath.Join(dir, last)); err != nil {
			return "", "", err
		}
	}
	return one.Segment(from), last, nil
}

func (w WAL) has(at events.LSN) bool { return disk.Exists(w.Config().WALPath(w.History.Segment(at))) }

// records parses the output of pg_waldump.
type records struct {
	visit func(record) error
	line  []byte
	err   error
}

func (r *records) Write(p []byte) (int, error) {
	const enough = 64 << 10 // for all but a commit's list of subtransactions; a logical message may have a gigabyte
	for part := range bytes.Lines(p) {
		text, ends := bytes.CutSuffix(part, []byte("\n"))
		if len(r.line) < enough || bytes.HasPrefix(r.line, []byte("rmgr: Transaction")) {
			r.line = append(r.line, text...)
		}
		if !ends {
			break
		}
		if line, ok := strings.CutPrefix(string(r.line), "rmgr: "); ok { // a description may have line breaks
			var rec record
			if rec, r.err = parseRecord(line); r.err == nil {
				r.err = r.visit(rec)
			}
		}
		if r.line = r.line[:0]; r.err != nil {
			return 0, r.err
		}
	}
	return len(p), nil
}

var errFormat = errors.New("pg_waldump has printed a record in an unknown format")

// parseRecord reads a line like
//
//	Heap  len (rec/tot): 59/ 59, tx: 735, lsn: 0/03000028, prev 0/…, desc: INSERT off 1 flags 0x00, blkref #0: rel 1663/5/16384 blk 0
func parseRecord(line string) (r record, err error) {
	head, desc, _ := strings.Cut(line, ", desc: ")
	r.rmgr, _, _ = strings.Cut(head, " ")
	r.verb, r.detail, _ = strings.Cut(desc, " ")
	r.verb = strings.TrimSuffix(r.verb, "+INIT")
	xid, ok := number(strings.TrimSpace(between(head, "tx:", ",")))
	if r.lsn, err = events.ParseLSN(between(head, "lsn: ", ",")); err != nil || !ok {
		return r, errFormat
	}
	r.xid = xid
	return r, nil
}

// between returns what follows the first opening, up to the next closing or the end.
func between(s, opening, closing string) string {
	_, s, _ = strings.Cut(s, opening)
	s, _, _ = strings.Cut(s, closing)
	return s
}

func number(s string) (uint32, bool) {
	n, err := strconv.ParseUint(s, 10, 32)
	return uint32(n), err == nil
}
