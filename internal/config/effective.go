package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Settings is what PostgreSQL on this member runs with.
type Settings struct {
	// Postgres is the merged section. Its Parameters are what belongs into
	// postgresql.conf, its RecoveryConf the recovery settings that a member which
	// follows a primary may have.
	Postgres Postgres
	// CommandLine are the settings that go on the postmaster's command line, in the
	// order in which Patroni gives them, so that neither ALTER SYSTEM nor an included
	// file can change them. All members agree on them through /config.
	CommandLine []Param
	// DefaultLocks is set if max_locks_per_transaction is not configured. Its default depends on the server's version.
	DefaultLocks bool
	// Standby is nil in a cluster that has a primary of its own.
	Standby *Standby
}

// localOnly are the keys of the postgresql section that /config can't set.
const localOnly = " connect_address proxy_address listen data_dir config_dir config_base_name bin_dir bin_name pgpass " +
	"authentication database krbsrvname use_unix_socket use_unix_socket_repl "

// Effective merges the dynamic configuration with a member's own settings. A local key replaces the shared one.
// Parameters are merged one by one, and the local one wins. use_slots and the command-line parameters always come from
// the dynamic configuration.
//
// serverVersion is PostgreSQL's version number, such as 150004; 0 means 13 or later. The problems say which parameters
// were dropped or moved.
func Effective(local *Config, d Dynamic, serverVersion int) (Settings, []Problem) {
	shared := d.root.Get("postgresql")
	own := local.root.Get("postgresql")
	merged := yamltree.NewMap(own.Position())
	for _, e := range shared.Entries() {
		if !strings.Contains(localOnly, " "+e.Key+" ") && e.Key != "parameters" {
			merged.Set(e.Key, e.Pos, e.Value)
		}
	}
	for _, e := range own.Entries() {
		if e.Key != "use_slots" && e.Key != "parameters" {
			merged.Set(e.Key, e.Pos, e.Value)
		}
	}
	s := Settings{Postgres: decodePostgres(merged)}
	s.Postgres.PgPass = cmp.Or(s.Postgres.PgPass, local.Postgres.PgPass)
	m := newParameterMerge("postgresql.parameters", serverVersion)
	m.addRecoveryConf(s.Postgres.RecoveryConf)
	m.add(shared.Get("parameters"), true)
	m.add(own.Get("parameters"), false)
	s.CommandLine = append([]Param{
		{"listen_addresses", local.Postgres.ListenAddresses},
		{"port", strconv.Itoa(local.Postgres.Port)},
		{"cluster_name", local.Scope},
	}, m.commandLine()...)
	m.keepWAL()
	s.DefaultLocks = m.command["max_locks_per_transaction"].IsNull()
	s.Postgres.Parameters, s.Postgres.RecoveryConf = m.file, m.recovery
	standby, more := decodeStandby(d.root, merged)
	s.Standby = standby
	return s, append(m.problems, more...)
}

// checkSharedPostgresql reports the keys of a shared postgresql section that have no effect there.
func checkSharedPostgresql(pg *yamltree.Node, prefix string) []Problem {
	var problems []Problem
	for _, e := range pg.Entries() {
		if strings.Contains(localOnly, " "+e.Key+" ") {
			problems = append(problems, problemAt(e.Pos, Notice, prefix+"."+e.Key,
				"has no effect here, it applies only in the local file", "remove it"))
		}
	}
	m := newParameterMerge(prefix+".parameters", 0)
	m.add(pg.Get("parameters"), true)
	m.commandLine()
	m.keepWAL()
	return slices.Concat(problems, m.problems, checkRoles(pg, prefix))
}

// checkRoles reports role-specific settings that have no effect. It also reports a role that has no rules of its own,
// and would keep those of the other role.
func checkRoles(pg *yamltree.Node, prefix string) []Problem {
	var problems []Problem
	for _, role := range [][2]string{{"primary", "replica"}, {"replica", "primary"}, {"standby_leader", "replica"}} {
		m := newParameterMerge(prefix+".parameters_"+role[0], 0)
		m.add(pg.Get("parameters_"+role[0]), false)
		problems = append(problems, m.problems...)
		for _, file := range []string{"pg_hba", "pg_ident"} {
			own := pg.Get(file + "_" + role[0])
			if len(linesOf(own)) > 0 && len(linesOf(pg.Get(file))) == 0 && len(linesOf(pg.Get(file+"_"+role[1]))) == 0 {
				problems = append(problems, problemAt(own.Pos, Notice, prefix+"."+file+"_"+role[0],
					"stays in effect when the server changes its role, since there are no other rules", "write "+file+" too"))
			}
		}
	}
	return problems
}

// checkLocalParameters reports the parameters that have no effect in a local file.
func checkLocalParameters(pg *yamltree.Node) []Problem {
	m := newParameterMerge("postgresql.parameters", 0)
	m.add(pg.Get("parameters"), false)
	return append(m.problems, checkRoles(pg, "postgresql")...)
}
