package instance

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// A login fails when clients have used up max_connections, and hangs while a catalog is locked. On a standby, only the promotion
// may end such a lock. So promotions and changes of the synchronous standbys use a session that was opened when the server started.

// keepRetry is the pause after a failed login, which costs a line in the server's log.
const keepRetry = 10 * time.Second

// keptSession is that session. Whoever has received it from Instance.kept may use it, and must send it back.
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

// KeepSession opens the kept session, unless it is open with the configured login, or in use. It runs the statements once, with
// null parameters, so that the session has cached what they need of the catalogs. If the login fails, WithKept logs in itself.
func (in *Instance) KeepSession(ctx context.Context, cfg spec.Config, statements []string) {
	var k keptSession
	select {
	case k = <-in.kept:
		defer func() { in.kept <- k }()
	default:
		return
	}
	login := fmt.Sprintln(cfg.Superuser.Username, cfg.AgentDatabase(), spec.PIDFile(cfg.DataDir))
	if k.login == login && (k.failed.IsZero() && k.alive() || time.Since(k.failed) < keepRetry) {
		return
	}
	s := session.Local(cfg, session.AppOperation)
	s.Kept, s.Params = true, map[string]string{"lock_timeout": "250ms"} // a statement that needs a locked catalog after all must not hang
	conn, err := session.ConnectLocal(ctx, cfg, s)
	if err != nil {
		k.login, k.failed = login, time.Now()
		return
	}
	for _, sql := range statements {
		if parsed, err := conn.Prepare(ctx, "", sql, nil); err == nil { // an error shows when the statement is used
			conn.ExecPrepared(ctx, "", make([][]byte, len(parsed.ParamOIDs)), nil, nil).Read()
		}
	}
	session.HangUp(k.conn)
	k = keptSession{conn: conn, login: login}
}

// WithKept is WithLocal on the kept session, if there is one. Other callers wait meanwhile.
func (in *Instance) WithKept(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	select {
	case k := <-in.kept:
		defer func() { in.kept <- k }()
		if !k.alive() {
			return in.WithLocal(ctx, op, f)
		}
		return classed(ctx, op, f(k.conn))
	case <-ctx.Done():
		return fail.Unavailable(op, context.Cause(ctx))
	}
}

// CloseKept ends the kept session, as soon as it is not in use.
func (in *Instance) CloseKept(ctx context.Context) {
	select {
	case k := <-in.kept:
		session.HangUp(k.conn)
		in.kept <- keptSession{}
	case <-ctx.Done():
	}
}
