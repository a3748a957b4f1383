package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// hostile lists settings that would break the agent's sessions, each with a harmless value.
var hostile = []struct {
	name, bad, good string
	since           int
	// notForServer means that it can't be set server-wide, or would break PostgreSQL's own replication there.
	notForServer bool
}{
	{name: "default_transaction_isolation", bad: "serializable", good: "read committed"},
	{name: "default_transaction_read_only", bad: "on", good: "off"},
	{name: "default_transaction_deferrable", bad: "on", good: "off"},
	{name: "statement_timeout", bad: "1", good: "0"},
	{name: "lock_timeout", bad: "1", good: "0"},
	{name: "idle_in_transaction_session_timeout", bad: "1", good: "0"},
	{name: "idle_session_timeout", bad: "1", good: "0", since: 14, notForServer: true},
	{name: "transaction_timeout", bad: "1", good: "0", since: 17, notForServer: true},
	{name: "role", bad: "nobody", good: "none", notForServer: true},
	{name: "search_path", bad: "trap", good: "public"},
	{name: "session_preload_libraries", bad: "missing"},
	{name: "local_preload_libraries", bad: "missing"},
	{name: "datestyle", bad: "German", good: "ISO"},
	{name: "intervalstyle", bad: "iso_8601", good: "postgres"},
	{name: "timezone", bad: "<+0545>-05:45", good: "<+00>0"},
	{name: "client_encoding", bad: "SJIS", good: "UTF8"},
	{name: "bytea_output", bad: "escape", good: "hex"},
	{name: "extra_float_digits", bad: "-15", good: "1"},
	{name: "standard_conforming_strings", bad: "off", good: "on"},
	{name: "array_nulls", bad: "off", good: "on"},
	{name: "quote_all_identifiers", bad: "on", good: "off"},
	{name: "exit_on_error", bad: "on", good: "off"},
	{name: "row_security", bad: "off", good: "on"},
	{name: "temp_file_limit", bad: "0", good: "-1"},
	{name: "work_mem", bad: "64kB", good: "4MB"},
	{name: "jit_above_cost", bad: "0", good: "-1"},
}

// despiteSettings runs statements in a session that undoes the hostile settings, and returns the last one's first value.
func (l *live) despiteSettings(n *sandbox.Node, major int, statements ...string) (value string, err error) {
	cfg, err := pgconn.ParseConfig(n.DSN())
	l.Must(err)
	for _, h := range hostile {
		if major >= h.since {
			cfg.RuntimeParams[h.name] = h.good
		}
	}
	if major >= 17 {
		cfg.RuntimeParams["event_triggers"] = "off"
	}
	conn, err := pgconn.ConnectConfig(l.Ctx, cfg)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(l.Ctx) }()
	for _, sql := range statements {
		result := conn.ExecParams(l.Ctx, sql, nil, nil, nil, nil).Read()
		if result.Err != nil {
			return "", fmt.Errorf("%s: %w", sql, result.Err)
		}
		if len(result.Rows) > 0 {
			value = string(result.Rows[0][0])
		}
	}
	return value, nil
}

// makeHostile sets them for the server, the database and the role.
func (l *live) makeHostile(major int) {
	l.T.Helper()
	var server, catalog []string
	for _, h := range hostile {
		set := fmt.Sprintf(" SET %s = '%s'", h.name, h.bad)
		if major >= h.since {
			catalog = append(catalog, "ALTER DATABASE postgres"+set, "ALTER ROLE postgres"+set)
		}
		if !h.notForServer {
			server = append(server, "ALTER SYSTEM"+set)
		}
	}
	_, err := l.despiteSettings(l.Leader, major, catalog...)
	l.Must(err)
	for _, n := range l.Nodes() {
		_, err := l.despiteSettings(n, major, append(server, "SELECT pg_reload_conf()")...)
		l.Must(err)
	}
}

// allHave waits until one member leads, the others stream, and all have so many rows. It asks the agents, because the
// sandbox's own sessions don't work under these settings.
func (l *live) allHave(major int, rows string) {
	l.T.Helper()
	l.patiently("all members have "+rows+" rows", func() bool {
		primaries := 0
		for _, n := range l.Nodes() {
			doc := l.member(n)
			if own(doc, "phase") == "leading" && doc["role"] == "primary" {
				l.Leader = n
				primaries++
			} else if doc["replication_state"] != "streaming" {
				return false
			}
			if got, _ := l.despiteSettings(n, major, "SELECT count(*) FROM t"); got != rows {
				return false
			}
		}
		return primaries == 1
	})
}

