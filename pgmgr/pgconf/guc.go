package pgconf

import (
	"fmt"
	"strconv"
	"strings"
)

// commandLineGUC is a parameter that must be the same on every member. It is taken from the DCS and given on the
// command line, where neither ALTER SYSTEM nor an included file can change it.
type commandLineGUC struct {
	name, def string
	accept    func(string) (string, bool)
}

const (
	// MaxLocks is the one command-line parameter whose default depends on the version.
	MaxLocks = "max_locks_per_transaction"
	// LocksDoubledIn is the major version that fits fewer locks into the same setting, and has doubled the default for that.
	LocksDoubledIn = 19
)

// defaultIn is the value for a server version where none is set.
func (g commandLineGUC) defaultIn(version int) string {
	if g.name == MaxLocks && version/10000 >= LocksDoubledIn {
		return "128"
	}
	return g.def
}

// commandLineGUCs are in the order of the command line, after listen_addresses, port
// and cluster_name.
func commandLineGUCs() []commandLineGUC {
	return []commandLineGUC{
		{"wal_level", "replica", acceptWALLevel},
		{"hot_standby", "on", acceptOnlyTrue},
		{"max_connections", "100", atLeast(25)},
		{"max_wal_senders", "10", atLeast(3)},
		{"max_prepared_transactions", "0", atLeast(0)},
		{MaxLocks, "64", atLeast(32)},
		{"track_commit_timestamp", "off", acceptBool},
		{"max_replication_slots", "10", atLeast(4)},
		{"max_worker_processes", "8", atLeast(2)},
		{"wal_log_hints", "on", acceptBool},
	}
}

// CommandLineNames names the parameters that the postmaster gets on its command line, in that order.
// A member's local configuration must not set them.
func CommandLineNames() []string {
	return append([]string{"listen_addresses", "port", "cluster_name"}, ClusterWideNames()...)
}

// ClusterWideNames names the command-line parameters that come from the dynamic configuration.
func ClusterWideNames() (names []string) {
	for _, g := range commandLineGUCs() {
		names = append(names, g.name)
	}
	return names
}

func acceptWALLevel(v string) (string, bool) {
	switch v = strings.ToLower(v); v {
	case "hot_standby", "replica":
		return "replica", true
	case "logical":
		return v, true
	}
	return "", false
}

func acceptBool(v string) (string, bool) {
	b, ok := ParseBool(v)
	if !ok {
		return "", false
	}
	if b {
		return "on", true
	}
	return "off", true
}

func acceptOnlyTrue(v string) (string, bool) {
	s, ok := acceptBool(v)
	return s, ok && s == "on"
}

func atLeast(low int) func(string) (string, bool) {
	return func(v string) (string, bool) {
		n, err := strconv.Atoi(strings.TrimSpace(v))
		return strconv.Itoa(n), err == nil && n >= low
	}
}

// RecoveryTargets returns the settings that the agent blanks, because a standby always replays to the end.
func RecoveryTargets() []string {
	return []string{
		"recovery_target", "recovery_target_lsn", "recovery_target_name", "recovery_target_time",
		"recovery_target_xid",
	}
}

// RecoveryGUCs returns the settings of the old recovery.conf. The generated recovery section overrides them wherever
// else they are set (parameters, postgresql.auto.conf).
func RecoveryGUCs() []string {
	return append(RecoveryTargets(),
		"archive_cleanup_command", "primary_conninfo", "primary_slot_name", "promote_trigger_file",
		"recovery_end_command", "recovery_min_apply_delay", "recovery_target_action",
		"recovery_target_inclusive", "recovery_target_timeline", "restore_command")
}

// ApplyDefaults gives a valid value to each command-line parameter and to the parameter that retains WAL, in place.
// The warnings name the values that were replaced.
func ApplyDefaults(params map[string]string, version int) (warnings []string) {
	for _, g := range commandLineGUCs() {
		given, set := params[g.name]
		params[g.name] = g.defaultIn(version)
		if !set {
			continue
		}
		if v, ok := g.accept(given); ok {
			params[g.name] = v
		} else {
			warnings = append(warnings, fmt.Sprintf("postgresql parameter %s=%s failed validation, defaulting to %s",
				g.name, given, params[g.name]))
		}
	}
	return append(warnings, keepWAL(params, version)...)
}

// keepWAL converts between wal_keep_segments and wal_keep_size. Each version knows only one, and the user may have set
// the other. pg_rewind and replicas without a slot depend on the retained WAL.
func keepWAL(params map[string]string, version int) (warnings []string) {
	const segmentMB, defaultMB = 16, 128
	mb := defaultMB
	if v, ok := params["wal_keep_segments"]; ok {
		if n, err := strconv.Atoi(v); err == nil && n >= 1 {
			mb = n * segmentMB
		} else {
			warnings = append(warnings, fmt.Sprintf("postgresql parameter wal_keep_segments=%s failed validation, defaulting to 8", v))
		}
	}
	if v, ok := params["wal_keep_size"]; ok {
		if n, ok := ParseMB(v); ok && n >= segmentMB {
			mb = n
		} else {
			warnings = append(warnings, fmt.Sprintf("postgresql parameter wal_keep_size=%s failed validation, defaulting to 128MB", v))
		}
	}
	delete(params, "wal_keep_segments")
	delete(params, "wal_keep_size")
	if version >= 130000 {
		params["wal_keep_size"] = strconv.Itoa(mb) + "MB"
	} else {
		params["wal_keep_segments"] = strconv.Itoa((mb + segmentMB - 1) / segmentMB)
	}
	return warnings
}
