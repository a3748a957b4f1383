package restore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// archivedWAL has the Unix time at which each segment was archived.
type archivedWAL map[[24]byte]int64

// run is a range of segments of which none is missing, by their beginnings.
type run struct{ first, last events.LSN }

// runs returns those of one history, in order.
func (w archivedWAL) runs(h pgdata.WALHistory) (runs []run) {
	var all []events.LSN
	for name := range w {
		if at, ok := h.Start(string(name[:])); ok && h.Segment(at) == string(name[:]) {
			all = append(all, at)
		}
	}
	slices.Sort(all)
	for _, at := range all {
		if n := len(runs) - 1; n >= 0 && runs[n].last+h.Size == at {
			runs[n].last = at
		} else {
			runs = append(runs, run{at, at})
		}
	}
	return runs
}

func (w archivedWAL) archived(h pgdata.WALHistory, at events.LSN) time.Time {
	return time.Unix(w[[24]byte([]byte(h.Segment(at)))], 0).UTC()
}

// archives yields each archive directory of some backups once, with the command for its repository. A recovery searches them all.
func (b backRestLine) archives(all []backup) iter.Seq2[backRestLine, string] {
	return func(yield func(backRestLine, string) bool) {
		listed := map[int]bool{}
		for _, k := range all {
			for _, dir := range k.archives {
				if !listed[k.Database.Repo] && !yield(b.with("repo", "--repo="+strconv.Itoa(k.Database.Repo)), dir) {
					return
				}
			}
			listed[k.Database.Repo] = true
		}
	}
}

// listWAL lists the archives of some backups.
func (b backRestLine) listWAL(ctx context.Context, all []backup) (archivedWAL, error) {
	wal := archivedWAL{}
	for repo, dir := range b.archives(all) {
		if err := repo.list(ctx, dir, wal); err != nil {
			return nil, fmt.Errorf("list %s: %w", dir, err)
		}
	}
	return wal, nil
}

// list reads the listing as it comes, and has no time limit of its own, because an archive may have millions of files.
func (b backRestLine) list(ctx context.Context, dir string, into archivedWAL) error {
	var said bytes.Buffer
	r, w := io.Pipe()
	cmd := b.command(ctx, "repo-ls", "--recurse", "--output=json", dir)
	cmd.Stdout, cmd.Stderr = w, &said
	done := make(chan error)
	go func() {
		err := into.read(r)
		_, _ = io.Copy(io.Discard, r) // so that the command can end
		done <- err
	}()
	failed := cmd.Run()
	_ = w.Close() // it never fails
	unread := <-done
	if failed == nil {
		return unread
	}
	return fmt.Errorf("pgbackrest repo-ls: %w: %s", cmp.Or(context.Cause(ctx), failed), pgproc.Complaint(said.String()))
}

// read adds the segments of a listing. Their files are named SEGMENT-CHECKSUM, with the compression's suffix.
func (w archivedWAL) read(listing io.Reader) error {
	d := json.NewDecoder(listing)
	_, err := d.Token()
	for err == nil && d.More() {
		var key json.Token
		var file struct{ Time int64 }
		if key, err = d.Token(); err == nil {
			err = d.Decode(&file)
		}
		const length = len([24]byte{})
		name := path.Base(fmt.Sprint(key))
		if len(name) > length && name[length] == '-' && path.Ext(name) != ".tmp" {
			w[[length]byte([]byte(name))] = file.Time
		}
	}
	if err == nil {
		_, err = d.Token() // a listing that is cut off would look like a shorter archive
	}
	return err
}

// lastCommit fetches a segment, and returns the latest time at which a transaction has ended in it, or zero. A time always comes
// from the archive's file. The member's own only saves fetching a segment without one, such as a backup leaves.
func (c *Catalog) lastCommit(ctx context.Context, segment string) (last time.Time, err error) {
	own := filepath.Join(c.own.dir, "pg_wal")
	last, err = c.lastCommitIn(ctx, own, segment)
	if err == nil && last.IsZero() && disk.Exists(own+"/"+segment) && disk.Exists(own+"/archive_status/"+segment+".done") {
		return last, nil
	}
	dir, err := os.MkdirTemp("", "regent-wal")
	if err != nil {
		return time.Time{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	_, err = c.line.ask(ctx, "archive-get", "--pg1-path="+c.own.dir, "--no-archive-async", "--log-level-file=off",
		segment, filepath.Join(dir, segment))
	if err != nil {
		return time.Time{}, fmt.Errorf("read the segment %s: %w", segment, err)
	}
	return c.lastCommitIn(ctx, dir, segment)
}

func (c *Catalog) lastCommitIn(ctx context.Context, dir, segment string) (last time.Time, err error) {
	start, _ := c.own.control.SegmentStart(segment) // the listing has that form
	wal := walread.WAL{Dir: dir, Control: c.own.control, Timeline: pgdata.ParseTimelineHex(segment[:8])}
	err = wal.Read(ctx, start, func(r walread.Record, record walread.Content) bool {
		within := r.Start < start+events.LSN(c.own.control.WALSegmentSize)
		if at := endOfTransaction(record); within && at.After(last) {
			last = at
		}
		return within
	})
	return last, err
}

// endOfTransaction returns the time of a commit or an abort, which a recovery compares with its target. Otherwise it is zero.
func endOfTransaction(c walread.Content) time.Time {
	const managerTransaction, commit, abort, commitPrepared, abortPrepared = 1, 0x00, 0x20, 0x30, 0x40
	if c.Manager != managerTransaction || !slices.Contains([]byte{commit, abort, commitPrepared, abortPrepared}, c.Info&0x70) {
		return time.Time{}
	}
	// Such a record has no blocks. Its data begins with the time, and follows the last of these headers (xlogrecord.h).
	const topLevelXID, origin, longData, shortData = 252, 253, 254, 255
	for at := 0; at < len(c.Body); {
		kind := c.Body[at]
		length, known := map[byte]int{topLevelXID: 5, origin: 3, longData: 5, shortData: 2}[kind]
		if at += length; !known || at+8 > len(c.Body) {
			break
		}
		if kind >= longData {
			const epoch = 946684800e6 // PostgreSQL counts from the year 2000
			return time.UnixMicro(epoch + int64(binary.NativeEndian.Uint64(c.Body[at:])))
		}
	}
	return time.Time{}
}
