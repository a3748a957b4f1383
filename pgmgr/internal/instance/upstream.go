package instance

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
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// SetStandbyLeader says whether the configuration is written for that role from now on.
func (in *Instance) SetStandbyLeader(leads bool) { in.standbyLeader.Store(leads) }

// ConfigFor returns the current configuration for a server with that upstream.
func (in *Instance) ConfigFor(up *events.Upstream) spec.Config {
	c := in.Config()
	if c.Standby != nil && (in.standbyLeader.Load() || c.IsRemote(up)) {
		c.Replica = c.Standby.Leader
	}
	return c
}

// RemoteServer is one of the remote's servers, as it answered.
type RemoteServer events.RemoteServer

// AskRemote queries all of the remote's servers concurrently, and returns those that answered. The error describes the
// others.
func (in *Instance) AskRemote(ctx context.Context, remote events.Upstream) ([]RemoteServer, error) {
	each := remote.Each()
	found, errs := make([]RemoteServer, len(each)), make([]error, len(each))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var asked sync.WaitGroup
	for i, at := range each {
		asked.Go(func() {
			var up UpstreamPosition
			if up, errs[i] = in.UpstreamPosition(ctx, at); errs[i] == nil {
				found[i] = RemoteServer{At: at, System: up.SystemID, Primary: !up.Recovering, Timeline: up.Timeline, Position: up.LSN}
			}
			if found[i].Primary {
				time.AfterFunc(session.ConnectTimeout, cancel) // the timeout of a frozen server grows
			}
		})
	}
	asked.Wait()
	found = slices.DeleteFunc(found, func(s RemoteServer) bool { return s.System == "" })
	if err := errors.Join(errs...); err != nil {
		return found, fail.Unavailable("ask the remote", session.OneLine(err))
	}
	return found, nil
}

// OneOf picks the server that an operation uses. Of several, that is the primary on the newest timeline.
func (in *Instance) OneOf(ctx context.Context, up events.Upstream) (events.Upstream, error) {
	if up.More == "" {
		return up, nil
	}
	found, err := in.AskRemote(ctx, up)
	if len(found) == 0 {
		return up, err
	}
	var best RemoteServer
	for _, s := range found {
		if s.Primary && s.Timeline > best.Timeline {
			best = s
		}
	}
	if !best.Primary {
		return up, fail.Unavailable("ask the remote", fmt.Errorf("none of %s answers as a primary", up.Addr()))
	}
	return best.At, nil
}

// AskUpstream returns the first row of a query, for which it logs in to another server.
func (in *Instance) AskUpstream(ctx context.Context, up events.Upstream, who spec.Credentials, sql string) (row []string, err error) {
	err = in.WithUpstream(ctx, up, who, func(ctx context.Context, conn *pgconn.PgConn) error {
		row, err = session.Row(ctx, conn, sql)
		return err
	})
	return row, err
}

// WithUpstream runs f on a new session at another server, for at most the stall limit.
func (in *Instance) WithUpstream(
	ctx context.Context, up events.Upstream, who spec.Credentials, f func(context.Context, *pgconn.PgConn) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, in.Config().StallLimit())
	defer cancel()
	conn, err := session.UpstreamSession(in.Config(), up, who, false).Connect(ctx)
	if err != nil {
		return fmt.Errorf("connect to %s: %w", up.Name, err)
	}
	defer session.HangUp(conn)
	return f(ctx, conn)
}

func connectForReplication(ctx context.Context, cfg spec.Config, up events.Upstream) (*pgconn.PgConn, error) {
	conn, err := session.UpstreamSession(cfg, up, cfg.Replication, true).Connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to %s for replication: %w", up.Name, err)
	}
	return conn, nil
}

// IdentifyUpstream runs IDENTIFY_SYSTEM on the upstream.
func (in *Instance) IdentifyUpstream(ctx context.Context, cfg spec.Config, up events.Upstream) (session.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := connectForReplication(ctx, cfg, up)
	if err != nil {
		return session.Identity{}, err
	}
	defer session.HangUp(conn)
	return session.IdentifySystem(ctx, conn)
}

// UpstreamPosition is the upstream's history.
type UpstreamPosition struct {
	session.Identity
	Recovering bool
	Lineage    pgdata.Lineage
	// conn is the session of OpenUpstream, which can serve one TimelineCollision.
	conn *pgconn.PgConn
}

// Close ends the session of OpenUpstream.
func (up *UpstreamPosition) Close() {
	session.HangUp(up.conn)
	up.conn = nil
}

// UpstreamPosition reads the upstream's identity and history over a replication connection, and whether it is in recovery.
func (in *Instance) UpstreamPosition(ctx context.Context, upstream events.Upstream) (UpstreamPosition, error) {
	up, err := in.OpenUpstream(ctx, upstream)
	up.Close()
	return up, err
}

