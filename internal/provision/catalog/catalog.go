// Package catalog makes PostgreSQL's roles, databases and extensions match the plan. It drops nothing.
//
// What an earlier plan had is the comment of spec.PlanRole, so it follows restores and standby clusters. A name is added to that
// before or with its first change, and is removed after its last. So a run can end anywhere.
package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Connector logs in to a database of one member as the superuser, in a session whose statements are not logged.
type Connector func(ctx context.Context, database string) (*pgconn.PgConn, error)

// Findings say how the server differs from the plan. They have no secrets.
type Findings struct {
	// Steps are what Converge would do now, as sentences for the user.
	Steps []string
	// Waiting are the extensions that can be created only when their libraries are preloaded.
	Waiting []string
	// Libraries are the preloaded ones that installed extensions need, planned or not. Parameters are what those need besides.
	Libraries  []string
	Parameters plan.Values
	// Drift differs too, and is for the user to decide.
	Drift []string
	// Steps lock out Leavers, and change the passwords of the existing roles Changed. Pooled are those of them under pool_users.
	Leavers, Changed, Pooled []string
}

// Compare changes nothing. It fails if the plan cannot be carried out.
func Compare(ctx context.Context, connect Connector, c plan.Cluster, s plan.Secrets) (Findings, error) {
	sv := &server{connect: connect}
	defer sv.close(ctx)
	w, err := compare(ctx, sv, c, s)
	if err == nil {
		w.findLibraries(ctx)
		err = w.findDrift(ctx)
	}
	return w.Findings, err
}

// Converge carries out the steps on the primary, and checks the result. It can be interrupted and repeated.
func Converge(ctx context.Context, connect Connector, c plan.Cluster, s plan.Secrets) error {
	sv := &server{connect: connect}
	defer sv.close(ctx)
	for round := 0; ; round++ { // a table can be created between the grants for the present and those for the future
		w, err := compare(ctx, sv, c, s)
		switch {
		case err != nil || len(w.Steps) == 0:
			return err
		case round == 3:
			return fmt.Errorf("these steps have no lasting effect: %s", strings.Join(w.Steps, "; "))
		}
		if err := w.carryOut(ctx); err != nil {
			return err
		}
	}
}

// memory is what a plan has had.
type memory struct {
	Users []string `json:"users,omitempty"`
	// Settings has their names by the role, and Readers is by the database.
	Settings map[string][]string `json:"settings,omitempty"`
	Readers  map[string][]string `json:"readers,omitempty"`
	// Creating are the databases that have yet to be closed to other users.
	Creating []string `json:"creating,omitempty"`
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func unions(a, b map[string][]string) map[string][]string {
	all := map[string][]string{}
	for _, key := range union(slices.Collect(maps.Keys(a)), slices.Collect(maps.Keys(b))) {
		all[key] = union(a[key], b[key])
	}
	return all
}

// store returns the statement that makes this the server's memory.
func (m memory) store() string {
	text, _ := json.Marshal(m) // it has only strings
	return "COMMENT ON ROLE " + plan.PlanRole + " IS " + literal(string(text))
}

// work is the outcome of one comparison.
type work struct {
	Findings
	*server
	plan     plan.Cluster
	secrets  plan.Secrets
	had, has memory
	// The server has these roles, owners of databases and preloaded libraries. scheduler is pg_cron's database.
	roles     map[string]role
	owners    map[string]string
	loaded    []string
	scheduler string
	// first are the statements of the transaction that changes the roles. later follow it.
	first []string
	later []step
}

// step is either a statement, or a query that returns statements.
type step struct{ what, database, statement, generator string }

func compare(ctx context.Context, sv *server, c plan.Cluster, s plan.Secrets) (*work, error) {
	w := &work{server: sv, plan: c, secrets: s}
	w.has = memory{Users: c.FurtherUsers(), Settings: map[string][]string{}, Readers: map[string][]string{}}
	for _, part := range []func(context.Context) error{w.readRoles, w.compareRoles, w.compareDatabases} {
		if err := part(ctx); err != nil {
			return w, err
		}
	}
	if len(w.Steps) == 0 && w.had.store() != w.has.store() {
		w.say("note in PostgreSQL which users, readers and settings are the plan's")
	}
	return w, nil
}

func (w *work) say(format string, args ...any) string {
	w.Steps = append(w.Steps, fmt.Sprintf(format, args...))
	return w.Steps[len(w.Steps)-1]
}

func (w *work) carryOut(ctx context.Context) error {
	both := memory{
		union(w.had.Users, w.has.Users), unions(w.had.Settings, w.has.Settings), unions(w.had.Readers, w.has.Readers), w.had.Creating,
	}
	if both.store() != (memory{}).store() {
		if _, exists := w.roles[plan.PlanRole]; !exists {
			w.first = append(w.first, "CREATE ROLE "+plan.PlanRole)
		}
		w.first = append(w.first, both.store())
		w.later = append(w.later, step{"note what the plan has", home, w.has.store(), ""})
	}
	for _, s := range append([]step{{"change the roles", home, strings.Join(w.first, ";"), ""}}, w.later...) {
		statements, err := []string{s.statement}, error(nil)
		if s.generator != "" {
			statements, err = w.list(ctx, s.database, s.generator)
		}
		for batch := range slices.Chunk(statements, 200) { // a transaction can hold only so many locks
			if err == nil {
				_, err = w.rows(ctx, s.database, strings.Join(batch, ";"))
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
	}
	return nil
}

// home is the database for what all databases share.
const home = "postgres"

// prepare undoes what a database's owner has set, so that none of its functions, operators or settings act for the superuser.
const prepare = `SET statement_timeout = 0; SET ROLE NONE; SET search_path = pg_catalog, pg_temp;
	SELECT set_config(name, boot_val, false) FROM pg_settings WHERE source = 'database' AND context = 'user';
	SET client_encoding = UTF8; SET password_encryption = 'scram-sha-256'; SET jit = off;
	SET lock_timeout = '5s'; SET statement_timeout = '5min'`

// server has one session at a time, because a cluster may have more databases than free connections.
type server struct {
	connect  Connector
	conn     *pgconn.PgConn
	database string
}

func (s *server) close(ctx context.Context) {
	if s.conn != nil {
		_ = s.conn.Close(ctx) // all its statements have ended
		s.conn = nil
	}
}

// rows runs statements in one transaction, and returns the rows of all.
func (s *server) rows(ctx context.Context, database, sql string) (rows [][]string, err error) {
	if s.conn == nil || s.database != database {
		s.close(ctx)
		if s.conn, err = s.connect(ctx, database); err == nil {
			_, err = s.conn.Exec(ctx, prepare).ReadAll()
		}
		s.database = database
		if err != nil {
			s.close(ctx)
			return nil, fmt.Errorf("open the database %s: %w", database, err)
		}
	}
	return pgclient.Rows(ctx, s.conn, sql)
}

// list returns the first column.
func (s *server) list(ctx context.Context, database, sql string) (values []string, err error) {
	rows, err := s.rows(ctx, database, sql)
	for _, row := range rows {
		values = append(values, row[0])
	}
	return values, err
}

func ident(name string) string   { return pgconf.QuoteIdent(name) }
func literal(text string) string { return pgconf.QuoteLiteral(text) }
