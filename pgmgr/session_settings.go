package pgmgr

import (
	"maps"
	"slices"
	"strings"
)

// PinnedSetting is a parameter that the agent's sessions, and those of its tools, set at login. A value given at login wins over
// the server's, the database's and the role's, so no setting of the user's changes what these sessions do.
type PinnedSetting struct {
	Name, value string
	// since is the first major version that knows it. An older server would refuse the login.
	since int
	// superuser is true if only a superuser may set it.
	superuser bool
}

// PinnedSettings leaves out synchronous_commit, because the agent reads it. Statements that commit set it themselves.
var PinnedSettings = []PinnedSetting{
	// Who the session is, and which code it runs.
	{Name: "role", value: "none"},
	{Name: "search_path", value: "pg_catalog"},
	{Name: "row_security", value: "on"},
	{Name: "local_preload_libraries"},
	{Name: "session_preload_libraries", superuser: true},
	{Name: "event_triggers", value: "off", since: 17, superuser: true}, // login triggers

	// A standby refuses every serializable transaction.
	{Name: "default_transaction_isolation", value: "read committed"},
	{Name: "default_transaction_deferrable", value: "off"},
	{Name: "default_transaction_read_only", value: "off"},
	{Name: "exit_on_error", value: "off"},

	// The agent's contexts limit the time.
	{Name: "statement_timeout", value: "0"},
	{Name: "lock_timeout", value: "0"},
	{Name: "idle_in_transaction_session_timeout", value: "0"},
	{Name: "idle_session_timeout", value: "0", since: 14},
	{Name: "transaction_timeout", value: "0", since: 17},
	{Name: "post_auth_delay", value: "0"},

	// How statements are read.
	{Name: "standard_conforming_strings", value: "on"},
	{Name: "backslash_quote", value: "safe_encoding"},
	{Name: "array_nulls", value: "on"},
	{Name: "transform_null_equals", value: "off"},

	// How results are written. SQL_ASCII converts nothing, so no name can cause a conversion error.
	{Name: "client_encoding", value: "SQL_ASCII"},
	{Name: "datestyle", value: "ISO, MDY"},
	{Name: "intervalstyle", value: "postgres"},
	{Name: "extra_float_digits", value: "1"},
	{Name: "bytea_output", value: "hex"},
	{Name: "quote_all_identifiers", value: "off"},
	{Name: "client_min_messages", value: "warning"},
	{Name: "lc_messages", value: "C", superuser: true},
	{Name: "track_activities", value: "on", superuser: true}, // one session reads the wait event of another

	// A tracked query waits while the extension rewrites its file of query texts. Without the extension this is a placeholder.
	{Name: "pg_stat_statements.track", value: "none", superuser: true},

	// Small queries need no compiler and no workers, and must not fail for want of a temporary file.
	{Name: "jit", value: "off"},
	{Name: "max_parallel_workers_per_gather", value: "0"},
	{Name: "temp_file_limit", value: "-1", superuser: true},
	{Name: "temp_tablespaces"},
	{Name: "default_table_access_method", value: "heap"}, // pg_rewind makes a temporary table before PostgreSQL 14
}

// own returns the pinned parameters that this session can set.
func (s Target) own() map[string]string {
	out := map[string]string{}
	for _, p := range PinnedSettings {
		if s.Version >= p.since && (s.Superuser || !p.superuser) {
			out[p.Name] = p.value
		}
	}
	return out
}

// pgOptions returns the pinned parameters in the format of PGOPTIONS.
func (s Target) pgOptions() string {
	own := s.own()
	var options []string
	for _, name := range slices.Sorted(maps.Keys(own)) {
		options = append(options, "-c "+name+"="+strings.ReplaceAll(own[name], " ", `\ `))
	}
	return strings.Join(options, " ")
}

// singleUserArgs pins the session of postgres --single, which takes no PGOPTIONS. Other command lines stay as they are.
func singleUserArgs(c Config, args []string) []string {
	if len(args) == 0 || args[0] != "--single" {
		return args
	}
	own := Target{Version: c.DataVersion(), Superuser: true}.own()
	delete(own, "role") // a single-user session has no role to reset
	return slices.Concat(args[:1], asOptions(own), args[1:])
}
