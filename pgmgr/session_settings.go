package pgmgr

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// pinned is a parameter that the agent's sessions, and those of its tools, set at login. A value given at login wins over
// the server's, the database's and the role's, so no setting of the user's changes what these sessions do.
type pinned struct {
	name, value string
	// since is the first major version that knows it. An older server would refuse the login.
	since int
	// superuser is true if only a superuser may set it.
	superuser bool
}

// pinnedSettings leaves out synchronous_commit, because the agent reads it. Statements that commit set it themselves.
var pinnedSettings = []pinned{
	// Who the session is, and which code it runs.
	{name: "role", value: "none"},
	{name: "search_path", value: "pg_catalog"},
	{name: "row_security", value: "on"},
	{name: "local_preload_libraries"},
	{name: "session_preload_libraries", superuser: true},
	{name: "event_triggers", value: "off", since: 17, superuser: true}, // login triggers

	// A standby refuses every serializable transaction.
	{name: "default_transaction_isolation", value: "read committed"},
	{name: "default_transaction_deferrable", value: "off"},
	{name: "default_transaction_read_only", value: "off"},
	{name: "exit_on_error", value: "off"},

	// The agent's contexts limit the time.
	{name: "statement_timeout", value: "0"},
	{name: "lock_timeout", value: "0"},
	{name: "idle_in_transaction_session_timeout", value: "0"},
	{name: "idle_session_timeout", value: "0", since: 14},
	{name: "transaction_timeout", value: "0", since: 17},
	{name: "post_auth_delay", value: "0"},

	// How statements are read.
	{name: "standard_conforming_strings", value: "on"},
	{name: "backslash_quote", value: "safe_encoding"},
	{name: "array_nulls", value: "on"},
	{name: "transform_null_equals", value: "off"},

	// How results are written. SQL_ASCII converts nothing, so no name can cause a conversion error.
	{name: "client_encoding", value: "SQL_ASCII"},
	{name: "datestyle", value: "ISO, MDY"},
	{name: "intervalstyle", value: "postgres"},
	{name: "extra_float_digits", value: "1"},
	{name: "bytea_output", value: "hex"},
	{name: "quote_all_identifiers", value: "off"},
	{name: "client_min_messages", value: "warning"},
	{name: "lc_messages", value: "C", superuser: true},
	{name: "track_activities", value: "on", superuser: true}, // one session reads the wait event of another

	// Small queries need no compiler and no workers, and must not fail for want of a temporary file.
	{name: "jit", value: "off"},
	{name: "max_parallel_workers_per_gather", value: "0"},
	{name: "temp_file_limit", value: "-1", superuser: true},
	{name: "temp_tablespaces"},
	{name: "default_table_access_method", value: "heap"}, // pg_rewind makes a temporary table before PostgreSQL 14
}

// own returns the pinned parameters that this session can set.
func (s session) own() map[string]string {
	out := map[string]string{}
	for _, p := range pinnedSettings {
		if s.version >= p.since && (s.superuser || !p.superuser) {
			out[p.name] = p.value
		}
	}
	return out
}

// pgOptions returns the pinned parameters in the format of PGOPTIONS.
func (s session) pgOptions() string {
	own := s.own()
	var options []string
	for _, name := range slices.Sorted(maps.Keys(own)) {
		options = append(options, "-c "+name+"="+strings.ReplaceAll(own[name], " ", `\ `))
	}
	return strings.Join(options, " ")
}

// toolOptions is PGOPTIONS for a tool that logs in at a server, and empty for the others.
func (m *Manager) toolOptions(ctx context.Context, name string) (string, error) {
	cfg := m.config()
	switch name {
	case "pg_basebackup": // there is no data yet, and the source has the version of the binaries
		version, err := m.ServerVersion(ctx)
		return session{version: version / 10000}.pgOptions(), err
	case "pg_rewind":
		return cfg.upstreamSession(events.Upstream{}, cfg.rewindCredentials(), false).pgOptions(), nil
	case "pg_upgrade", "pg_dumpall", "psql", "vacuumdb":
		// In a major upgrade these tools log in to both versions, so use the old version's parameters. The new data is in a
		// retained directory next to the old.
		if end := strings.LastIndex(cfg.DataDir, retainedInfix); end > strings.LastIndexByte(cfg.DataDir, '/') {
			cfg.DataDir = cfg.DataDir[:end]
		}
		return session{version: cfg.dataVersion(), superuser: true}.pgOptions(), nil
	}
	return "", nil
}

// singleUserArgs pins the session of postgres --single, which takes no PGOPTIONS. Other command lines stay as they are.
func (c Config) singleUserArgs(args []string) []string {
	if len(args) == 0 || args[0] != "--single" {
		return args
	}
	own := session{version: c.dataVersion(), superuser: true}.own()
	delete(own, "role") // a single-user session has no role to reset
	return slices.Concat(args[:1], asOptions(own), args[1:])
}
