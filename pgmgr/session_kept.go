package pgmgr

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// A login fails when clients have used up max_connections, and hangs while a catalog is locked. On a standby, only the promotion
// may end such a lock. So promotions and changes of the synchronous standbys use a session that was opened when the server started.

// keepRetry is the pause after a failed login, which costs a line in the server's log.
const keepRetry = 10 * time.Second

// keptSession is that session. Whoever has received it from Manager.kept may use it, and must send it back.
type keptSession struct {
	conn *pgconn.PgConn
	// login is the role, the database and the postmaster of the last login. failed is when that failed, if it did.
	login  string
	failed time.Time
}

// alive also notices a backend that was terminated while it was idle.
func (k keptSession) alive() bool {
	return k.conn != nil && !k.conn.IsClosed() && syscall.Kill(int(k.conn.PID()), 0) == nil
}

// openKept opens the kept session, unless it is open with the configured login, or in use. It runs the statements once, with
// null parameters, so that the session has cached what they need of the catalogs. If the login fails, withKept logs in itself.
func (m *Manager) openKept(ctx context.Context, cfg Config, statements []string) {
	var k keptSession
	select {
	case k = <-m.kept:
		defer func() { m.kept <- k }()
	default:
		return
	}
	login := fmt.Sprintln(cfg.Superuser.Username, cfg.AgentDatabase(), PIDFile(cfg.DataDir))
	if k.login == login && (k.failed.IsZero() && k.alive() || time.Since(k.failed) < keepRetry) {
		return
	}
	s := LocalTarget(cfg, AppOperation)
	s.Kept, s.Params = true, map[string]string{"lock_timeout": "250ms"} // a statement that needs a locked catalog after all must not hang
	conn, err := ConnectLocal(ctx, cfg, s)
	if err != nil {
		k.login, k.failed = login, time.Now()
		return
	}
	for _, sql := range statements {
		if parsed, err := conn.Prepare(ctx, "", sql, nil); err == nil { // an error shows when the statement is used
			conn.ExecPrepared(ctx, "", make([][]byte, len(parsed.ParamOIDs)), nil, nil).Read()
		}
	}
	HangUp(k.conn)
	k = keptSession{conn: conn, login: login}
}

// withKept is withLocal on the kept session, if there is one. Other callers wait meanwhile.
func (m *Manager) withKept(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	select {
	case k := <-m.kept:
		defer func() { m.kept <- k }()
		if !k.alive() {
			return m.withLocal(ctx, op, f)
		}
		return classedSessionError(ctx, op, f(k.conn))
	case <-ctx.Done():
		return Unavailable(op, context.Cause(ctx))
	}
}

// CloseKept ends the kept session, as soon as it is not in use.
func (m *Manager) CloseKept(ctx context.Context) {
	select {
	case k := <-m.kept:
		HangUp(k.conn)
		m.kept <- keptSession{}
	case <-ctx.Done():
	}
}
