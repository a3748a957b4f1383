package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// firstWithAmcheck is the first version of PostgreSQL that has pg_amcheck.
const firstWithAmcheck = 140000

// Verification is what VerifyBackup has found out, as far as it got.
type Verification struct {
	// Backup and Result are as in SideServer. Notes are what the operator should know.
	Backup, Result string
	Notes          []string
	// Recent is the time of the last replayed commit, or of the backup if there was none.
	Recent time.Time
	// Restoring is how long the method and the recovery took.
	Restoring time.Duration
	// Passed describes the checks that found nothing.
	Passed []string
}

// VerifyBackup makes a side restore, checks the copy for corruption, and removes it, also after a failure or when ctx
// ends. Every fault is an error, including a gap in the archive. No log is left, so the error quotes what matters.
func VerifyBackup(ctx context.Context, c pgmgr.Config, o SideRestore, g *pgmgr.Gauge, log *slog.Logger) (v Verification, err error) {
	began := time.Now()
	s, err := PlanSide(ctx, c, o, log)
	if err != nil {
		return v, err
	}
	version, err := s.production.ServerVersion(ctx)
	if err == nil && version >= firstWithAmcheck {
		_, err = exec.LookPath(s.Config().Tool("pg_amcheck"))
	}
	if err == nil {
		err = s.Claim()
	}
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, s.Remove(context.WithoutCancel(ctx))) }()
	// The segments before the member's last checkpoint are complete, so an archive that works has them.
	own := s.plan.own.control
	s.plan.live, s.options.System, s.options.End = true, own.SystemID, own.RedoLSN
	server, r, err := s.Restore(ctx, g)
	v = Verification{Backup: server.Backup, Result: server.Result, Notes: r.course.notes(), Recent: r.recent, Restoring: time.Since(began)}
	if err != nil {
		return v, err
	}
	switch system := s.KnownControl().SystemID; {
	case server.Gap != "":
		err = errors.New(server.Gap)
	case s.plan.own.Timeline == 0:
		v.Notes = append(v.Notes, "this member has no data, so nothing shows whether the archive is up to date")
	case system != own.SystemID:
		err = fmt.Errorf("the backup is of another cluster: its system identifier is %s, and this member's is %s", system, own.SystemID)
	case r.course.unarchived:
		err = fmt.Errorf("the archive lacks this member's timeline %d", s.plan.own.Timeline)
	}
	return v, errors.Join(err, s.checkChecksums(ctx, &v, g), s.CheckRelations(ctx, &v, version >= firstWithAmcheck, g))
}

// Remove deletes the copy. A directory that was made to hold it stays if somebody has put something else there.
func (s *sideCopy) Remove(ctx context.Context) error {
	err := s.EndLeftovers(ctx)
	for _, name := range []string{"data", "tablespaces", "run"} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(s.options.Dir, name)))
	}
	for _, dir := range slices.Backward(s.created) {
		_ = os.Remove(dir)
	}
	if err != nil {
		return fmt.Errorf("remove the copy in %s: %w", s.options.Dir, err)
	}
	return nil
}

// checkChecksums reads every page of the stopped copy. That includes the kinds of indexes that amcheck can't check.
func (s *sideCopy) checkChecksums(ctx context.Context, v *Verification, g *pgmgr.Gauge) error {
	control, err := s.Control(ctx)
	if err != nil {
		return err
	}
	if control.ChecksumVersion == 0 {
		v.Notes = append(v.Notes, "the cluster has no data checksums, so damage that leaves a page well-formed is not detected")
		return nil
	}
	g.SetStep("checking data checksums")
	if out, err := s.RunTool(ctx, pgmgr.Tool{Name: "pg_checksums", Args: []string{"--check", "-D", s.Config().DataDir}}); err != nil {
		return quoting("pg_checksums", out, err)
	}
	v.Passed = append(v.Passed, "pg_checksums found no damaged page")
	return nil
}

// CheckRelations starts the copy, and checks the tables and B-tree indexes of every database.
func (s *sideCopy) CheckRelations(ctx context.Context, v *Verification, withTool bool, g *pgmgr.Gauge) error {
	cfg := s.Config()
	version, unknown := s.ServerVersion(ctx)
	control, err := s.Control(ctx)
	if err = cmp.Or(unknown, err); err != nil {
		return err
	}
	settings, err := s.sideSettings(ctx, s.production)
	if err != nil {
		return err
	}
	var databases []string
	var faults error
	err = s.RunAlone(ctx, cfg, version, control, assignments(settings), func(ctx context.Context, conn *pgconn.PgConn) (err error) {
		if databases, faults = unlockDatabases(ctx, conn); faults != nil {
			return nil
		}
		for _, name := range databases {
			g.SetStep("checking database " + name)
			if err := s.checkDatabase(ctx, version, name, withTool); err != nil && ctx.Err() == nil {
				faults = errors.Join(faults, fmt.Errorf("database %s: %w", name, err))
			}
		}
		return context.Cause(ctx) // after a fault the server is still shut down cleanly
	})
	if err = errors.Join(faults, err); err != nil {
		return err
	}
	how := "pg_amcheck found"
	if !withTool {
		how = "amcheck and a read of every table found"
	}
	v.Passed = append(v.Passed, fmt.Sprintf("%s no corruption in %d databases", how, len(databases)))
	return nil
}

