package upgrade

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// fetchStep is how much of a file one query reads.
const fetchStep = 4 << 20

// fromSource classifies an error of the primary. A denied login or a missing file is ErrRefused, because retrying does
// not help.
func fromSource(op string, err error) error {
	if slices.Contains([]string{pgmgr.CodeInvalidPassword, pgmgr.CodeInvalidAuth, pgmgr.CodeNoSuchDatabase, pgmgr.CodeNotAllowed,
		pgmgr.CodeUndefinedFile},
		pgmgr.SQLCode(err)) || errors.Is(err, pgmgr.ErrBroken) {
		return pgmgr.Refused(op, err)
	}
	return pgmgr.Unavailable(op, err)
}

// readerFunc makes an io.Reader of a function.
type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// openRemote reads a file in the primary's data directory.
func openRemote(ctx context.Context, conn *pgconn.PgConn, path string, timeout time.Duration) io.Reader {
	at := 0
	return bufio.NewReaderSize(readerFunc(func(p []byte) (int, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		args := [][]byte{[]byte(path), []byte(strconv.Itoa(at)), []byte(strconv.Itoa(min(len(p), fetchStep)))}
		res := conn.ExecParams(ctx, "SELECT pg_catalog.pg_read_binary_file($1, $2, $3, false)", args, nil, nil, []int16{1}).Read()
		if res.Err != nil {
			return 0, fromSource("read from the primary", res.Err)
		}
		if len(res.Rows) == 0 || len(res.Rows[0][0]) == 0 {
			return 0, io.EOF
		}
		n := copy(p, res.Rows[0][0])
		at += n
		return n, nil
	}), fetchStep)
}

func readManifest(r io.Reader) (s manifest, err error) {
	zip, err := gzip.NewReader(r)
	if err == nil {
		err = json.NewDecoder(zip).Decode(&s)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, zip) // the checksum is at the end
	}
	switch {
	case err != nil:
		return s, fmt.Errorf("read the primary's list of upgraded files: %w", err)
	case s.Format != seedFormat:
		return s, errors.New("the primary's list of upgraded files is from another version of Regent")
	}
	for _, e := range s.Entries {
		if !filepath.IsLocal(e.Path) || e.Old != "" && !filepath.IsLocal(e.Old) {
			return s, fmt.Errorf("the primary's list of upgraded files names %s, outside of the data directory", e.Path)
		}
	}
	return s, nil
}

// unpack writes the next file of the pack.
func unpack(pack io.Reader, e SeedEntry, to string) error {
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	sum := crc32.New(Castagnoli)
	_, err = io.CopyN(io.MultiWriter(out, sum), pack, e.Used)
	if err == nil && sum.Sum32() != e.Sum {
		err = errors.New("its checksum is wrong")
	}
	// Write real zeros, not a hole: PostgreSQL relies on the space of its files being allocated.
	zeros := readerFunc(func(p []byte) (int, error) { clear(p); return len(p), nil })
	if err == nil {
		_, err = io.CopyN(out, zeros, e.Size-e.Used)
	}
	if err := errors.Join(err, out.Chmod(e.Mode), out.Close()); err != nil {
		return fmt.Errorf("fetch %s: %w", e.Path, err)
	}
	return nil
}

// reserveWAL creates the member's slot on the primary ahead of its agent, so that no checkpoint removes WAL meanwhile.
func (m *Upgrader) reserveWAL(ctx context.Context, up events.Upstream) {
	cfg := m.Config()
	if !cfg.UseSlots || up.NoSlot {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pgmgr.AskSlotTimeout)
	defer cancel()
	conn, err := pgmgr.UpstreamSession(cfg, up, cfg.Replication, true).Connect(ctx)
	if err == nil {
		defer pgmgr.HangUp(conn)
		_, err = pgmgr.ReplicationCommand(ctx, conn,
			"CREATE_REPLICATION_SLOT "+pgconf.QuoteIdent(events.SlotName(events.NodeName(cfg.Name)))+" PHYSICAL RESERVE_WAL")
	}
	if err != nil && pgmgr.SQLCode(err) != pgmgr.CodeDuplicateObject {
		m.Log.Warn("cannot create this member's replication slot; the primary may remove WAL that it needs", "err", err)
	}
}

// canStream checks that the primary's WAL continues the new data, and is still available from the new data's checkpoint
// on.
func (m *Upgrader) canStream(ctx context.Context, up events.Upstream, next pgmgr.Config, control pgdata.Control) error {
	const op = "ask the primary for its WAL"
	cfg, at := m.Config(), control.CheckpointLSN
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := pgmgr.UpstreamSession(cfg, up, cfg.Replication, true).Connect(ctx)
	if err != nil {
		return fromSource(op, err)
	}
	defer pgmgr.HangUp(conn)
	id, err := pgmgr.IdentifySystem(ctx, conn)
	if err != nil {
		return fromSource(op, err)
	}
	if id.SystemID != control.SystemID || id.Timeline != control.CheckpointTL {
		return fmt.Errorf("%s is system %s on timeline %d, but the upgrade created %s on timeline %d",
			up.Name, id.SystemID, id.Timeline, control.SystemID, control.CheckpointTL)
	}
	ours := make([]byte, min(pgdata.RecordHeaderSize, control.WALBlockSize-int(at%events.LSN(control.WALBlockSize))))
	if err := pgdata.ReadAt(next.WALPath(control.WALFile(control.CheckpointTL, at)),
		ours, int64(at)%int64(control.WALSegmentSize)); err != nil {
		return err
	}
	theirs, there, err := pgmgr.StreamWAL(ctx, conn, at, len(ours), control.CheckpointTL)
	switch {
	case err != nil:
		return fromSource(op, err)
	case there && !bytes.Equal(ours, theirs):
		return fmt.Errorf("the WAL of %s doesn't continue the upgraded data", up.Name)
	case there:
		return nil
	case m.WALRemoved(ctx, up, at, control.CheckpointTL):
		return fmt.Errorf("%s has removed the WAL that it wrote after the upgrade", up.Name)
	}
	return pgmgr.Unavailable(op, errors.New("it doesn't answer"))
}
