package pgmgr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// SetStandbyLeader says whether the configuration is written for that role from now on.
func (m *Manager) SetStandbyLeader(leads bool) { m.standbyLeader.Store(leads) }

// configFor returns the current configuration for a server with that upstream.
func (m *Manager) configFor(up *events.Upstream) Config {
	c := m.Config()
	if c.Standby != nil && (m.standbyLeader.Load() || c.isRemote(up)) {
		c.Replica = c.Standby.Leader
	}
	return c
}

// remoteServer is one of the remote's servers, as it answered.
type remoteServer events.RemoteServer

// askRemote queries all of the remote's servers concurrently, and returns those that answered. The error describes the
// others.
func (m *Manager) askRemote(ctx context.Context, remote events.Upstream) ([]remoteServer, error) {
	each := remote.Each()
	found, errs := make([]remoteServer, len(each)), make([]error, len(each))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var asked sync.WaitGroup
	for i, at := range each {
		asked.Go(func() {
			var up upstreamPosition
			if up, errs[i] = m.upstreamPosition(ctx, at); errs[i] == nil {
				found[i] = remoteServer{At: at, System: up.SystemID, Primary: !up.Recovering, Timeline: up.Timeline, Position: up.LSN}
			}
			if found[i].Primary {
				time.AfterFunc(connectTimeout, cancel) // the timeout of a frozen server grows
			}
		})
	}
	asked.Wait()
	found = slices.DeleteFunc(found, func(s remoteServer) bool { return s.System == "" })
	if err := errors.Join(errs...); err != nil {
		return found, Unavailable("ask the remote", oneLine(err))
	}
	return found, nil
}

// oneOf picks the server that an operation uses. Of several, that is the primary on the newest timeline.
func (m *Manager) oneOf(ctx context.Context, up events.Upstream) (events.Upstream, error) {
	if up.More == "" {
		return up, nil
	}
	found, err := m.askRemote(ctx, up)
	if len(found) == 0 {
		return up, err
	}
	var best remoteServer
	for _, s := range found {
		if s.Primary && s.Timeline > best.Timeline {
			best = s
		}
	}
	if !best.Primary {
		return up, Unavailable("ask the remote", fmt.Errorf("none of %s answers as a primary", up.Addr()))
	}
	return best.At, nil
}

// askUpstream returns the first row of a query, for which it logs in to another server.
func (m *Manager) askUpstream(ctx context.Context, up events.Upstream, who Credentials, sql string) (row []string, err error) {
	err = m.withUpstream(ctx, up, who, func(ctx context.Context, conn *pgconn.PgConn) error {
		row, err = QueryRow(ctx, conn, sql)
		return err
	})
	return row, err
}

// withUpstream runs f on a new session at another server, for at most the stall limit.
func (m *Manager) withUpstream(
	ctx context.Context, up events.Upstream, who Credentials, f func(context.Context, *pgconn.PgConn) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, m.Config().StallLimit())
	defer cancel()
	conn, err := UpstreamSession(m.Config(), up, who, false).Connect(ctx)
	if err != nil {
		return fmt.Errorf("connect to %s: %w", up.Name, err)
	}
	defer HangUp(conn)
	return f(ctx, conn)
}

func connectForReplication(ctx context.Context, cfg Config, up events.Upstream) (*pgconn.PgConn, error) {
	conn, err := UpstreamSession(cfg, up, cfg.Replication, true).Connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to %s for replication: %w", up.Name, err)
	}
	return conn, nil
}

// identifyUpstream runs IDENTIFY_SYSTEM on the upstream.
func (m *Manager) identifyUpstream(ctx context.Context, cfg Config, up events.Upstream) (SystemIdentity, error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := connectForReplication(ctx, cfg, up)
	if err != nil {
		return SystemIdentity{}, err
	}
	defer HangUp(conn)
	return IdentifySystem(ctx, conn)
}

// upstreamPosition is the upstream's history.
type upstreamPosition struct {
	SystemIdentity
	Recovering bool
	Lineage    pgdata.Lineage
	// conn is the session of openUpstream, which can serve one timelineCollision.
	conn *pgconn.PgConn
}

// Close ends the session of openUpstream.
func (up *upstreamPosition) Close() {
	HangUp(up.conn)
	up.conn = nil
}

// upstreamPosition reads the upstream's identity and history over a replication connection, and whether it is in recovery.
func (m *Manager) upstreamPosition(ctx context.Context, upstream events.Upstream) (upstreamPosition, error) {
	up, err := m.openUpstream(ctx, upstream)
	up.Close()
	return up, err
}

