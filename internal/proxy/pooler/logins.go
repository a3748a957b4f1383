package pooler

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

// RELOAD, RECONNECT, PAUSE and KILL cut short a login to the server. PgBouncer takes that for a failed login. It then turns away the
// clients of that pool until another login has succeeded, and waits server_login_retry before it tries one.

const (
	loginRetry = "server_login_retry"
	poolSize   = "default_pool_size"
	// shortRetry also marks the settings as changed by a sidecar. RELOAD puts back those of the file.
	shortRetry = "0.01"
	// loginWithin is how long a login to a healthy primary may take.
	loginWithin = 2 * time.Second
)

// setting returns "" if PgBouncer doesn't tell.
func (c *console) setting(ctx context.Context, key string) string {
	settings, _ := c.run(ctx, "SHOW CONFIG")
	for _, setting := range settings {
		if setting["key"] == key {
			return setting["value"]
		}
	}
	return ""
}

func (c *console) set(ctx context.Context, key, value string) error {
	_, err := c.run(ctx, "SET "+key+" = '"+value+"'")
	return err
}

// awaitLogins returns when PgBouncer is not logging in to a server, or at the limit.
func (c *console) awaitLogins(ctx context.Context, limit time.Duration) {
	for begun := time.Now(); ; {
		pools, _ := c.run(ctx, "SHOW POOLS") // the next command reports an error
		busy := slices.ContainsFunc(pools, func(pool map[string]string) bool { return pool["sv_login"] != "0" })
		if !busy || time.Since(begun) > limit || !routines.Pause(ctx, 2*time.Millisecond) {
			return
		}
	}
}

// betweenLogins runs commands while PgBouncer is not logging in. Meanwhile each pool that has a connection counts as full, so that
// no login begins. It keeps using the connections that it has. After an error the pools may still be that small, so the caller must
// reload.
func (c *console) betweenLogins(ctx context.Context, commands func() error) error {
	retry, size := c.setting(ctx, loginRetry), c.setting(ctx, poolSize)
	if retry == "" || size == "" || c.set(ctx, loginRetry, shortRetry) != nil {
		return commands()
	}
	_ = c.set(ctx, poolSize, "1") // without it, a login is seldom cut short
	c.awaitLogins(ctx, loginWithin)
	err := commands()
	ctx = context.WithoutCancel(ctx)
	switch c.setting(ctx, loginRetry) {
	case "":
		return cmp.Or(err, errors.New("PgBouncer has stopped answering"))
	case shortRetry:
		if failed := c.set(ctx, poolSize, size); failed != nil { // the mark must stay
			return cmp.Or(err, failed)
		}
		return cmp.Or(err, c.set(ctx, loginRetry, retry))
	default:
		return err
	}
}
