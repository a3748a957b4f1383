package pgmgr

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// connectTimeout bounds a first connection attempt, login included. With TLS that is six round trips. A server that
	// accepts the connection and is slow gets more time with each attempt.
	connectTimeout = 3 * time.Second
	// answerTimeout is the agent's limit for a quick query. A server that is frozen or swapping does not enforce its own.
	answerTimeout = 2500 * time.Millisecond
	// PendingLogins limits the unanswered logins to one database of this host.
	PendingLogins = 3
	// closeTimeout limits a graceful close. After it the socket is closed anyway.
	closeTimeout = 500 * time.Millisecond
)

// These are the application names of the agent's sessions. Lists of client sessions leave them out. Operators' tools
// recognize the first.
const (
	AppMonitor   = "Patroni heartbeat"
	AppOperation = "Patroni restapi"
)

// Target is where and as whom to connect.
type Target struct {
	Host, Database, App string
	Port                int
	As                  Credentials
	Replication         bool
	// Kept is for a local session that must outlast a timeout, because no other may be had.
	Kept bool
	// local is true for this host's server.
	local bool
	// aliases are other names of Host, for which the server's certificate may be.
	aliases []string
	// Version is the server's major version, or 0 if it is unknown. Superuser is true if As is the configured superuser.
	Version   int
	Superuser bool
	// Params are server parameters of the session.
	Params map[string]string
}

// LocalTarget is a session of the superuser on this host's server.
func LocalTarget(c Config, app string) Target {
	host, port := c.localAddress(), c.Port
	if runs := ListensAt(c.DataDir); runs.Port != 0 {
		host, port = reachedAt(c, runs), runs.Port // a changed address or port takes effect only after a restart
	}
	return Target{
		Host: host, Port: port, Database: c.AgentDatabase(), App: app, As: c.Superuser, Version: c.DataVersion(), Superuser: true, local: true,
		aliases: ownNames(c),
	}
}

// ownNames returns the names of this host. Its certificate is seldom for the loopback address, at which the agent connects.
func ownNames(c Config) []string {
	host, _ := os.Hostname()
	return slices.DeleteFunc([]string{c.ConnectHost, host, "localhost"}, func(name string) bool { return name == "" })
}

// certified returns the name and address with which libpq passes verify-full on this server. Both are empty if Host will do,
// or if the server can't be asked.
func (s Target) certified(ctx context.Context) (name, address string) {
	if s.As.SSLMode != "verify-full" {
		return "", ""
	}
	conn, err := s.Connect(ctx)
	if err != nil {
		return "", ""
	}
	defer HangUp(conn)
	secured, ok := conn.Conn().(*tls.Conn)
	if !ok {
		return "", ""
	}
	all := append([]string{s.Host}, s.aliases...)
	names := slices.DeleteFunc(slices.Clone(all), func(host string) bool { return net.ParseIP(host) != nil })
	// Names come first, because libpq before 15 ignores a certificate's IP addresses.
	if name = tlsconf.NameFor(secured.ConnectionState().PeerCertificates[0], append(names, all...)); name == s.Host {
		return "", ""
	}
	address, _, _ = net.SplitHostPort(secured.RemoteAddr().String())
	return name, address
}

// reachedAt returns the host for local connections to a server that listens as runs says, even if the configuration has
// changed since it started.
func reachedAt(c Config, runs Listening) string {
	first, _, _ := strings.Cut(c.ListenAddresses, ",")
	switch {
	case c.UseUnixSocket && c.LocalHost == "" && runs.SocketDir != "" && runs.SocketDir[0] != '@':
		return pgconf.RelativeTo(c.DataDir, runs.SocketDir)
	case c.UseUnixSocket || strings.HasPrefix(c.LocalHost, "/") || runs.Address == "" || runs.Address == strings.TrimSpace(first):
		return c.localAddress()
	default:
		return Config{ListenAddresses: runs.Address}.localAddress()
	}
}

// loginTimeouts has a routines.Timeout for each kind of login to each server.
var loginTimeouts sync.Map

// Connect opens the session. Apart from a missing password, nothing comes from libpq's environment variables and files, nor
// from the settings of the server, the database or the role.
func (s Target) Connect(ctx context.Context) (*pgconn.PgConn, error) {
	cfg, err := s.pgConfig()
	if err != nil {
		return nil, Broken("connection settings", err)
	}
	timeout, _ := loginTimeouts.LoadOrStore(fmt.Sprintln(s.Host, s.Port, s.Database, s.App, s.As.Username), new(routines.Timeout))
	attempt, done := timeout.(*routines.Timeout).Begin(ctx, connectTimeout)
	conn, err := s.logIn(attempt, cfg)
	done()
	if s.Superuser && SQLCode(err) == CodeNotAllowed {
		s.As.Password = cfg.Password
		s.Superuser = false // the role is not a real superuser, and may not set the preload libraries
		return s.Connect(ctx)
	}
	if err != nil && s.Version == 0 && s.wantsDirectTLS() && SQLCode(err) == "" && ctx.Err() == nil {
		s.Version = directTLSSince // a proxy may accept nothing else, and before the first copy no data tells the version
		return s.Connect(ctx)
	}
	if err != nil {
		return nil, &unconnected{withPasswordHint(err, cfg)}
	}
	// A server whose version wasn't known may have more parameters to pin.
	pinned, reported := len(s.own()), conn.ParameterStatus("server_version")
	_, _ = fmt.Sscanf(reported, "%d", &s.Version)
	if len(s.own()) > pinned {
		HangUp(conn)
		return s.Connect(ctx)
	}
	return conn, nil
}

