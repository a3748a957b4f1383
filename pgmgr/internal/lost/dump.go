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
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// pg_waldump reads only WAL that decode doesn't know. It is far slower.

// printed is a line of pg_waldump.
type printed struct {
	rmgr          string
	xid           uint32
	lsn, previous events.LSN
	// verb is the first word of the description, without "+INIT". detail is the rest, with the block references.
	verb, detail string
}

// stoppedAt finds the start of the last good record in the message with which pg_waldump meets the end of the WAL.
var stoppedAt = regexp.MustCompile(`error in WAL record at ([0-9A-F]+/[0-9A-F]+)`)

// dump is Scan by pg_waldump.
func (w WAL) dump(ctx context.Context, from events.LSN, visit func(*Record) error, options ...string) error {
	links := filepath.Join(w.RunDir, "diverged-wal")
	defer func() { _ = os.RemoveAll(links) }() // the next scan removes it too
	first, last, err := w.link(links, from)
	if err != nil {
		return err
	}
	out, complaint := &records{visit: visit, filtered: len(options) > 0}, &pgproc.Tail{Max: 4 << 10}
	// Name the segments. Otherwise pg_waldump takes their size from any file, and waits for one after the last.
	args := append(options, "--path="+links, "--start="+from.String(), first, last)
	err = w.Dump(ctx, args, []string{"TZ=UTC"}, out, complaint)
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
	return fmt.Errorf("%w%s", err, pgproc.Complaint(complaint.String()))
}

// link fills dir with links to the history's segments from a position on. They are all named for one timeline, because
// pg_waldump follows no switch.
func (w WAL) link(dir string, from events.LSN) (first, last string, err error) {
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return "", "", err
	}
	one := pgdata.WALHistory{Timeline: w.History.Timeline, Size: w.History.Size}
	for at := one.Floor(from); at <= w.Last || w.has(at); at += one.Size {
		if !w.has(at) {
			return "", "", fmt.Errorf("segment %s is gone", w.History.Segment(at))
		}
		last = one.Segment(at)
		if err := os.Symlink(filepath.Join(w.WALDir, w.History.Segment(at)), filepath.Join(dir, last)); err != nil {
			return "", "", err
		}
	}
	return one.Segment(from), last, nil
}

func (w WAL) has(at events.LSN) bool {
	return disk.Exists(filepath.Join(w.WALDir, w.History.Segment(at)))
}

// records parses the output of pg_waldump.
type records struct {
	visit func(*Record) error
	line  []byte
	err   error
	// filtered is set if records are left out.
	filtered bool
	last     printed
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
		if line, ok := strings.CutPrefix(string(r.line), "rmgr: "); ok {
			r.err = r.take(line)
		}
		r.line = r.line[:0]
		if r.err != nil {
			return 0, r.err
		}
	}
	return len(p), nil
}

// take passes a record on. Some descriptions quote a user's text, whose further lines may look like records.
func (r *records) take(line string) error {
	p, err := parseRecord(line)
	quotes := r.last.rmgr == "LogicalMessage" || r.last.rmgr == "Tablespace" || r.last.verb == "PREPARE" || r.last.verb == "RESTORE_POINT"
	follows := p.lsn > r.last.lsn && (p.previous == r.last.lsn || r.filtered)
	if quotes && (err != nil || !follows) {
		return nil
	}
	r.last = p
	if err != nil {
		return err
	}
	record, ok := p.meaning()
	if !ok {
		return errFormat
	}
	return r.visit(&record)
}

// meaning returns what decode would.
func (p printed) meaning() (r Record, ok bool) {
	r = Record{lsn: p.lsn, xid: p.xid}
	heap := p.rmgr == "Heap" || p.rmgr == "Heap2"
	switch next, tells := nextXID(p); {
	case tells:
		r.effect, r.xid = tellsNextXID, next
	case p.rmgr == "Transaction":
		return p.transaction(r)
	case p.rmgr == "Storage" && p.verb == "CREATE":
		if r.file, ok = fileAt(p.detail); ok {
			r.effect = createsFile
		}
	case heap && (p.verb == "INSERT" || p.verb == "UPDATE" || p.verb == "HOT_UPDATE" || p.verb == "MULTI_INSERT"):
		r.effect, r.rows, r.offset = writesRows, 1, newOffset(p)
		if p.verb == "MULTI_INSERT" {
			_, _ = fmt.Sscanf(strings.TrimPrefix(p.detail, "ntuples: "), "%d", &r.rows) // it only decides the order of saving
		}
		r.file, r.block, ok = firstBlock(p.detail)
		return r, ok
	case heap && p.verb == "DELETE":
		r.effect = deletesRow
		r.file, r.block, ok = firstBlock(p.detail)
		return r, ok
	case p.rmgr == "Generic" || strings.HasPrefix(p.rmgr, "custom") || p.rmgr == "XLOG" && p.verb == "FPI":
		if r.file, r.block, ok = firstBlock(p.detail); ok && !strings.Contains(p.detail, " fork ") {
			r.effect = writesPage
		}
	}
	return r, true
}