// OpenUpstream is UpstreamPosition, but keeps the session, because a login takes many round trips.
func (in *Instance) OpenUpstream(ctx context.Context, upstream events.Upstream) (up UpstreamPosition, err error) {
	defer func() {
		if err != nil {
			up.Close()
		}
	}()
	cfg := in.Config()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := connectForReplication(ctx, cfg, upstream)
	if err != nil {
		return up, err
	}
	up.conn = conn
	if up.Identity, err = session.IdentifySystem(ctx, conn); err != nil {
		return up, err
	}
	if up.Timeline > 1 {
		r, err := session.ReplicationCommand(ctx, conn, "TIMELINE_HISTORY "+strconv.Itoa(int(up.Timeline)))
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
		r, err := session.ReplicationCommand(ctx, conn, "SHOW transaction_read_only")
		if err != nil {
			return up, err
		}
		status = string(r[0])
	}
	up.Recovering = status == "on"
	return up, nil
}

// WALRemoved reports whether the upstream says that it no longer has the segment that begins at from.
func (in *Instance) WALRemoved(ctx context.Context, upstream events.Upstream, from events.LSN, tl events.Timeline) bool {
	cfg := in.Config()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	conn, err := connectForReplication(ctx, cfg, upstream)
	if err != nil {
		return false
	}
	defer session.HangUp(conn)
	if id, err := session.IdentifySystem(ctx, conn); err != nil || from >= id.LSN {
		return false // the request would wait for WAL that is not written yet
	}
	if err := session.AskWAL(conn, from, tl); err != nil {
		return false
	}
	for {
		msg, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return fail.SQLCode(err) == fail.CodeUndefinedFile
		}
		switch msg := msg.(type) {
		case *pgproto3.ErrorResponse:
			return msg.Code == fail.CodeUndefinedFile
		case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.ReadyForQuery:
			return false
		}
	}
}

// TimelineCollision checks whether a local timeline is the upstream's, or a different one with the same number. If a
// primary dies before any member has learned of its timeline, the next primary reuses the number, and may even branch
// off at the same position. The first record of a timeline tells them apart, because it holds the time of the
// promotion. The result is "" if they are the same, or if either side no longer has that record.
func (in *Instance) TimelineCollision(
	ctx context.Context, c pgdata.Control, tl events.Timeline, up UpstreamPosition, upstream events.Upstream,
) (string, error) {
	ancestors := up.Lineage.Before(tl)
	if len(ancestors) == 0 {
		return "", nil
	}
	forkLSN := ancestors[len(ancestors)-1].LSN
	r, err := in.WALRecordAt(ctx, c, tl, forkLSN)
	if errors.Is(err, ErrNoRecord) || err == nil && r.Start-forkLSN > events.LSN(pgdata.WALLongHeader) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	same, there, err := in.SameWAL(ctx, c, tl, r, upstream, up.conn)
	if err != nil || same || !there {
		return "", err
	}
	return fmt.Sprintf("the local timeline %d differs from %s's timeline of that number: both began at %s, with different WAL",
		tl, upstream.Name, forkLSN), nil
}

// SameWAL compares a record, with what is before it on its page, with the upstream's
// WAL of that timeline. there is false when the upstream does not have that WAL. It needs only the replication login.
// conn is as for UpstreamWAL.
func (in *Instance) SameWAL(
	ctx context.Context, c pgdata.Control, tl events.Timeline, r walRecord, upstream events.Upstream, conn *pgconn.PgConn,
) (same, there bool, err error) {
	from, ours, err := in.LocalWAL(c, tl, r.Start, r.End)
	if err != nil {
		return false, false, err
	}
	theirs, there, err := in.UpstreamWAL(ctx, upstream, conn, tl, from, len(ours))
	return there && bytes.Equal(theirs, ours), there, err
}

// LocalWAL reads a stretch of this host's WAL, from the start of its page, and within one segment.
func (in *Instance) LocalWAL(c pgdata.Control, tl events.Timeline, start, end events.LSN) (from events.LSN, wal []byte, err error) {
	size := events.LSN(max(c.WALSegmentSize, 1))
	from = start - start%events.LSN(max(c.WALBlockSize, 1))
	wal = make([]byte, min(end-from, size-from%size))
	return from, wal, pgdata.ReadAt(in.Config().WALPath(c.WALFile(tl, from)), wal, int64(from%size))
}

// UpstreamWAL reads up to length bytes of the upstream's WAL. there is false if it does not have that WAL.
// It logs in if conn is nil.
func (in *Instance) UpstreamWAL(
	ctx context.Context, upstream events.Upstream, conn *pgconn.PgConn, tl events.Timeline, from events.LSN, length int,
) (wal []byte, there bool, err error) {
	cfg := in.Config()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	if conn == nil {
		if conn, err = connectForReplication(ctx, cfg, upstream); err != nil {
			return nil, false, err
		}
		defer session.HangUp(conn)
	}
	if wal, there, err = session.StreamWAL(ctx, conn, from, length, tl); err != nil {
		return nil, false, fmt.Errorf("read WAL of %s: %w", upstream.Name, err)
	}
	return wal, there, nil
}