// unlockDatabases lists the copy's databases, and lifts what would keep a check out of them or hide damage from it.
// template0 never changes, and a connection limit of -2 marks a database that is half dropped.
func unlockDatabases(ctx context.Context, conn *pgconn.PgConn) ([]string, error) {
	const which = " WHERE datname <> 'template0' AND datconnlimit <> -2"
	_, err := conn.Exec(ctx, "BEGIN READ WRITE; DELETE FROM pg_catalog.pg_db_role_setting; "+
		"UPDATE pg_catalog.pg_database SET datallowconn = true"+which+" AND NOT datallowconn; COMMIT").ReadAll()
	if err != nil {
		return nil, err
	}
	return pgmgr.QueryColumn(ctx, conn, "SELECT datname FROM pg_catalog.pg_database"+which+" ORDER BY 1")
}

// relationChecksSQL generates the statements that stand in for pg_amcheck. The cast to text reads the TOAST data too.
const relationChecksSQL = `SELECT CASE c.relkind
		WHEN 'i' THEN format('SELECT pg_catalog.bt_index_check(%L::regclass, true)', c.oid::regclass)
		ELSE format('SELECT count(ROW(t.*)::text) FROM ONLY %s t', c.oid::regclass) END
	FROM pg_class c LEFT JOIN pg_index i ON i.indexrelid = c.oid LEFT JOIN pg_am a ON a.oid = c.relam
	WHERE c.relpersistence <> 't' AND (c.relkind IN ('r', 'm') AND c.relispopulated
		OR c.relkind = 'i' AND a.amname = 'btree' AND i.indisvalid AND i.indisready)`

func (s *sideCopy) checkDatabase(ctx context.Context, version int, name string, withTool bool) error {
	cfg := s.Config()
	conn, err := pgmgr.Target{
		Host: cfg.RunDir, Port: cfg.Port, Database: name, App: pgmgr.AppOperation, Version: version / 10000, Superuser: true,
		As: pgmgr.Credentials{Username: cfg.Superuser.Username, SSLMode: "disable"},
	}.Connect(ctx)
	if err != nil {
		return err
	}
	defer pgmgr.HangUp(conn)
	// Nobody will finish the copy's prepared transactions, and a check would wait for their locks forever.
	open, err := pgmgr.QueryColumn(ctx, conn, "SELECT pg_catalog.format('ROLLBACK PREPARED %L', gid) FROM pg_catalog.pg_prepared_xacts "+
		"WHERE database = pg_catalog.current_database()")
	if err = cmp.Or(err, execEach(ctx, conn, open)); err != nil {
		return err
	}
	// An installed amcheck may be too old. Event triggers must not fire, because they could reach out of the copy.
	if _, err := conn.Exec(ctx, "SET session_replication_role = replica; SET statement_timeout = 0; SET search_path = pg_catalog; "+
		"DROP EXTENSION IF EXISTS amcheck CASCADE; CREATE EXTENSION amcheck SCHEMA pg_catalog").ReadAll(); err != nil {
		return fmt.Errorf("install amcheck in the copy: %w", err)
	}
	if withTool {
		// A bare name could be taken for a connection string.
		out, err := s.RunTool(ctx, pgmgr.Tool{Name: "pg_amcheck", Args: []string{
			"--host=" + cfg.RunDir, "--port=" + strconv.Itoa(cfg.Port), "--username=" + cfg.Superuser.Username, "--no-password",
			"--heapallindexed", pgconf.Conninfo{}.Add("dbname", name).String(),
		}})
		return quoting("pg_amcheck", out, err)
	}
	checks, err := pgmgr.QueryColumn(ctx, conn, relationChecksSQL)
	return cmp.Or(err, execEach(ctx, conn, checks))
}

func execEach(ctx context.Context, conn *pgconn.PgConn, statements []string) error {
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql).ReadAll(); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

// quoting returns the error of a check with the first lines of its output, which name the damaged relations.
func quoting(check, out string, err error) error {
	const most = 10
	if exit := new(exec.ExitError); !errors.As(err, &exit) || strings.TrimSpace(out) == "" {
		return err
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) > most {
		lines = append(lines[:most], "...")
	}
	return fmt.Errorf("%s has failed:\n  %s", check, strings.Join(lines, "\n  "))
}