// openUpstream is upstreamPosition, but keeps the session, because a login takes many round trips.
func (m *Manager) openUpstream(ctx context.Context, upstream events.Upstream) (up upstreamPosition, err error) {
	defer func() {
		if err != nil {
			up.Close()
		}
	}()
	cfg := m.Config()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := connectForReplication(ctx, cfg, upstream)
	if err != nil {
		return up, err
	}
	up.conn = conn
	if up.SystemIdentity, err = IdentifySystem(ctx, conn); err != nil {
		return up, err
	}
	if up.Timeline > 1 {
		r, err := ReplicationCommand(ctx, conn, "TIMELINE_HISTORY "+strconv.Itoa(int(up.Timeline)))
		if err != nil {
			return up, err
		}
		if len(r) < 2 {
			return up, errors.New("TIMELINE_HISTORY: too few columns")
		}
		if up.Lineage, err = pgdata.ParseHistory(string(r[1])); err != nil {
			return up, err
		}
	}
	// Since PostgreSQL 14 the server reports this at login. Older servers reveal it through transaction_read_only, which
	// this session never sets itself.
	status := conn.ParameterStatus("in_hot_standby")
	if status == "" {
		r, err := ReplicationCommand(ctx, conn, "SHOW transaction_read_only")
		if err != nil {
			return up, err
		}
		status = string(r[0])
	}
	up.Recovering = status == "on"
	return up, nil
}

// WALRemoved reports whether the upstream says that it no longer has the segment that begins at from.
func (m *Manager) WALRemoved(ctx context.Context, upstream events.Upstream, from events.LSN, tl events.Timeline) bool {
	cfg := m.Config()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := connectForReplication(ctx, cfg, upstream)
	if err != nil {
		return false
	}
	defer HangUp(conn)
	if id, err := IdentifySystem(ctx, conn); err != nil || from >= id.LSN {
		return false // the request would wait for WAL that is not written yet
	}
	if err := askWAL(conn, from, tl); err != nil {
		return false
	}
	for {
		msg, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return SQLCode(err) == CodeUndefinedFile
		}
		switch msg := msg.(type) {
		case *pgproto3.ErrorResponse:
			return msg.Code == CodeUndefinedFile
		case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.ReadyForQuery:
			return false
		}
	}
}

// timelineCollision checks whether a local timeline is the upstream's, or a different one with the same number. If a
// primary dies before any member has learned of its timeline, the next primary reuses the number, and may even branch
// off at the same position. The first record of a timeline tells them apart, because it holds the time of the
// promotion. The result is "" if they are the same, or if either side no longer has that record.
func (m *Manager) timelineCollision(
	ctx context.Context, c pgdata.Control, tl events.Timeline, up upstreamPosition, upstream events.Upstream,
) (string, error) {
	ancestors := up.Lineage.Before(tl)
	if len(ancestors) == 0 {
		return "", nil
	}
	forkLSN := ancestors[len(ancestors)-1].LSN
	r, err := m.WALRecordAt(ctx, c, tl, forkLSN)
	if errors.Is(err, ErrNoRecord) || err == nil && r.Start-forkLSN > events.LSN(pgdata.WALLongHeader) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	same, there, err := m.sameWAL(ctx, c, tl, r, upstream, up.conn)
	if err != nil || same || !there {
		return "", err
	}
	return fmt.Sprintf("the local timeline %d differs from %s's timeline of that number: both began at %s, with different WAL",
		tl, upstream.Name, forkLSN), nil
}

// sameWAL compares a record, with what is before it on its page, with the upstream's
// WAL of that timeline. there is false when the upstream does not have that WAL. It needs only the replication login.
// conn is as for upstreamWAL.
func (m *Manager) sameWAL(
	ctx context.Context, c pgdata.Control, tl events.Timeline, r walRecord, upstream events.Upstream, conn *pgconn.PgConn,
) (same, there bool, err error) {
	from, ours, err := m.localWAL(c, tl, r.Start, r.End)
	if err != nil {
		return false, false, err
	}
	theirs, there, err := m.upstreamWAL(ctx, upstream, conn, tl, from, len(ours))
	return there && bytes.Equal(theirs, ours), there, err
}

// localWAL reads a stretch of this host's WAL, from the start of its page, and within one segment.
func (m *Manager) localWAL(c pgdata.Control, tl events.Timeline, start, end events.LSN) (from events.LSN, wal []byte, err error) {
	size := events.LSN(max(c.WALSegmentSize, 1))
	from = start - start%events.LSN(max(c.WALBlockSize, 1))
	wal = make([]byte, min(end-from, size-from%size))
	return from, wal, pgdata.ReadAt(m.Config().WALPath(c.WALFile(tl, from)), wal, int64(from%size))
}

// upstreamWAL reads up to length bytes of the upstream's WAL. there is false if it does not have that WAL.
// It logs in if conn is nil.
func (m *Manager) upstreamWAL(
	ctx context.Context, upstream events.Upstream, conn *pgconn.PgConn, tl events.Timeline, from events.LSN, length int,
) (wal []byte, there bool, err error) {
	cfg := m.Config()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	if conn == nil {
		if conn, err = connectForReplication(ctx, cfg, upstream); err != nil {
			return nil, false, err
		}
		defer HangUp(conn)
	}
	if wal, there, err = StreamWAL(ctx, conn, from, length, tl); err != nil {
		return nil, false, fmt.Errorf("read WAL of %s: %w", upstream.Name, err)
	}
	return wal, there, nil
}
