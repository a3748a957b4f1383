package servertest

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// harmlessCategories begin the names of the categories whose parameters change no result of the agent's statements.
var harmlessCategories = []string{
	"Query Tuning", "Resource Usage", "Vacuuming", "Lock Management", // how fast
	"Reporting and Logging", "Statistics", "Process Title", // what is recorded
	"Connections and Authentication", "Replication", // the user's choice for all connections, and for new passwords
}

// harmlessSettings are the others that are not pinned.
var harmlessSettings = strings.Fields(`
	transaction_isolation transaction_read_only transaction_deferrable ` + // every transaction takes them from the defaults
	`synchronous_commit ` + // the agent reads it, and sets it where it commits
	`timezone timezone_abbreviations ` + // times are written with their offset
	`lc_monetary lc_numeric lc_time default_text_search_config icu_validation_level xmlbinary xmloption lo_compat_privileges
	gin_fuzzy_search_limit gin_pending_list_limit synchronize_seqscans ` + // features that the agent doesn't use
	`check_function_bodies default_tablespace default_toast_compression session_replication_role createrole_self_grant
	// about the user's objects
	restrict_nonsystem_relation_kind allow_system_table_mods allow_in_place_tablespaces composite_type_mismatch ` +
	`dynamic_library_path extension_control_path extension_destdir ` + // where the installation has its files
	`escape_string_warning operator_precedence_warning trace_notify trace_sort backtrace_functions ` + // only messages
	`jit_debugging_support jit_dump_bitcode jit_expressions jit_profiling_support jit_tuple_deforming
	force_parallel_mode debug_parallel_query ` + // without effect, since jit and parallel workers are off
	`ignore_checksum_failure ignore_system_indexes zero_damaged_pages ` + // an operator's way through damaged data
	`debug_discard_caches debug_logical_replication_streaming wal_consistency_checking commit_delay commit_siblings wal_compression
	wal_init_zero wal_recycle wal_skip_threshold tcp_keepalives_count tcp_keepalives_idle tcp_keepalives_interval tcp_user_timeout
	vacuum_cleanup_index_scale_factor vacuum_failsafe_age vacuum_freeze_min_age vacuum_freeze_table_age vacuum_multixact_failsafe_age
	vacuum_multixact_freeze_min_age vacuum_multixact_freeze_table_age`) // how fast

// A new version of PostgreSQL fails this test until a developer has reviewed its new parameters.
func TestEveryParameterOfASessionIsPinnedOrHarmless(t *testing.T) {
	for _, major := range []int{12, 13, 15, 17, 18, 19} {
		t.Run(strconv.Itoa(major), func(t *testing.T) {
			n := nodeOn(t, "a", pgtest.EmptyDataDir(t), func(c *pgmgr.Config) { c.BinDir = pgtest.BinDirOf(t, major) })
			n.must("initdb", n.Initdb(n.ctx(), n.Config()))
			n.startPrimary()
			defer n.stop()
			s := pgmgr.LocalTarget(n.Config(), pgmgr.AppOperation)
			s.Version = 0 // as for another member: the server tells it
			conn, err := s.Connect(n.ctx())
			n.must("connect", err)
			defer pgmgr.HangUp(conn)
			open, err := pgmgr.QueryColumn(n.ctx(), conn, `SELECT lower(name) || ':' || category FROM pg_settings
				WHERE context IN ('user', 'superuser', 'backend', 'superuser-backend') AND source <> 'client'`)
			n.must("read pg_settings", err)
			if len(open) < 100 {
				t.Fatalf("only %d parameters", len(open))
			}
			for _, line := range open {
				name, category, _ := strings.Cut(line, ":")
				if slices.ContainsFunc(pgmgr.PinnedSettings, func(p pgmgr.PinnedSetting) bool { return p.Name == name }) {
					t.Errorf("%s is not pinned on this version", name)
				} else if !slices.Contains(harmlessSettings, name) &&
					!slices.ContainsFunc(harmlessCategories, func(c string) bool { return strings.HasPrefix(category, c) }) {
					t.Errorf("%s (%s) is neither pinned nor known to be harmless", name, category)
				}
			}
		})
	}
}
