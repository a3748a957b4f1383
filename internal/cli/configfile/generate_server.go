package configfile

import (
	"context"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
)

func (d *draft) readServer(ctx context.Context, conn *pgconn.PgConn) error {
	got, err := pgclient.Rows(ctx, conn, `SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user`)
	if err != nil {
		return err
	}
	if len(got) != 1 || got[0][0] != "t" {
		return session.Fail("The user of the connection must be a superuser: only that one sees all settings")
	}
	got, err = pgclient.Rows(ctx, conn,
		`SELECT current_setting('data_directory'), current_setting('config_file'), current_setting('listen_addresses'),
		current_setting('port'), current_setting('cluster_name'),
		(SELECT setting FROM pg_catalog.pg_config WHERE name = 'BINDIR'), pg_catalog.pg_is_in_recovery()`)
	if err != nil {
		return err
	}
	s := got[0]
	d.running, d.dataDir, d.port, d.binDir = true, s[0], s[3], s[5]
	if dir := filepath.Dir(s[1]); dir != d.dataDir {
		d.configDir = dir
	}
	if s[4] != "" {
		d.scope = strings.ReplaceAll(s[4], "/", "-") // Debian's is 15/main
	}
	d.takeListen(strings.ReplaceAll(s[2], " ", ""))
	if d.pgHBA, err = fileLines(ctx, conn, "hba_file"); err != nil {
		return err
	}
	if d.pgIdent, err = fileLines(ctx, conn, "ident_file"); err != nil {
		return err
	}
	standby := s[6] == "t"
	if standby {
		d.note("this server is a standby. The cluster takes parameters, pg_hba and slots from the primary's file; " +
			"bootstrap.dcs of this one does not count")
	} else if err := d.readSlots(ctx, conn); err != nil {
		return err
	}
	if err := d.readReplicationUser(ctx, conn); err != nil {
		return err
	}
	return d.readSettings(ctx, conn, standby)
}

// takeListen picks the address to publish from those that the server listens on.
func (d *draft) takeListen(addresses string) {
	d.listen = addresses
	if addresses == "" {
		d.listen = "localhost"
	}
	for address := range strings.SplitSeq(d.listen, ",") {
		switch ip := net.ParseIP(address); {
		case address == "*" || ip.IsUnspecified():
			return
		case address != "localhost" && !ip.IsLoopback():
			d.host = address
			return
		}
	}
	d.host = "127.0.0.1"
	d.note("PostgreSQL listens on %s only, where no other host reaches it. "+
		"Change postgresql.listen and the three addresses of this host, and restart it", d.listen)
}

// fileLines reads one of the server's files, without comments and empty lines.
func fileLines(ctx context.Context, conn *pgconn.PgConn, setting string) ([]string, error) {
	got, err := pgclient.Rows(ctx, conn, "SELECT pg_catalog.pg_read_file(pg_catalog.current_setting('"+setting+"'))")
	if err != nil {
		return nil, err
	}
	var lines []string
	for line := range strings.Lines(got[0][0]) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines, nil
}

// standbysSQL are the WAL senders that feed a standby. A logical consumer is connected to a database, and pg_receivewal
// and pg_basebackup replay nothing.
const standbysSQL = `SELECT r.pid, r.usename, COALESCE(pg_catalog.host(r.client_addr), 'this host') AS host
	FROM pg_catalog.pg_stat_replication r JOIN pg_catalog.pg_stat_activity a USING (pid) WHERE a.datid IS NULL AND r.replay_lsn IS NOT NULL`

var conninfoUser = regexp.MustCompile(`(?:^| )user=(?:'((?:[^'\\]|\\.)*)'|(\S+))`)

// readReplicationUser uses the role that the standbys stream as. If none is streaming, it names a role that the
// operator must create. A role that merely has REPLICATION may belong to a logical consumer or a backup tool.
func (d *draft) readReplicationUser(ctx context.Context, conn *pgconn.PgConn) error {
	got, err := pgclient.Rows(ctx, conn, `SELECT conninfo FROM pg_catalog.pg_stat_wal_receiver`)
	if err != nil {
		return err
	}
	for _, receiver := range got {
		if user := conninfoUser.FindStringSubmatch(receiver[0]); user != nil {
			d.replication = user[1] + user[2]
			return nil
		}
	}
	if got, err = pgclient.Rows(ctx, conn,
		`SELECT usename FROM (`+standbysSQL+`) s GROUP BY 1 ORDER BY pg_catalog.count(*) DESC, 1`); err != nil {
		return err
	}
	if users := slices.Concat(got...); len(users) > 0 {
		d.replication = users[0]
		if len(users) > 1 {
			d.note("the standbys stream as different users (%s). All members must use one; this file has %s", strings.Join(users, ", "), users[0])
		}
		return nil
	}
	if got, err = pgclient.Rows(ctx, conn, `SELECT rolname FROM pg_catalog.pg_roles`); err != nil {
		return err
	}
	for slices.Contains(slices.Concat(got...), d.replication) {
		d.replication = "regent_" + d.replication
	}
	d.note("no standby is streaming, so the replication user is not known. Name yours in the file, or run on the primary: "+
		"CREATE ROLE %s LOGIN REPLICATION PASSWORD '…'", d.replication)
	return nil
}

