package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// pg_upgrade checks for libraries only on the primary, and does not check the functions in them. A standby that lacks
// one fails only when it is queried or promoted. So each member loads all libraries that its databases use into a trial
// server of the new version.

// checkDatabases asks a trial of the new version for the extensions and libraries that are in use.
func (m *Upgrader) checkDatabases(ctx context.Context, next *pgmgr.Manager, f *events.Findings) (err error) {
	t, err := m.newTrial(ctx, next, pgmgr.RolePrimary)
	defer func() { err = errors.Join(err, t.end(ctx)) }()
	if err == nil {
		err = t.set(map[string]string{"hba_file": draftHBA(next.Config())})
	}
	if err == nil {
		err = t.start(ctx)
	}
	if err != nil {
		return fmt.Errorf("PostgreSQL %d doesn't start with this member's configuration: %w", f.To, err)
	}
	conn, err := pgmgr.Target{
		Host: t.member.RunDir, Port: t.port(), Database: "template1", App: pgmgr.AppOperation, Version: f.To, Superuser: true,
		As: pgmgr.Credentials{Username: t.member.Superuser.Username, SSLMode: "disable"},
	}.Connect(ctx)
	if err != nil {
		return fmt.Errorf("PostgreSQL %d accepts no session with this member's configuration: %w", f.To, err)
	}
	defer pgmgr.HangUp(conn)
	if err := t.checkIdent(ctx, conn, f); err != nil {
		return err
	}
	databases, err := m.AskIn(ctx, m.Config().AgentDatabase(), openDatabases)
	if err != nil {
		return err
	}
	lacking, err := m.checkExtensions(ctx, conn, databases, f)
	if err != nil {
		return err
	}
	configured, err := t.configuredLibraries(ctx, f.To)
	if err != nil {
		return err
	}
	return m.checkLibraries(ctx, conn, databases, configured, lacking, f)
}

// configuredLibraries returns the configured libraries that neither the trial's start nor the agent's session loads.
func (t *trial) configuredLibraries(ctx context.Context, major int) (found []pgmgr.LibraryUse, err error) {
	names := []string{"session_preload_libraries", "local_preload_libraries"}
	if major >= 15 {
		names = append(names, "archive_library")
	}
	for _, name := range names {
		list, err := t.ask(ctx, name)
		if err != nil {
			return nil, err
		}
		for library := range strings.SplitSeq(list, ",") {
			if library = strings.Trim(library, ` "`); library == "" {
				continue
			}
			if name == "local_preload_libraries" && !strings.Contains(library, "/") {
				library = "$libdir/plugins/" + library
			}
			found = append(found, pgmgr.LibraryUse{Library: library, User: name})
		}
	}
	return found, nil
}

// checkIdent finds errors in pg_ident.conf. PostgreSQL starts with them, and then has no user name map at all.
func (t *trial) checkIdent(ctx context.Context, conn *pgconn.PgConn, f *events.Findings) error {
	if f.To < 15 { // it has no view of that file
		return nil
	}
	wrong, err := pgmgr.QueryColumn(ctx, conn, `SELECT pg_catalog.current_setting('ident_file') || ', line ' || line_number || ': ' || error
		FROM pg_catalog.pg_ident_file_mappings WHERE error IS NOT NULL`)
	if e := (&pgconn.PgError{}); errors.As(err, &e) && e.Code == "58P01" { // there is no such file, which is allowed
		return nil
	}
	for _, text := range wrong {
		f.Refuse("PostgreSQL %d would run without its user name maps: %s", f.To, t.plain(text))
	}
	return err
}

// checkExtensions compares the extensions that the new version offers with those in use, and returns the libraries of those that it lacks.
func (m *Upgrader) checkExtensions(
	ctx context.Context, trial *pgconn.PgConn, databases []string, f *events.Findings,
) (map[string]bool, error) {
	offered, err := pgmgr.QueryColumn(ctx, trial,
		"SELECT name || ' ' || coalesce(default_version, '') FROM pg_catalog.pg_available_extensions")
	if err != nil {
		return nil, err
	}
	older, lacking := map[string]bool{}, map[string]bool{}
	for _, database := range databases {
		used, err := m.AskIn(ctx, database, "SELECT extname || ' ' || extversion FROM pg_catalog.pg_extension ORDER BY 1")
		if err != nil {
			return nil, err
		}
		for _, extension := range used {
			name, _, _ := strings.Cut(extension, " ")
			if !slices.ContainsFunc(offered, func(o string) bool { return strings.HasPrefix(o, name+" ") }) {
				f.Refuse("database %s has the extension %s, which PostgreSQL %d lacks on this host: install it, or drop it", database, name, f.To)
				lacking["$libdir/"+name], lacking[name] = true, true
			} else if !slices.Contains(offered, extension) {
				older[name] = true
			}
		}
	}
	if len(older) > 0 {
		f.Note("after the upgrade, run ALTER EXTENSION ... UPDATE for: %s", strings.Join(slices.Sorted(maps.Keys(older)), ", "))
	}
	return lacking, nil
}

// checkLibraries reports each failing library once, with PostgreSQL's error. told holds those that were already
// reported.
func (m *Upgrader) checkLibraries(
	ctx context.Context, trial *pgconn.PgConn, databases []string, configured []pgmgr.LibraryUse, told map[string]bool, f *events.Findings,
) error {
	all, err := m.LibrariesIn(ctx, m.Config().AgentDatabase(), pgmgr.ClusterLibrariesSQL, "")
	if err != nil {
		return err
	}
	all = append(all, configured...)
	for _, database := range databases {
		more, err := m.LibrariesIn(ctx, database, pgmgr.FunctionsSQL, " in database "+database)
		if err != nil {
			return err
		}
		all = append(all, more...)
	}
	tried := map[pgmgr.LibraryUse]bool{}
	for _, l := range all {
		if key := (pgmgr.LibraryUse{Library: l.Library, Symbol: l.Symbol}); !told[l.Library] && !tried[key] {
			tried[key] = true
			sql := "LOAD " + pgconf.QuoteLiteral(l.Library)
			if l.Symbol != "" {
				sql = "BEGIN; CREATE FUNCTION pg_temp.trial() RETURNS void LANGUAGE c AS " +
					pgconf.QuoteLiteral(l.Library) + ", " + pgconf.QuoteLiteral(l.Symbol)
			}
			_, failed := trial.Exec(ctx, sql).ReadAll()
			if failed != nil && m.lacksPreloaded(ctx, l) {
				f.Note("%s names the library %s, which neither version has on this host", l.User, l.Library)
			} else if failed != nil {
				told[l.Library] = true
				f.Refuse("%s needs the library %s, and PostgreSQL %d on this host reports: %v", l.User, l.Library, f.To, failed)
			}
			if _, err := trial.Exec(ctx, "ROLLBACK").ReadAll(); err != nil {
				return fmt.Errorf("load the library %s: %w", l.Library, err)
			}
		}
	}
	return nil
}

// lacksPreloaded reports whether the running server lacks a library that its sessions are told to preload. An upgrade makes
// that no worse.
func (m *Upgrader) lacksPreloaded(ctx context.Context, l pgmgr.LibraryUse) bool {
	if !strings.Contains(l.User, "_preload_libraries") {
		return false
	}
	_, err := m.AskIn(ctx, m.Config().AgentDatabase(), "LOAD "+pgconf.QuoteLiteral(l.Library))
	return pgmgr.SQLCode(err) == "58P01" // no such file
}
