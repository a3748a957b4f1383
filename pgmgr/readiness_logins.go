package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
)

// Inspect returns the first value of a query, for a tool that runs beside the agent. It logs in as the agent does, at
// another member's server or, if at is nil, at this host's, and the session is read-only.
func Inspect(ctx context.Context, cfg Config, at *events.Upstream, query string) (string, error) {
	s := LocalTarget(cfg, AppOperation)
	if at != nil {
		s = UpstreamSession(cfg, *at, cfg.Superuser, false)
		s.Version = 0
	}
	s.Params = map[string]string{"default_transaction_read_only": "on", "search_path": "pg_catalog"}
	conn, err := s.Connect(ctx)
	if err != nil {
		return "", err
	}
	defer HangUp(conn)
	values, err := QueryRow(ctx, conn, query)
	if err != nil {
		return "", err
	}
	return values[0], nil
}

// loginsTimeout bounds all of CheckLogins.
const loginsTimeout = 20 * time.Second

// loginCheck collects what CheckLogins finds.
type loginCheck struct {
	cfg           Config
	wrong, doubts []error
	// managed is true if an agent has written this server's configuration. Its pg_hba.conf may then admit only the other
	// members.
	managed bool
}

// CheckLogins tries the configured logins on the running server, and changes nothing. It logs in as the agent does, and
// as the other members will: at self, and on a standby also at its upstream. If reads is true, it also tries the rewind
// role. wrong lists what a server has refused, and doubts lists what could not be determined.
func CheckLogins(ctx context.Context, cfg Config, self events.Upstream, reads bool) (wrong, doubts []error) {
	ctx, cancel := context.WithTimeout(ctx, loginsTimeout)
	defer cancel()
	c := loginCheck{cfg: cfg}
	conn, err := ConnectLocal(ctx, cfg, LocalTarget(cfg, AppOperation))
	if err != nil {
		c.failed(fmt.Errorf("the agent cannot log in as %s (postgresql.authentication.superuser): %w", cfg.Superuser.Username, err))
		return c.wrong, c.doubts
	}
	defer HangUp(conn)
	conf, _ := os.ReadFile(cfg.ConfFile()) // if it is missing, no agent has written it
	c.managed = isGenerated(conf)
	c.hasRole(ctx, conn, "superuser", cfg.Superuser, "SUPERUSER")
	servers := []events.Upstream{self}
	switch from, err := QueryRow(ctx, conn,
		"SELECT sender_host, sender_port FROM pg_catalog.pg_stat_wal_receiver WHERE sender_host IS NOT NULL"); {
	case err == nil:
		servers = append(servers, events.Upstream{Host: from[0], Port: Atoi(from[1])})
	case !errors.Is(err, ErrNoRow):
		c.doubts = append(c.doubts, fmt.Errorf("find the server's upstream: %w", err))
	}
	if c.hasRole(ctx, conn, "replication", cfg.Replication, "REPLICATION") {
		c.logIn(ctx, servers, "replication", cfg.Replication, true)
	}
	switch {
	case !reads:
	case cfg.Rewind.Username == "":
		c.logIn(ctx, servers, "superuser", cfg.Superuser, false)
	case c.hasRole(ctx, conn, "rewind", cfg.Rewind, "LOGIN"):
		c.logIn(ctx, servers, "rewind", cfg.Rewind, false)
	}
	return c.wrong, c.doubts
}

// hasRole reports whether the role exists, may log in and has the attribute.
func (c *loginCheck) hasRole(ctx context.Context, conn *pgconn.PgConn, key string, who Credentials, attribute string) bool {
	r, err := QueryRow(ctx, conn, `SELECT rolcanlogin AND (rolsuper OR $2 = 'LOGIN' OR $2 = 'REPLICATION' AND rolreplication)
		FROM pg_catalog.pg_roles WHERE rolname = $1`, who.Username, attribute)
	role := fmt.Sprintf("role %q (postgresql.authentication.%s)", who.Username, key)
	if attribute != "LOGIN" {
		attribute = "LOGIN " + attribute
	}
	switch {
	case errors.Is(err, ErrNoRow):
		c.wrong = append(c.wrong,
			fmt.Errorf("%s does not exist. Run on the primary: CREATE ROLE %q %s PASSWORD '…'", role, who.Username, attribute))
	case err != nil:
		c.doubts = append(c.doubts, fmt.Errorf("look up %s: %w", role, err))
	case r[0] != "t":
		c.wrong = append(c.wrong,
			fmt.Errorf("%s lacks a privilege. Name another, or run on the primary: ALTER ROLE %q %s", role, who.Username, attribute))
	default:
		return true
	}
	return false
}

func (c *loginCheck) logIn(ctx context.Context, servers []events.Upstream, key string, who Credentials, replication bool) {
	purpose := "pg_rewind and copies of logical slots"
	if replication {
		purpose = "replication"
	}
	for _, at := range servers {
		conn, err := UpstreamSession(c.cfg, at, who, replication).Connect(ctx)
		HangUp(conn)
		if err != nil {
			c.failed(fmt.Errorf(
				"members cannot log in to %s as %s (postgresql.authentication.%s) for %s. Check the password, and that pg_hba.conf admits "+
					"every member's address, this one's too: %w",
				net.JoinHostPort(at.Host, strconv.Itoa(at.Port)), who.Username, key, purpose, err))
		}
	}
}

// failed counts a login as wrong only if the server or the client has rejected it. A server that is starting, or does not
// listen there yet, leaves that open.
func (c *loginCheck) failed(err error) {
	if WrongLogin(err) && !(c.managed && SQLCode(err) == CodeInvalidAuth) {
		c.wrong = append(c.wrong, err)
	} else {
		c.doubts = append(c.doubts, err)
	}
}
