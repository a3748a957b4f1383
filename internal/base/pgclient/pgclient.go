// Package pgclient turns libpq's parameters into pgconn's configuration. Every connection of the product to PostgreSQL or
// PgBouncer gets its configuration here, because pgconn's own handling of TLS differs from libpq's: it rejects some key
// files and some certificates that psql accepts, and reads no revocation lists.
package pgclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgservicefile"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/tlsconf"
)

// Params are libpq's parameters, by their keywords. The service file and the environment supply those that are missing,
// but not those that are empty.
type Params map[string]string

var offerKerberos = sync.OnceFunc(func() { pgconn.RegisterGSSProvider(kerberosProvider()) })

// Config returns pgconn's configuration. The server's certificate may also be for one of the host's aliases.
func (p Params) Config(aliases ...string) (*pgconn.Config, error) {
	offerKerberos()
	files := p.files()
	rest := Params{}
	maps.Copy(rest, p)
	// pgconn decides only whether to use TLS.
	rest["sslcert"], rest["sslkey"], rest["sslrootcert"] = "", "", ""
	if files.RootCert == "system" && files.Mode != "disable" {
		rest["sslmode"] = "require"
	}
	delete(rest, "password") // the parser's errors quote the string
	delete(rest, "sslpassword")
	cfg, err := pgconn.ParseConfig(rest.conninfo())
	if err != nil {
		return nil, err
	}
	cfg.Password = cmp.Or(p["password"], cfg.Password)
	for _, unknown := range []string{"sslcrl", "sslcrldir"} { // pgconn would send them to the server
		delete(cfg.RuntimeParams, unknown)
	}
	secure := func(host string, plain *tls.Config) (*tls.Config, error) {
		if plain == nil {
			return nil, nil
		}
		secured, err := files.Config(host, aliases...)
		if err == nil {
			secured.ServerName, secured.NextProtos = plain.ServerName, plain.NextProtos // by sslsni and sslnegotiation
		}
		return secured, err
	}
	if cfg.TLSConfig, err = secure(cfg.Host, cfg.TLSConfig); err != nil {
		return nil, err
	}
	for _, next := range cfg.Fallbacks {
		if next.TLSConfig, err = secure(next.Host, next.TLSConfig); err != nil {
			return nil, err
		}
	}
	return cfg, nil
}

// Lenient returns the parameters without root certificates, if TLS is optional. libpq would verify by them even then, but a
// root.crt in a user's home directory may be meant for other servers.
func (p Params) Lenient() Params {
	if f := p.files(); f.RootCert == "system" || !slices.Contains([]string{"", "allow", "prefer"}, f.Mode) {
		return p
	}
	lenient := Params{}
	maps.Copy(lenient, p)
	lenient["sslrootcert"] = filepath.Join(os.DevNull, "none") // empty would mean root.crt
	return lenient
}

func (p Params) conninfo() string {
	var b strings.Builder
	quote := strings.NewReplacer(`\`, `\\`, `'`, `\'`)
	for _, key := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(&b, "%s='%s' ", key, quote.Replace(p[key]))
	}
	return b.String()
}

// files returns the parameters of TLS, from wherever libpq would take them. pgconn doesn't show what it has found.
func (p Params) files() tlsconf.Libpq {
	var service map[string]string
	get := func(key string) string {
		for _, source := range []map[string]string{p, service} {
			if value, set := source[key]; set {
				return value
			}
		}
		return os.Getenv("PG" + strings.ToUpper(key))
	}
	if name := get("service"); name != "" { // pgconn reports a missing file or service
		home, _ := os.UserHomeDir()
		if all, err := pgservicefile.ReadServicefile(cmp.Or(get("servicefile"), filepath.Join(home, ".pg_service.conf"))); err == nil {
			if found, err := all.GetService(name); err == nil {
				service = found.Settings
			}
		}
	}
	return tlsconf.Libpq{
		Mode: get("sslmode"), Cert: get("sslcert"), Key: get("sslkey"), Password: get("sslpassword"),
		RootCert: get("sslrootcert"), CRL: get("sslcrl"), CRLDir: get("sslcrldir"),
	}
}

// ConnectPastLimit logs in. If max_connections is used up, it logs in as a walsender, which has a limit of its own and runs SQL
// too. That is only for a superuser, and never takes the last free walsender from a standby. It can't use the extended protocol.
func ConnectPastLimit(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	const tooManyConnections = "53300"
	const mayBorrowSQL = `SELECT FROM pg_catalog.pg_stat_replication HAVING pg_catalog.current_setting('is_superuser')::bool
		AND pg_catalog.count(*) < pg_catalog.current_setting('max_wal_senders')::int`
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if refusal, is := errors.AsType[*pgconn.PgError](err); is && refusal.Code == tooManyConnections {
		cfg = cfg.Copy()
		cfg.RuntimeParams["replication"] = "database"
		if sender, err := pgconn.ConnectConfig(ctx, cfg); err == nil {
			if results, err := sender.Exec(ctx, mayBorrowSQL).ReadAll(); err == nil && len(results[0].Rows) > 0 {
				return sender, nil
			}
			_ = sender.Close(ctx) // the socket is closed either way
		}
	}
	return conn, err
}

// Rows sends the statements as one message, and returns the rows of all as text. NULL is empty.
func Rows(ctx context.Context, conn *pgconn.PgConn, sql string) (rows [][]string, err error) {
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, r := range results {
		for _, values := range r.Rows {
			row := make([]string, len(values))
			for i, v := range values {
				row[i] = string(v)
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}