// transaction reads descriptions like
//
//	COMMIT 2027-01-02 10:02:11.123456 UTC; subxacts: 736 737; inval msgs: …
//	COMMIT_PREPARED 735: 2027-01-02 10:02:11.123456 UTC
func (p printed) transaction(r Record) (_ Record, ok bool) {
	r.effect = transactionEffects[p.verb]
	if r.effect == noEffect || r.effect == prepares {
		return r, true
	}
	if p.verb != "COMMIT" {
		if r.xid, ok = number(between(p.detail, "", ": ")); !ok {
			return r, false
		}
		_, p.detail, _ = strings.Cut(p.detail, ": ")
	}
	for word := range strings.FieldsSeq(between(p.detail, "; subxacts:", ";")) {
		xid, ok := number(word)
		if !ok {
			return r, false
		}
		r.subxacts = append(r.subxacts, xid)
	}
	at, err := time.Parse(time.DateTime, between(p.detail, "", " UTC"))
	r.micros = at.UnixMicro()
	return r, err == nil
}

var transactionEffects = map[string]effect{
	"COMMIT": commits, "COMMIT_PREPARED": commits, "PREPARE": prepares, "ABORT_PREPARED": abortsPrepared,
}

// parseRecord reads a line like
//
//	Heap  len (rec/tot): 59/ 59, tx: 735, lsn: 0/03000028, prev 0/…, desc: INSERT off 1 flags 0x00, blkref #0: rel 1663/5/16384 blk 0
func parseRecord(line string) (r printed, err error) {
	head, desc, _ := strings.Cut(line, ", desc: ")
	r.rmgr, _, _ = strings.Cut(head, " ")
	r.verb, r.detail, _ = strings.Cut(desc, " ")
	r.verb = strings.TrimSuffix(r.verb, "+INIT")
	xid, ok := number(strings.TrimSpace(between(head, "tx:", ",")))
	if r.lsn, err = events.ParseLSN(between(head, "lsn: ", ",")); err != nil || !ok {
		return r, errFormat
	}
	r.xid = xid
	r.previous, _ = events.ParseLSN(between(head, "prev ", ",")) // 0 on failure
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

// nextXID returns the next id that was to be assigned when a record was written, if the record proves that.
func nextXID(r printed) (uint32, bool) {
	switch {
	case r.rmgr == "Standby" && r.verb == "RUNNING_XACTS":
		return number(between(r.detail, "nextXid ", " "))
	case r.rmgr == "XLOG" && r.verb == "CHECKPOINT_SHUTDOWN":
		return number(between(between(r.detail, "; xid ", ";"), ":", ";")) // after the epoch
	}
	return 0, false
}

// firstBlock reads "blkref #0: rel 1663/5/16384 blk 7". That is the block of the new row, also in an update.
func firstBlock(detail string) (f file, block uint32, ok bool) {
	ref := between(detail, "blkref #0: rel ", ",")
	ids := strings.Split(between(ref, "", " "), "/")
	if block, ok = number(between(ref, " blk ", " ")); !ok || len(ids) != 3 {
		return f, 0, false
	}
	f.tablespace, _ = number(ids[0])
	f.database, _ = number(ids[1])
	f.node, ok = number(ids[2])
	return f, block, ok
}

// newOffset returns the offset of the new row, or 0 if the record has several. The wording changed in PostgreSQL 16.
func newOffset(r printed) uint32 {
	labels := []string{"new off ", "new_off: "}
	switch r.verb {
	case "MULTI_INSERT":
		return 0
	case "INSERT":
		labels = []string{"off ", "off: "}
	}
	for _, label := range labels {
		if n, ok := number(strings.TrimSuffix(between(r.detail, label, " "), ",")); ok {
			return n
		}
	}
	return 0
}

var relationPath = regexp.MustCompile(`^(?:base|pg_tblspc/(\d+)/[^/]+)/(\d+)/(\d+)$`)

// fileAt reads the path of a relation's main fork.
func fileAt(path string) (f file, ok bool) {
	const defaultTablespace = 1663
	m := relationPath.FindStringSubmatch(path)
	if m == nil {
		return f, false
	}
	if f.tablespace, ok = number(m[1]); !ok {
		f.tablespace = defaultTablespace
	}
	f.database, _ = number(m[2])
	f.node, ok = number(m[3])
	return f, ok
}
