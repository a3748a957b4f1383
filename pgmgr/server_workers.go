package pgmgr

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Only a server that serves applications may run background workers. On any other, what a worker writes is discarded or
// corrupts an upgrade, and a publisher never resends what a subscription has confirmed. Single-user mode has no workers,
// and pg_rewind is told to start no server.

// NoWorkers returns the settings under which no subscription, scheduler or other background worker runs. Preloaded
// libraries still load, because the schema and the WAL may need them. A hot standby accepts these settings only if its
// primary has them too.
func NoWorkers() map[string]string {
	return map[string]string{GUCWorkers: "0", "max_logical_replication_workers": "0"}
}

// KeepAllWAL returns the setting for a private server on data that may have unarchived WAL. Archiving is off there, so its
// checkpoints would remove that WAL (S40).
func KeepAllWAL(major int) string {
	if major < 13 {
		return "wal_keep_segments=2147483647"
	}
	return "wal_keep_size=2147483647"
}

// pauseAtTarget is the setting of a bootstrap's server that the operator inspects. As a hot standby it must keep
// max_worker_processes. So it may preload only libraries that start no worker (S62).
const pauseAtTarget = "recovery_target_action=pause"

// withoutWorkers extends a tool's arguments, so that no server that it starts has workers or autovacuum. Every tool is
// run through it. pg_ctl and pg_upgrade join repeated options, and a server takes the last value.
func withoutWorkers(tool string, args []string) []string {
	settings := NoWorkers()
	if slices.Contains(args, pauseAtTarget) {
		delete(settings, GUCWorkers)
	}
	options := append(asOptions(settings), "-c", "autovacuum=off")
	line := strings.Join(options, " ")
	switch {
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

// MayHaveSubscriptions is false if the file of pg_subscription is known to be empty.
func MayHaveSubscriptions(c Config) bool {
	info, err := os.Stat(c.DataPath("global/6100")) // after VACUUM FULL it has another name
	return err != nil || info.Size() > 0
}
