package monitor

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// The monitoring session outlives a change of a password, a certificate or pg_hba.conf. This file tracks whether it could be
// opened again.

// loginRetry is the pause after a failed login, which costs a line in the server's log.
const loginRetry = 10 * time.Second

// login holds the configured settings with which the agent connects.
type login struct {
	as             spec.Credentials
	host, database string
}

func loginOf(c spec.Config) login {
	return login{as: c.Superuser, host: c.LocalAddress(), database: c.AgentDatabase()}
}

// NoteLogin records the result of a login of the superuser on this host.
func (mo *Monitor) NoteLogin(err error) {
	if err == nil {
		mo.failed.Store(nil)
	} else if fail.WrongLogin(err) { // any other failure proves nothing
		mo.failed.Store(new(fail.WhyNotReady(session.OneLine(err))))
	}
}

// LoginFails returns why the login is known to be wrong, or "".
func (mo *Monitor) LoginFails() string {
	if failed := mo.failed.Load(); failed != nil {
		return *failed
	}
	return ""
}

// SpareDatabase is where the agent logs in when it is held up in its own.
const SpareDatabase = "template1"

// Detour records that the agent is held up in its own database, and gets an answer in template1.
func (mo *Monitor) Detour() { mo.detour.Store(true) }

// WithDetour returns the configuration with the database in which the agent keeps its two sessions.
//
// A standby holds the locks of a primary that has crashed, and so does that primary when it starts as a standby. Only a promotion
// ends them, and that needs sessions that work. So after Detour, a standby is asked in template1. A primary leaves it as soon as
// a login succeeds, because a session there blocks CREATE DATABASE.
func (mo *Monitor) WithDetour(cfg spec.Config) spec.Config {
	if mo.detour.Load() && disk.Exists(cfg.DataPath(spec.StandbySignal)) {
		cfg.Database = SpareDatabase
	} else {
		mo.detour.Store(false)
	}
	return cfg
}

// renew replaces the session if the configured login has changed. If the new login fails, the old session stays,
// because the error is in a setting and not in the server. The login is then tried again until it works.
func (mo *Monitor) renew(ctx context.Context, cfg spec.Config) {
	now, former := loginOf(cfg), mo.Conn
	current := mo.by == now && mo.LoginFails() == ""
	if current || mo.tried == now && time.Since(mo.triedAt) < loginRetry {
		return
	}
	if mo.connect(ctx, cfg) == nil {
		session.HangUp(former)
	}
}

// Lend calls use with the session, if there is one. Observations wait meanwhile, so use must be brief.
func (mo *Monitor) Lend(ctx context.Context, use func(*pgconn.PgConn)) {
	if mo.turn.wait(ctx, func() {}) != nil {
		return
	}
	defer mo.turn.release()
	if mo.Conn == nil {
		return
	}
	use(mo.Conn)
	if mo.Conn.IsClosed() {
		mo.Conn = nil
	}
}
