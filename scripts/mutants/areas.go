package main

import (
	"maps"
	"slices"
	"strings"
)

// areas are the parts of the code that can lose data. Each is compiled and tested by itself.
func areas() []target {
	return []target{project(), fencing(), roles(), divergence(), archiving(), archivePeers(), deletion(), replacement(), retention()}
}

// fencing is what keeps a server from accepting writes after its deadline.
func fencing() target {
	const guard, watchdog = "cmd/regent-keeper/internal/guard", "cmd/regent-keeper/internal/watchdog"
	plumbing := slices.Concat(
		in(guard, "conn.go", "detach.go", "lock.go", "logging.go", "main.go", "run.go"),
		in(watchdog, "device.go"))
	return target{
		name: "fencing", effects: true, packages: []string{guard, watchdog}, files: sources([]string{guard, watchdog}, plumbing),
		except: []string{
			"newFrontend", "run", "stayReachable", "accept", "admit", "serve", "emit", // the socket
			"runCallbacks", "runCallback", "childEnded", // running on_stop, once that is decided
		},
	}
}

// roles is the steps by which the agent carries out a promotion, a demotion, and a change of the upstream.
func roles() target {
	const agent = "internal/agent"
	parts := map[string][]string{
		agent + "/execute_postgres.go": {"grantOf", "stillGranted", "promote", "startPrimary", "follow"},
		agent + "/execute_stop.go":     {"stop"},
	}
	return target{
		name: "roles", effects: true, packages: []string{agent}, files: slices.Sorted(maps.Keys(parts)), parts: parts,
		testFiles: in(agent, "promote_internal_test.go", "demote_internal_test.go", "follow_internal_test.go"),
	}
}

// divergence is the comparison of a member's WAL with the upstream's history, before it follows.
func divergence() target {
	parts := map[string][]string{
		"pgmgr/rejoin_divergence.go":    {"divergence", "lineageConflict", "reachesBeyond", "noteMissedFork", "fromControl"},
		"pgmgr/rejoin_same_timeline.go": {"divergenceOnOneTimeline"},
	}
	return target{
		name: "divergence", effects: true, packages: []string{"pgmgr"}, files: slices.Sorted(maps.Keys(parts)), parts: parts,
		testFiles: in("pgmgr", "rejoin_divergence_test.go", "rejoin_beyond_test.go"),
	}
}

// archiving is the choice of the WAL that is archived, kept, or counted as archived.
func archiving() target {
	files := slices.DeleteFunc(sources([]string{"pgmgr"}, nil), func(f string) bool { return !strings.HasPrefix(f, "pgmgr/archive_") })
	return target{
		name: "archiving", effects: true, packages: []string{"pgmgr"}, files: append(files, "pgmgr/pgdata/wal_history.go"),
		testFiles: in("pgmgr", "archive_*_test.go"),
		except: []string{
			"toolsError", "archiverFailure", "lastArchiveError", "oldestOf", "PrimaryArchiveCommand", // they only report
			"WakeArchiver", "files", // they only save time
		},
	}
}

// archivePeers is what the agent tells that code about the cluster, and when it calls it.
func archivePeers() target {
	const agent = "internal/agent"
	return target{
		name: "archive-peers", effects: true, packages: []string{agent}, files: in(agent, "archive.go"), testFiles: in(agent, "archive*_test.go"),
		except: []string{"watchArchive", "awaitSurvey", "differs", "due", "archiveQueued", "slowRetries", "hurryStandby"},
	}
}

// deletion is the choice of what is removed of a data directory, its WAL and its tablespaces.
func deletion() target {
	parts := map[string][]string{
		"pgmgr/datadir.go":            {"IsDataDirEmpty", "LooksLikeCluster", "MustBeDown"},
		"pgmgr/internal/disk/disk.go": {"Exists", "SameFile", "IsEmpty", "RemoveEach"},
	}
	whole := in("pgmgr", "datadir_delete.go", "datadir_failed_bootstrap.go", "datadir_fingerprint.go", "datadir_leftover.go",
		"datadir_marker.go", "datadir_move.go", "datadir_tablespaces.go", "datadir_waldir.go", "datadir_whole_backup.go")
	return target{
		name: "deletion", effects: true, packages: []string{"pgmgr"}, files: append(whole, slices.Sorted(maps.Keys(parts))...), parts: parts,
		testFiles: in("pgmgr", "datadir*_test.go"),
		except:    []string{"Describe", "upstreamTablespaces"}, // a text, and a query
	}
}

// replacement is what a copy and a rewind ask before they remove data or WAL. The state machine's area has the verdict.
func replacement() target {
	parts := map[string][]string{
		"pgmgr/create_bootstrap.go":     {"takeEmptyDir", "mustBeFillable", "discard"},
		"pgmgr/create_clone.go":         {"Clone"},
		"pgmgr/create_copy_methods.go":  {"makeRoom"},
		"pgmgr/server_half_received.go": {"dropHalfReceived", "removeSegment"},
	}
	whole := in("pgmgr", "rejoin_evidence.go", "rejoin_unreplayed.go", "create_clone_check.go")
	return target{
		name: "replacement", effects: true, packages: []string{"pgmgr"},
		testFiles: in("pgmgr", "create_clone_check_test.go", "create_replace_test.go", "rejoin_evidence_test.go", "rejoin_unreplayed_test.go",
			"server_*half_received_test.go"),
		files: append(whole, slices.Sorted(maps.Keys(parts))...), parts: parts,
	}
}

// retention is the choice of what is removed of the data that a major upgrade or a restore has replaced.
func retention() target {
	const retained = "pgmgr/retained"
	parts := map[string][]string{
		"pgmgr/restore/restore.go": {"ClearForRestore"},
		"pgmgr/upgrade/upgrade.go": {"ScrapUpgrade", "removeDraft"},
	}
	return target{
		name: "retention", effects: true, packages: []string{"pgmgr/servertest"}, testFiles: []string{"pgmgr/servertest/retained*_test.go"},
		files: append(sources([]string{retained}, nil), slices.Sorted(maps.Keys(parts))...), parts: parts,
		except: []string{"CheckRetention", "sizesOf", "DataBytes", "Describe", "step"}, // they measure, or serve the tests
	}
}

func in(dir string, names ...string) (paths []string) {
	for _, name := range names {
		paths = append(paths, dir+"/"+name)
	}
	return paths
}
