package pgmgr

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Only a server that serves applications may run background workers. On any other, what a worker writes is discarded or
// corrupts an upgrade, and a publisher never resends what a subscription has confirmed. Single-user mode has no workers,
// and pg_rewind is told to start no server.

const (
	gucWorkers = "max_worker_processes"
	gucPreload = "shared_preload_libraries"
)

// noWorkers returns the settings under which no subscription, scheduler or other background worker runs. Preloaded
// libraries still load, because the schema and the WAL may need them. A hot standby accepts these settings only if its
// primary has them too.
func noWorkers() map[string]string {
	return map[string]string{gucWorkers: "0", "max_logical_replication_workers": "0"}
}

// asOptions renders settings for a server's command line, where they override all files.
func asOptions(settings map[string]string) (args []string) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		args = append(args, "-c", name+"="+settings[name])
	}
	return args
}

// withoutWorkers extends a tool's arguments, so that no server that it starts has workers or autovacuum. Every tool is
// run through it. pg_ctl and pg_upgrade join repeated options, and a server takes the last value.
func withoutWorkers(tool string, args []string) []string {
	options := append(asOptions(noWorkers()), "-c", "autovacuum=off")
	switch line := strings.Join(options, " "); {
	case tool == "pg_upgrade":
		return slices.Concat(args, []string{"--old-options=" + line, "--new-options=" + line})
	case tool == "pg_ctl" && args[0] == "start":
		return slices.Concat(args, []string{"-o", line})
	case tool == "postgres" && args[0] == "-D" && !slices.Contains(args, "-C"):
		return slices.Concat(args, options)
	}
	return args
}

// workerless are the commonly preloaded libraries that are known to start no worker.
var workerless = []string{
	"auth_delay", "auto_explain", "passwordcheck", "pg_hint_plan", "pg_stat_kcache", "pg_stat_statements", "pgaudit",
}

// workerlessOf returns those of a list of libraries that start no worker, and whether that is all of them.
func workerlessOf(list string) (harmless string, all bool) {
	libraries := pgconf.LibraryList(list)
	kept := slices.DeleteFunc(slices.Clone(libraries), func(library string) bool {
		return !slices.Contains(workerless, strings.TrimSuffix(filepath.Base(library), ".so"))
	})
	return strings.Join(kept, ","), len(kept) == len(libraries)
}

// mayHaveSubscriptions is false if the file of pg_subscription is known to be empty.
func (c Config) mayHaveSubscriptions() bool {
	info, err := os.Stat(c.dataPath("global/6100")) // after VACUUM FULL it has another name
	return err != nil || info.Size() > 0
}

// missingWorkers returns the restart that is pending on a server that was started with noWorkers. PostgreSQL itself
// would report it only after a reload.
func (c Config) missingWorkers(r monitorRow) changes {
	if !r.NoWorkers {
		return nil
	}
	params, _ := c.serverParameters(r.Version)
	return changes{gucWorkers: {Old: "0", New: params[gucWorkers]}}
}
