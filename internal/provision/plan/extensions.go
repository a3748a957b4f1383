package plan

import (
	"path"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// CronDatabase is the parameter that names pg_cron's database.
const CronDatabase = "cron.database_name"

// preloaded are the extensions that need the library of their name preloaded, in the order that those require.
var preloaded = strings.Fields("citus timescaledb pg_stat_statements pg_stat_kcache pg_stat_monitor pg_qualstats pg_wait_sampling " +
	"pg_show_plans pgaudit pg_cron pg_squeeze pglogical pg_net pg_tle pg_duckdb vchord")

// LibrariesOf returns those that some extensions need preloaded, in the order in which they must be loaded.
func LibrariesOf(extensions ...string) []string {
	return slices.DeleteFunc(slices.Clone(preloaded), func(library string) bool {
		return !slices.Contains(extensions, library) && (library != "pg_stat_statements" || !slices.Contains(extensions, "pg_stat_kcache"))
	})
}

// LibraryName is the plain name of an item of shared_preload_libraries, which may be a path.
func LibraryName(item string) string { return strings.TrimSuffix(path.Base(item), ".so") }

// LibrariesIn returns those of a shared_preload_libraries that an extension may need.
func LibrariesIn(list string) []string {
	var names []string
	for _, item := range pgconf.LibraryList(list) {
		names = append(names, LibraryName(item))
	}
	return LibrariesOf(names...)
}

// Extensions are those of all databases.
func (c Cluster) Extensions() (all []string) {
	for _, d := range c.Databases {
		all = append(all, d.Extensions...)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// Libraries are those that the plan's extensions need preloaded. citus must also precede all others.
func (c Cluster) Libraries() []string { return LibrariesOf(c.Extensions()...) }

// LibraryParameters are the defaults without which these preloaded libraries would not work in this cluster.
func (c Cluster) LibraryParameters(libraries []string) (defaults Values) {
	if !slices.ContainsFunc(libraries, func(item string) bool { return LibraryName(item) == "pg_cron" }) {
		return nil
	}
	if name := c.databaseWith("pg_cron"); name != "" {
		defaults = Values{{Name: CronDatabase, Text: name}}
	}
	// Otherwise each job logs in like a client, and has neither a password nor a certificate.
	return append(defaults, Value{Name: "cron.use_background_workers", Text: "on"})
}

func (c Cluster) databaseWith(extension string) string {
	for _, d := range c.Databases {
		if slices.Contains(d.Extensions, extension) {
			return d.Name
		}
	}
	return ""
}
