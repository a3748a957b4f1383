package dbimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/client/session"
)

// Source is the database to import.
type Source struct {
	// params have no password.
	params   pgclient.Params
	password string
	// id is the server's system identifier and the database's OID. It is set by the first login.
	id, oid string
	// sideDatabase is the database of job.side.
	sideDatabase string
	// gone is set if no server has answered, or the server has no such database.
	gone bool
}

// ParseSource reads the URI. The subscription has no environment, so what the variables add becomes part of the parameters.
// No error repeats the URI.
func ParseSource(uri string, variable func(string) string) (Source, error) {
	p, err := pgclient.ParseURI(uri)
	if !pgclient.IsURI(uri) || err != nil || p["host"] == "" || p["user"] == "" || p["dbname"] == "" {
		return Source{}, errors.New("it must be a URI such as postgresql://USER@HOST/DATABASE")
	}
	optional := strings.Fields("port sslmode sslrootcert sslcert sslkey sslcrl")
	for key := range p {
		switch {
		case key == "password":
			return Source{}, errors.New("leave out the password, which all users of this host can see in a command line; it is asked for")
		case !slices.Contains(optional, key) && key != "host" && key != "user" && key != "dbname":
			return Source{}, fmt.Errorf("it may have only the parameters %s", strings.Join(optional, ", "))
		}
	}
	if strings.Contains(p["host"], ",") {
		return Source{}, errors.New("it must name one host")
	}
	for _, key := range optional {
		p[key] = cmp.Or(p[key], variable("PG"+strings.ToUpper(key)))
	}
	p["port"] = cmp.Or(p["port"], "5432")
	maps.DeleteFunc(p, func(_, value string) bool { return value == "" })
	return Source{params: p, password: variable("PGPASSWORD")}, nil
}

func (s Source) database() string { return s.params["dbname"] }

func (s Source) address() string {
	return net.JoinHostPort(s.params["host"], s.params["port"]) + "/" + s.database()
}

// login returns the parameters with the password, and with further keys and values.
func (s Source) login(more pgclient.Params) pgclient.Params {
	p := maps.Clone(s.params)
	p["password"] = s.password
	maps.Copy(p, more)
	return p
}

// connect overrides a default role of the user, which may lack the right to drop a slot.
func (s Source) connect(ctx context.Context, database string) (*conn, error) {
	return dial(ctx, "the source", s.login(pgclient.Params{"dbname": database}), map[string]string{"role": "none"})
}

// replicate opens a connection that can create a slot.
func (s Source) replicate(ctx context.Context) (*conn, error) {
	return dial(ctx, "the source", s.login(nil),
		map[string]string{"replication": "database", "lock_timeout": "0", "idle_in_transaction_session_timeout": "0"})
}

// conninfo writes parameters as libpq reads them.
func conninfo(p pgclient.Params) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(p)) {
		if p[key] != "" {
			parts = append(parts, key+"='"+strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(p[key])+"'")
		}
	}
	return strings.Join(parts, " ")
}

// connectSide logs in to another database of the source's server, and identifies the source.
func (j *job) connectSide(ctx context.Context) error {
	s := &j.from
	s.findPassword()
	err := j.dialSide(ctx)
	if code(err) == "28P01" && s.password == "" {
		password, asked, failed := j.app.AskSecret(ctx, "Password of "+s.params["user"]+" on the source:")
		if failed != nil {
			return failed
		}
		s.password = password
		if asked {
			err = j.dialSide(ctx)
		}
	}
	s.gone = unanswered(err)
	if strings.HasPrefix(code(err), "28") || code(err) == "42501" || code(err) == "3D000" {
		return session.Fail("Can't log in to the source: %v\nGive the password in PGPASSWORD or ~/.pgpass. The user must also be able to "+
			"connect to postgres or template1, because the source is closed and opened from there", err)
	} else if err != nil {
		return fmt.Errorf("log in to the source: %w", err)
	}
	found, err := j.side.rows(ctx, `SELECT system_identifier, d.oid FROM pg_control_system(), pg_database d WHERE datname = `+literal(s.database()))
	if err != nil {
		return err
	}
	if s.gone = len(found) == 0; s.gone {
		return session.Fail("The source has no database %s", s.database())
	}
	s.id, s.oid = found[0][0]+"/"+found[0][1], found[0][1]
	return nil
}

// dialSide prefers postgres, because a session in template1 blocks CREATE DATABASE.
func (j *job) dialSide(ctx context.Context) (err error) {
	for _, database := range []string{"postgres", "template1"} {
		if database == j.from.database() {
			continue
		}
		j.side, err = j.from.connect(ctx, database)
		j.from.sideDatabase = database
		if code(err) == "" || code(err) == "28P01" {
			break
		}
	}
	return err
}

// slotName is the name of the slot, the subscription and the first publication. It can be derived again if the record is lost, and
// differs from that of another cluster's import.
func (j *job) slotName() string {
	if j.rec != nil {
		return j.rec.Slot
	}
	return fmt.Sprintf("regent_import_%s_%s", j.cluster.Initialize.SystemID, j.from.oid)
}

// insertsPublication has the tables without a key.
func (j *job) insertsPublication() string { return j.slotName() + "_inserts" }

// mark commits a record in the source's WAL, and returns its position. That flushes all earlier commits, asynchronous ones too.
// Consumers of the source database don't get the record, because it is made in another one.
func (j *job) mark(ctx context.Context) (lsn string, err error) {
	return j.side.value(ctx, `SET LOCAL synchronous_commit = local; SELECT pg_logical_emit_message(true, 'regent import', '')`)
}