// readSlots declares the primary's slots, so that every later leader has them. A standby's slot is left out: as a member it
// gets another, and a permanent slot that nobody reads would retain WAL on all members.
func (d *draft) readSlots(ctx context.Context, conn *pgconn.PgConn) error {
	got, err := pgclient.Rows(ctx, conn, `SELECT slot_name, slot_type, database, plugin, active, s.host, pg_catalog.to_jsonb(r)->>'wal_status'
		FROM pg_catalog.pg_replication_slots r LEFT JOIN (`+standbysSQL+`) s ON s.pid = r.active_pid WHERE NOT temporary ORDER BY 1`)
	if err != nil {
		return err
	}
	d.slots = pyjson.Object()
	for _, s := range got {
		name, kind, active, standby := s[0], s[1], s[4] == "t", s[5]
		switch {
		case s[6] == "lost":
			d.note("slot %s is not declared, because PostgreSQL has invalidated it", name)
		case standby != "":
			d.note("slot %s is not declared, because the standby at %s uses it, which gets a slot under its own name as a member. "+
				"Drop the old slot when it is inactive. If that standby does not become a member, add the slot to bootstrap.dcs.slots", name, standby)
		case kind == "logical":
			d.slots.Set(name, object("type", pyjson.String(kind), "database", pyjson.String(s[2]), "plugin", pyjson.String(s[3])))
		default:
			d.slots.Set(name, object("type", pyjson.String(kind)))
			if !active {
				d.note("slot %s is declared, but is not in use now. If nothing reads it, remove it from bootstrap.dcs.slots: "+
					"it would retain WAL on every member", name)
			}
		}
	}
	return nil
}

// settingsSQL lists name, value and file of what is set for the whole server. It reads the files, because pg_settings shows what
// this session's role and database have made of a value, and lacks the parameters of modules that aren't loaded. The limits that
// Regent always sets are listed even at their defaults, which differ between versions.
const settingsSQL = `SELECT DISTINCT ON (pg_catalog.lower(name)) name, value, file FROM (
		SELECT name, setting AS value, sourcefile AS file, seqno FROM pg_catalog.pg_file_settings WHERE name IS NOT NULL
	UNION ALL SELECT name, pg_catalog.current_setting(name), '', CASE source WHEN 'command line' THEN 2147483647 ELSE 0 END FROM pg_catalog.pg_settings
		WHERE source = 'command line' OR name IN ('max_connections', 'max_locks_per_transaction', 'max_worker_processes')
	) s ORDER BY pg_catalog.lower(name), seqno DESC`

// ofThisHost matches the parameters that are specific to one host or one standby.
var ofThisHost = regexp.MustCompile(
	`^(ssl|ssl_.*_(file|dir)|ssl_passphrase_.*|krb_server_keyfile|external_pid_file|unix_socket_.*|log_directory|` +
		`recovery_min_apply_delay|promote_trigger_file)$`)

// readSettings reads the parameters that are set explicitly, except those that the agent sets itself.
func (d *draft) readSettings(ctx context.Context, conn *pgconn.PgConn, standby bool) error {
	got, err := pgclient.Rows(ctx, conn, settingsSQL)
	if err != nil {
		return err
	}
	d.shared, d.own = pyjson.Object(), pyjson.Object()
	var altered []string
	for _, s := range got {
		name, value := strings.ToLower(s[0]), s[1]
		if config.WhoSets(name) == config.SetByAgent {
			continue
		}
		if filepath.Base(s[2]) == "postgresql.auto.conf" {
			altered = append(altered, name)
		}
		switch {
		case name == "wal_log_hints": // Regent turns it on, for pg_rewind
		case name == "synchronous_standby_names":
			d.takeSynchronous(value)
		case name == "synchronized_standby_slots" && value != "":
			d.note("synchronized_standby_slots names slots that the members will not use, and logical consumers would wait for them. " +
				"Remove it from PostgreSQL's files, and see manage_synchronized_standby_slots")
		case name == "stats_temp_directory": // Debian's lies below /run, and only pg_ctlcluster creates it
			d.shared.Set(name, pyjson.String("pg_stat_tmp"))
		case ofThisHost.MatchString(name), standby && slices.Contains([]string{"restore_command", "archive_cleanup_command"}, name):
			d.own.Set(s[0], settingValue(value))
		default:
			d.shared.Set(s[0], settingValue(value))
		}
	}
	if len(altered) > 0 {
		d.note("ALTER SYSTEM has set %s. Such values override `regent edit-config` on this server: reset them once the agents run",
			strings.Join(altered, ", "))
	}
	return nil
}

var standbyCount = regexp.MustCompile(`(?i)^\s*(any|first)?\s*(\d+)\s*\(`)

// takeSynchronous turns synchronous_standby_names into synchronous mode. The list itself can't stay: members stream under
// their own names, and it would be wrong on the next leader. Strict mode is what a fixed list does when its standbys are down.
func (d *draft) takeSynchronous(names string) {
	if strings.TrimSpace(names) == "" {
		return
	}
	d.sync = object("synchronous_mode", pyjson.Bool(true), "synchronous_mode_strict", pyjson.Bool(true))
	if part := standbyCount.FindStringSubmatch(names); part != nil {
		d.sync.Set("synchronous_node_count", settingValue(part[2]))
		if strings.EqualFold(part[1], "any") {
			d.sync.Set("synchronous_mode", pyjson.String("quorum"))
		}
	}
	d.note("synchronous_standby_names is replaced by strict synchronous mode, in which Regent chooses the standbys. " +
		"Commits wait until a standby's agent runs")
}
