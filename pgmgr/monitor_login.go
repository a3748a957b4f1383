package pgmgr

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// The monitoring session outlives a change of a password, a certificate or pg_hba.conf. This file tracks whether it could be
// opened again.

// loginRetry is the pause after a failed login, which costs a line in the server's log.
const loginRetry = 10 * time.Second

// monitorLogin holds the configured settings with which the agent connects.
type monitorLogin struct {
	as             Credentials
	host, database string
}

func loginOf(c Config) monitorLogin {
	return monitorLogin{as: c.Superuser, host: c.localAddress(), database: c.AgentDatabase()}
}

// noteLogin records the result of a login of the superuser on this host.
func (mo *Monitor) noteLogin(err error) {
	if err == nil {
		mo.failed.Store(nil)
	} else if WrongLogin(err) { // any other failure proves nothing
		mo.failed.Store(new(whyNotReady(oneLine(err))))
	}
}

// LoginFails returns why the login is known to be wrong, or "".
func (mo *Monitor) LoginFails() string {
	if failed := mo.failed.Load(); failed != nil {
		return *failed
	}
	return ""
}

// spareDatabase is where the agent logs in when it is held up in its own.
const spareDatabase = "template1"

// Detour records that the agent is held up in its own database, and gets an answer in template1.
func (mo *Monitor) Detour() { mo.detour.Store(true) }

// withDetour returns the configuration with the database in which the agent keeps its two sessions.
//
// A standby holds the locks of a primary that has crashed, and so does that primary when it starts as a standby. Only a promotion
// ends them, and that needs sessions that work. So after Detour, a standby is asked in template1. A primary leaves it as soon as
// a login succeeds, because a session there blocks CREATE DATABASE.
func (mo *Monitor) withDetour(cfg Config) Config {
	if mo.detour.Load() && disk.Exists(cfg.DataPath(StandbySignal)) {
		cfg.Database = spareDatabase
	} else {
		mo.detour.Store(false)
	}
	return cfg
}

// renew replaces the session if the configured login has changed. If the new login fails, the old session stays,
// because the error is in a setting and not in the server. The login is then tried again until it works.
func (mo *Monitor) renew(ctx context.Context, cfg Config) {
	now, former := loginOf(cfg), mo.Conn
	current := mo.by == now && mo.LoginFails() == ""
	if current || mo.tried == now && time.Since(mo.triedAt) < loginRetry {
		return
	}
	if mo.connect(ctx, cfg) == nil {
		HangUp(former)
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