// directTLSSince is the first major version that accepts sslnegotiation=direct.
const directTLSSince = 17

// wantsDirectTLS reports whether the TLS handshake is to come first. libpq allows that only if TLS is required.
func (s Target) wantsDirectTLS() bool {
	required := s.As.SSLMode == "require" || strings.HasPrefix(s.As.SSLMode, "verify-")
	return s.As.SSLNegotiation == "direct" && required && !strings.HasPrefix(s.Host, "/")
}

// unconnected joins pgconn's error, which has one line per attempt (with and without TLS), into one line for status
// output, logs and the journal.
type unconnected struct{ err error }

// oneLine wraps an error so that its text is one line.
func oneLine(err error) error { return &unconnected{err} }

func (u *unconnected) Error() string {
	var parts []string
	for line := range strings.Lines(u.err.Error()) {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(parts, line) {
			parts = append(parts, line)
		}
	}
	// With sslmode=prefer, a server without TLS is no part of the failure.
	noTLS := func(line string) bool { return strings.HasSuffix(line, "server refused TLS connection") }
	if !needsTLS(u.err) {
		parts = slices.DeleteFunc(parts, noTLS)
	}
	return strings.Join(parts, " ")
}

func (u *unconnected) Unwrap() error { return u.err }

// pgConfig returns the driver's configuration for the session.
func (s Target) pgConfig() (*pgconn.Config, error) {
	c := s.As
	params := pgclient.Params{
		"host": s.Host, "port": strconv.Itoa(s.Port), "user": c.Username, "dbname": s.Database, "passfile": os.DevNull,
		"channel_binding": c.ChannelBinding, "krbsrvname": c.Krb,
	}
	if strings.HasPrefix(s.Host, "/") { // a socket has no TLS
		delete(params, "channel_binding")
	}
	if s.wantsDirectTLS() && s.Version >= directTLSSince {
		params["sslnegotiation"] = "direct"
	}
	maps.DeleteFunc(params, func(_, value string) bool { return value == "" })
	maps.Copy(params, pgclient.Params{
		"sslmode": cmp.Or(c.SSLMode, "prefer"), "sslcert": c.SSLCert, "sslkey": c.SSLKey, "sslpassword": c.SSLPassword,
		"sslrootcert": c.SSLRootCert, "sslcrl": c.SSLCRL, "sslcrldir": c.SSLCRLDir,
	})
	parsed, err := despiteEnvironment(params)
	if err != nil {
		return nil, err
	}
	defer parsed()
	cfg, err := params.Config(s.aliases...)
	if _, invalid := errors.AsType[*pgconn.ParseConfigError](err); invalid {
		return nil, fmt.Errorf("%w: check sslmode and channel_binding", errCredentials)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", errCredentials, err)
	}
	// Overwrite these, because the environment may have added to them.
	cfg.RuntimeParams, cfg.ValidateConnect, cfg.Password = s.own(), nil, s.password()
	cfg.LookupFunc, cfg.DialFunc = dial.Lookup, (&net.Dialer{Timeout: connectTimeout}).DialContext // the kernel answers on a slow host too
	cfg.RuntimeParams["application_name"] = s.App
	if s.Replication {
		cfg.RuntimeParams["replication"] = "true"
	}
	maps.Copy(cfg.RuntimeParams, s.Params)
	if s.Kept {
		cfg.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler { return interrupter{conn} }
	}
	return cfg, nil
}

// interrupter cancels the statement of a local session when its context ends. pgconn would close the session instead. That still
// happens if the backend doesn't react.
type interrupter struct{ conn *pgconn.PgConn }

func (i interrupter) HandleCancel(context.Context) {
	if pid := int(i.conn.PID()); pid > 0 { // it is 0 during the login
		_ = unix.Kill(pid, unix.SIGINT) // fine if it is gone
	}
	_ = i.conn.Conn().SetDeadline(time.Now().Add(closeTimeout)) // fails only if it is closed
}

func (i interrupter) HandleUnwatchAfterCancel() { _ = i.conn.Conn().SetDeadline(time.Time{}) }

func (s Target) password() string {
	if s.Replication {
		return s.As.findPassword(s.Host, s.Port, replicationDatabase, false)
	}
	return s.As.findPassword(s.Host, s.Port, s.Database, s.Superuser)
}

