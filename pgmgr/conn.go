package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// connectTimeout bounds a connection attempt, login included. With TLS that is six round trips.
	connectTimeout = 3 * time.Second
	// answerTimeout is the agent's limit for a quick query. A server that is frozen or swapping does not enforce its own.
	answerTimeout = 2500 * time.Millisecond
	// pendingLogins limits the unanswered logins to one database of this host.
	pendingLogins = 3
	// closeTimeout limits a graceful close. After it the socket is closed anyway.
	closeTimeout = 500 * time.Millisecond

	// appMonitor and appVerb are the application names of the agent's sessions. Lists of client sessions leave them out.
	// Operators' tools recognize the first.
	appMonitor = "Patroni heartbeat"
	appVerb    = "Patroni restapi"
)

// session is where and as whom to connect.
type session struct {
	host, database, app string
	port                int
	as                  Credentials
	replication         bool
	// local is true for this host's server.
	local bool
	// version is the server's major version, or 0 if it is unknown. superuser is true if as is the configured superuser.
	version   int
	superuser bool
	// params are server parameters of the session.
	params map[string]string
}

// local is a session of the superuser on this host's server.
func (c Config) local(app string) session {
	host, port := c.localHost(), c.Port
	if runs := listensAt(c.DataDir); runs.port != 0 {
		host, port = c.reached(runs), runs.port // a changed address or port takes effect only after a restart
	}
	return session{
		host: host, port: port, database: c.database(), app: app, as: c.Superuser, version: c.dataVersion(), superuser: true, local: true,
	}
}

// dataVersion is the major version of the data directory, 0 if it holds none.
func (c Config) dataVersion() int {
	b, err := os.ReadFile(c.dataPath("PG_VERSION"))
	if err != nil {
		return 0
	}
	return atoi(strings.TrimSpace(string(b)))
}

// reached returns the host for local connections to a server that listens as runs says, even if the configuration has
// changed since it started.
func (c Config) reached(runs listening) string {
	first, _, _ := strings.Cut(c.ListenAddresses, ",")
	switch {
	case c.UseUnixSocket && c.LocalHost == "" && runs.socketDir != "":
		return runs.socketDir
	case c.UseUnixSocket || strings.HasPrefix(c.LocalHost, "/") || runs.address == "" || runs.address == strings.TrimSpace(first):
		return c.localHost()
	default:
		return Config{ListenAddresses: runs.address}.localHost()
	}
}

// connect opens the session. It is not affected by libpq's environment variables and service files, nor by the settings
// of the server, the database or the role.
func (s session) connect(ctx context.Context) (*pgconn.PgConn, error) {
	attempt, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	cfg, err := s.config()
	if err != nil {
		return nil, asBroken("connection settings", err)
	}
	conn, err := s.logIn(attempt, cfg)
	if s.superuser && sqlCode(err) == codeNotAllowed {
		s.superuser = false // the role is not a real superuser, and may not set the preload libraries
		return s.connect(ctx)
	}
	if err != nil {
		return nil, &unconnected{err}
	}
	// A server whose version wasn't known may have more parameters to pin.
	pinned, reported := len(s.own()), conn.ParameterStatus("server_version")
	if _, _ = fmt.Sscanf(reported, "%d", &s.version); len(s.own()) > pinned {
		hangUp(conn)
		return s.connect(ctx)
	}
	return conn, nil
}

// unconnected joins pgconn's error, which has one line per attempt (with and without TLS), into one line for status
// output, logs and the journal.
type unconnected struct{ err error }

func (u *unconnected) Error() string {
	var parts []string
	for line := range strings.Lines(u.err.Error()) {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(parts, line) {
			parts = append(parts, line)
		}
	}
	return strings.Join(parts, " ")
}

func (u *unconnected) Unwrap() error { return u.err }

func (s session) config() (*pgconn.Config, error) {
	// pgconn decides only whether to use TLS. Its checks of certificates differ from libpq's.
	mode := cmp.Or(s.as.SSLMode, "prefer")
	if mode == "verify-ca" || mode == "verify-full" || s.as.SSLRootCert == "system" && mode != "disable" {
		mode = "require"
	}
	info := pgconf.Conninfo{{Name: "sslcert"}, {Name: "sslkey"}, {Name: "sslrootcert"}}.Add("host", s.host).
		Add("port", strconv.Itoa(s.port)).Add("user", s.as.Username).Add("password", s.as.Password).Add("dbname", s.database).
		Add("sslmode", mode)
	if !strings.HasPrefix(s.host, "/") { // a socket has no TLS
		info = info.Add("channel_binding", s.as.ChannelBinding)
	}
	if s.as.Password == "" {
		info = append(info, pgconf.Setting{Name: "passfile", Value: os.DevNull})
	}
	info, parsed, err := despiteEnvironment(info)
	if err != nil {
		return nil, err
	}
	defer parsed()
	cfg, err := pgconn.ParseConfig(info.String())
	if err != nil {
		// The parser's message may quote the string, and the string has the password.
		return nil, errors.New("the credentials can't be used: check sslmode and channel_binding")
	}
	if err := s.as.secure(cfg); err != nil {
		return nil, fmt.Errorf("the credentials' TLS files can't be used: %w", err)
	}
	// Overwrite these, because the environment may have added to them.
	cfg.RuntimeParams, cfg.ValidateConnect = s.own(), nil
	cfg.LookupFunc = dial.Lookup
	cfg.RuntimeParams["application_name"] = s.app
	if s.replication {
		cfg.RuntimeParams["replication"] = "true"
	}
	for name, value := range s.params {
		cfg.RuntimeParams[name] = value
	}
	return cfg, nil
}

