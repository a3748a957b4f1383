package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A password is often changed because it has leaked, so a restore must not bring the former one back.

// configuredPasswords returns SQL that gives the roles of the member's file their passwords, as far as they exist.
func configuredPasswords(cfg pgmgr.Config) string {
	logins := []pgmgr.Credentials{cfg.Replication, cfg.Rewind}
	for _, u := range cfg.Users {
		logins = append(logins, u.Login)
	}
	var block strings.Builder
	for _, l := range logins {
		if l.Username != "" && l.Password != "" {
			fmt.Fprintf(&block, "IF EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = %s) THEN ALTER ROLE %s PASSWORD %s; END IF;",
				pgconf.QuoteLiteral(l.Username), pgconf.QuoteIdent(l.Username), pgconf.QuoteLiteral(l.Password))
		}
	}
	// The context of an error would show the password in the log.
	return "SET LOCAL log_error_verbosity = terse; DO " + pgconf.QuoteLiteral("BEGIN "+block.String()+" END")
}

// checkPasswords reads the present passwords, as the restore will.
func (m *Restorer) checkPasswords(ctx context.Context, old ownData, o events.RestoreOptions, f *events.Findings) {
	if o.By == "" { // the archive has them
		return
	}
	switch _, err := m.presentPasswords(ctx, old); {
	case err == nil:
		f.Note("roles keep their present passwords; one that has been dropped since the target comes back without a password")
	case o.Held:
		f.Note("%v; change the withdrawn ones before --open", passwordsGoBack(err))
	default:
		f.Refuse("%v", refusePasswords(err))
	}
}

func passwordsGoBack(cause error) error {
	return fmt.Errorf("roles get the passwords that they had at the target, because the present ones can't be read (%.300v)", cause)
}

func refusePasswords(cause error) error {
	return fmt.Errorf("%w: choose another --member, or give --hold, and change the withdrawn passwords before --open", passwordsGoBack(cause))
}

// presentPasswords returns SQL that gives each role the password that it has in the old data, with its expiry. A role that cannot
// log in there stays locked, and one that is gone there gets no password.
//
// The old data must stay as it is, and its server may have been unable to run. So PostgreSQL reads a copy of its shared catalogs.
// Unless a primary has shut down cleanly, those are as of the last checkpoint, and count only if the recovery has ended before it.
func (m *Restorer) presentPasswords(ctx context.Context, old ownData) (string, error) {
	if old.dir == "" {
		return "", errors.New("this member has no earlier data of the cluster")
	}
	dir := filepath.Join(m.Config().RunDir, "restore-roles")
	defer func() { _ = os.RemoveAll(dir) }() // the next restore removes it too
	if err := errors.Join(os.RemoveAll(dir), copyCatalogs(old.dir, dir)); err != nil {
		return "", err
	}
	// Names are compared in hex, because a shared catalog has no particular encoding.
	query := "COPY (SELECT string_agg(format('(%L, %L, %L::timestamptz, %L::bool)', encode(textsend(rolname), 'hex'), rolpassword, " +
		"rolvaliduntil, rolcanlogin), ',') FROM pg_authid) TO " + pgconf.QuoteLiteral(dir+"/roles") + "\n"
	if _, err := m.RunTool(ctx, pgmgr.Tool{Name: "pg_resetwal", Args: []string{"-f", dir}}); err != nil {
		return "", err
	}
	_, err := m.RunTool(ctx, pgmgr.Tool{Name: "postgres", Stdin: strings.NewReader(query), Args: []string{
		"--single", "-D", dir, "-c", "exit_on_error=on", "-c", "fsync=off", "-c", "shared_buffers=4MB", "-c", "max_wal_size=4GB",
		"-c", "min_wal_size=2GB", "template0",
	}})
	if err != nil {
		return "", err
	}
	roles, err := os.ReadFile(dir + "/roles")
	if err != nil {
		return "", err
	}
	older := "true"
	if old.control.State != pgdata.StateShutDown {
		older = fmt.Sprintf("coalesce(pg_last_xact_replay_timestamp() < '%s', pg_last_wal_replay_lsn() < '%s')",
			LogTime(old.checkpointed), old.control.RedoLSN)
	}
	return `SET LOCAL search_path = pg_catalog;
WITH present (name, password, until, login) AS (VALUES ` + string(roles) + `)
UPDATE pg_authid a SET rolpassword = password, rolvaliduntil = until, rolcanlogin = a.rolcanlogin AND login IS NOT false
FROM pg_authid b LEFT JOIN present ON name = encode(textsend(b.rolname), 'hex')
WHERE a.oid = b.oid AND ` + older + `
AND (a.rolpassword IS DISTINCT FROM password OR a.rolvaliduntil IS DISTINCT FROM until OR a.rolcanlogin AND NOT login)`, nil
}

// copyCatalogs makes a data directory that has only the shared catalogs, the status of transactions, and template0.
func copyCatalogs(from, to string) error {
	top, err := os.ReadDir(from)
	databases, unlisted := os.ReadDir(from + "/base")
	// template0 has the lowest OID after template1's, which is 1.
	databases = slices.DeleteFunc(databases, func(e os.DirEntry) bool { return pgmgr.Atoi(e.Name()) <= 1 })
	if err = errors.Join(err, unlisted); err != nil || len(databases) == 0 {
		return errors.Join(fmt.Errorf("%s has no template0", from), err)
	}
	template0 := slices.MinFunc(databases, func(x, y os.DirEntry) int { return pgmgr.Atoi(x.Name()) - pgmgr.Atoi(y.Name()) })
	empty := []string{"pg_wal/archive_status", "pg_wal/summaries", "pg_logical/snapshots", "pg_logical/mappings"}
	for _, e := range top {
		if e.IsDir() {
			empty = append(empty, e.Name())
		}
	}
	for _, name := range empty {
		err = errors.Join(err, os.MkdirAll(filepath.Join(to, name), 0o700))
	}
	for _, name := range []string{"global", "pg_xact", "pg_multixact", "base/" + template0.Name()} {
		err = errors.Join(err, os.CopyFS(filepath.Join(to, name), os.DirFS(filepath.Join(from, name))))
	}
	return errors.Join(err, disk.CopyFile(from+"/PG_VERSION", to+"/PG_VERSION"), disk.WritePrivate(to+"/postgresql.conf", nil))
}