// withPasswordHint says where a password was looked for, if the server wanted one and none was found.
func withPasswordHint(err error, cfg *pgconn.Config) error {
	said, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || said.Code != CodeInvalidPassword || cfg.Password != "" {
		return err
	}
	why := fmt.Sprintf("no line of %s matches %s:%d", pgpass.Path(), cfg.Host, cfg.Port)
	if _, ignored := pgpass.Read(); ignored != nil {
		why = ignored.Error()
	}
	hinted := *said
	hinted.Message += " (the configuration has no password, and " + why + ")"
	return &hinted
}

// ConnectLocal opens a session on this host's server, and verifies that it serves this member's data directory. If
// another server has taken the port, that one would answer instead.
func ConnectLocal(ctx context.Context, c Config, s Target) (*pgconn.PgConn, error) {
	if refusal := closedByStatus(ctx, c); refusal != nil {
		return nil, refusal
	}
	conn, err := s.Connect(ctx)
	if err != nil {
		return nil, err
	}
	cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", conn.PID()))
	if err != nil {
		return conn, nil // another user's process cannot be inspected, so assume it is the right one
	}
	if dir := disk.RealPath(c.DataDir); cwd != dir {
		HangUp(conn)
		return nil, Broken("connect to the local server",
			fmt.Errorf("%s port %d is served from %s, not from %s", s.Host, s.Port, cwd, dir))
	}
	return conn, nil
}

// HangUp closes a connection without waiting long for the server.
func HangUp(conn *pgconn.PgConn) {
	if conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = conn.Close(ctx) // the socket is closed either way
}

// loginTurns has a semaphore for each database of this host.
var loginTurns sync.Map

// logIn opens a session. A backend that waits for a lock during the login doesn't notice when its client gives up, so
// repeated attempts would use up max_connections. A local login therefore keeps its turn until it is answered.
func (s Target) logIn(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	if !s.local || s.Replication {
		return pgconn.ConnectConfig(ctx, cfg)
	}
	known, _ := loginTurns.LoadOrStore(fmt.Sprintln(s.Host, s.Port, s.Database), make(chan struct{}, PendingLogins))
	turns := known.(chan struct{})
	select {
	case turns <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("earlier logins have no answer yet: %w", ctx.Err())
	}
	var conn *pgconn.PgConn
	answered := make(chan error)
	go func() {
		var err error
		conn, err = pgconn.ConnectConfig(context.WithoutCancel(ctx), cfg)
		<-turns
		select {
		case answered <- err:
		case <-ctx.Done():
			HangUp(conn)
		}
	}()
	select {
	case err := <-answered:
		return conn, err
	case <-ctx.Done():
		return nil, fmt.Errorf("the login gets no answer: %w", ctx.Err())
	}
}

// UpstreamSession is a session on another member.
func UpstreamSession(c Config, up events.Upstream, who Credentials, replication bool) Target {
	return Target{
		Host: up.Host, Port: up.Port, Database: c.AgentDatabase(), App: AppOperation, As: who, Replication: replication,
		Version: c.DataVersion(), Superuser: !replication && who.Username == c.Superuser.Username,
	}
}

// libpqDefaults maps each variable that pgconn reads, and that an agent's session may leave unset, to its keyword and
// default value. PGUSER and PGPASSWORD are left out on purpose: as under Patroni, they supply what the configuration
// lacks.
var libpqDefaults = map[string]pgconf.Setting{
	"PGCONNECT_TIMEOUT": {Name: "connect_timeout", Value: "0"}, "PGTARGETSESSIONATTRS": {Name: "target_session_attrs", Value: "any"},
	"PGSSLCERTMODE": {Name: "sslcertmode", Value: "allow"}, "PGSSLSNI": {Name: "sslsni"},
	"PGSSLNEGOTIATION": {Name: "sslnegotiation"}, "PGCHANNELBINDING": {Name: "channel_binding"}, "PGREQUIREAUTH": {Name: "require_auth"},
	"PGMINPROTOCOLVERSION": {Name: "min_protocol_version"}, "PGMAXPROTOCOLVERSION": {Name: "max_protocol_version"},
}

// despiteEnvironment adds the keywords that keep libpq's variables out of a session. pgconn has no way to ignore them. Call
// done when the parameters have been read.
func despiteEnvironment(params pgclient.Params) (done func(), err error) {
	for variable, def := range libpqDefaults {
		if _, set := os.LookupEnv(variable); set {
			params[def.Name] = cmp.Or(params[def.Name], def.Value)
		}
	}
	if os.Getenv("PGSERVICE") == "" {
		return func() {}, nil
	}
	// A service cannot be unset, only replaced. Use an empty one in an in-memory file.
	fd, err := unix.MemfdCreate("pg_service.conf", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("override PGSERVICE: %w", err)
	}
	done = func() { _ = unix.Close(fd) } // nothing of it is kept
	if _, err := unix.Write(fd, []byte("[regent]\n")); err != nil {
		done()
		return nil, fmt.Errorf("override PGSERVICE: %w", err)
	}
	params["service"], params["servicefile"] = "regent", fmt.Sprintf("/proc/self/fd/%d", fd)
	return done, nil
}