// secure replaces the TLS configuration of each attempt that has one.
func (c Credentials) secure(cfg *pgconn.Config) (err error) {
	files := tlsconf.Libpq{
		Mode: c.SSLMode, Cert: c.SSLCert, Key: c.SSLKey, Password: c.SSLPassword, RootCert: c.SSLRootCert, CRL: c.SSLCRL, CRLDir: c.SSLCRLDir,
	}
	if cfg.TLSConfig != nil {
		cfg.TLSConfig, err = files.Config(cfg.Host)
	}
	for _, next := range cfg.Fallbacks {
		if next.TLSConfig != nil && err == nil {
			next.TLSConfig, err = files.Config(next.Host)
		}
	}
	return err
}

// connectLocal opens a session on this host's server, and verifies that it serves this member's data directory. If
// another server has taken the port, that one would answer instead.
func (c Config) connectLocal(ctx context.Context, s session) (*pgconn.PgConn, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", conn.PID()))
	if err != nil {
		return conn, nil // another user's process cannot be inspected, so assume it is the right one
	}
	dir := c.DataDir
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	if cwd != dir {
		hangUp(conn)
		return nil, asBroken("connect to the local server",
			fmt.Errorf("%s port %d is served from %s, not from %s", s.host, s.port, cwd, dir))
	}
	return conn, nil
}

// hangUp closes a connection without waiting long for the server.
func hangUp(conn *pgconn.PgConn) {
	if conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = conn.Close(ctx) // the socket is closed either way
}

// row runs a statement and returns its first row as text; NULL is "".
func row(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]string, error) {
	params := make([][]byte, len(args))
	for i, a := range args {
		params[i] = []byte(a)
	}
	res := conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if res.Err != nil {
		return nil, res.Err
	}
	if len(res.Rows) == 0 {
		return nil, errNoRow
	}
	return texts(res.Rows[0]), nil
}

var errNoRow = errors.New("no row")

// column runs a statement and returns its first column.
func column(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]string, error) {
	params := make([][]byte, len(args))
	for i, a := range args {
		params[i] = []byte(a)
	}
	res := conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if res.Err != nil {
		return nil, res.Err
	}
	var out []string
	for _, r := range res.Rows {
		out = append(out, string(r[0]))
	}
	return out, nil
}

func texts(row [][]byte) []string {
	out := make([]string, len(row))
	for i, v := range row {
		out[i] = string(v)
	}
	return out
}

// replicationCommand runs a command of the replication protocol and returns its
// first row.
func replicationCommand(ctx context.Context, conn *pgconn.PgConn, command string) ([][]byte, error) {
	results, err := conn.Exec(ctx, command).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command, err)
	}
	if len(results) == 0 || len(results[0].Rows) == 0 {
		return nil, fmt.Errorf("%s: %w", command, errNoRow)
	}
	return results[0].Rows[0], nil
}

// identity is the answer to IDENTIFY_SYSTEM.
type identity struct {
	systemID events.SystemID
	timeline events.Timeline
	lsn      events.LSN
}

func identifySystem(ctx context.Context, conn *pgconn.PgConn) (identity, error) {
	r, err := replicationCommand(ctx, conn, "IDENTIFY_SYSTEM")
	if err != nil {
		return identity{}, err
	}
	if len(r) < 3 {
		return identity{}, fmt.Errorf("IDENTIFY_SYSTEM: %d columns", len(r))
	}
	tl, err := strconv.ParseUint(string(r[1]), 10, 32)
	if err != nil {
		return identity{}, fmt.Errorf("IDENTIFY_SYSTEM: timeline: %w", err)
	}
	lsn, err := events.ParseLSN(string(r[2]))
	if err != nil {
		return identity{}, fmt.Errorf("IDENTIFY_SYSTEM: %w", err)
	}
	return identity{systemID: events.SystemID(r[0]), timeline: events.Timeline(tl), lsn: lsn}, nil
}

// isConnRefused recognizes a server that doesn't listen (yet, or any more).
func isConnRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
}

// isConnLost reports whether the connection ended during a statement, with or without a FATAL message from the server.
func isConnLost(err error) bool {
	var pe *pgconn.PgError
	if errors.As(err, &pe) {
		return pe.Severity == "FATAL" || pe.SeverityUnlocalized == "FATAL"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