// misleading returns an environment in which libpq could not connect. The archive command needs its first variable.
func misleading(archive string) []string {
	return []string{
		"PGBACKREST_REPO1_PATH=" + archive, "PGDATA=" + archive, "PGHOST=" + archive, "PGPORT=1", "PGUSER=nobody", "PGDATABASE=missing",
		"PGPASSWORD=wrong", "PGSERVICE=missing", "PGSSLMODE=verify-full", "PGSSLROOTCERT=" + archive + "/missing",
		"PGTARGETSESSIONATTRS=standby", "PGOPTIONS=-c default_transaction_read_only=on", "PG_COLOR=always",
	}
}

// The agent upgrades, fails over, rewinds, copies, switches over and archives, whatever its environment and the
// settings of server, database and role say.
func TestNeitherSettingsNorEnvironmentDisableTheAgent(t *testing.T) {
	archive := pgtest.SocketDir(t)
	l := prepare(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 15), Env: misleading(archive)}))
	for _, n := range l.Nodes() {
		l.Must(n.AmendConfig("        shared_buffers:", "        archive_mode: 'on'\n"+
			"        archive_command: 'touch \"${PGBACKREST_REPO1_PATH:?}/%f\"'\n        shared_buffers:"))
	}
	l.powerOn()
	l.onPrimary("CREATE TABLE t AS SELECT 'ß€' AS s", `CREATE TABLE "größe" ()`, "CREATE ROLE nobody", "CREATE SCHEMA trap",
		"SELECT pg_switch_wal()")
	l.Await("the archive command has seen its variable", func() bool { files, _ := os.ReadDir(archive); return len(files) > 0 })
	l.allAnswer("SELECT count(*) FROM t", "1")
	l.makeHostile(15)
	l.regent("", "pg-upgrade", "--to-bin", pgtest.BinDirOf(t, 17), "--hold", "--force")
	l.regent("", "pg-upgrade", "--open")
	l.allHave(17, "1")
	l.comesToSay("Finished", "pg-upgrade", "--finish", "--force") // it goes by the members' keys, which may be a heartbeat behind

	l.makeHostile(17)
	_, err := l.despiteSettings(l.Leader, 17, `INSERT INTO t SELECT 'x' FROM "größe" UNION SELECT s FROM t WHERE s = 'ß€'`)
	l.Must(err)
	l.allHave(17, "2")
	if out, _ := l.typed(l.Leader, "", "doctor"); strings.Contains(out, "could not be asked") || !strings.Contains(out, "archiv") {
		t.Errorf("the doctor could not ask every server:\n%s", out)
	}
	_, err = l.despiteSettings(l.Leader, 17,
		"CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''no''; END'",
		"CREATE EVENT TRIGGER refuse ON login EXECUTE FUNCTION refuse()", "INSERT INTO t VALUES ('x')")
	l.Must(err)
	l.allHave(17, "3")

	old := l.Leader
	l.Must(old.KillNode())
	l.patiently("a standby is promoted", func() bool {
		for _, n := range l.Standbys() {
			if _, err := l.despiteSettings(n, 17, "INSERT INTO t VALUES ('x')"); err == nil {
				return true
			}
		}
		return false
	})
	l.Must(old.PowerOn())
	l.allHave(17, "4")

	// A standby that is promoted behind its agent's back has to be rewound.
	before := l.tables(old)
	_, err = l.despiteSettings(old, 17, "SELECT pg_promote(false)")
	l.Must(err)
	l.patiently("it is rewound", fileHas(old.LogFile(), "INFO: rewinding "))
	l.allHave(17, "4")
	if !os.SameFile(before, l.tables(old)) {
		t.Errorf("%s was not rewound, but copied", old.Name())
	}
	l.regent("Success", "reinit", "demo", old.Name(), "--force", "--wait")
	l.allHave(17, "4")
	l.regent("Successfully switched over", "switchover", "--force", "--candidate", old.Name())
	l.allHave(17, "4")
}
