package pgmgr

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// GUCRetryInterval is the pause between the logins of a standby or a subscription that gets no stream.
const GUCRetryInterval = "wal_retrieve_retry_interval"

// retryInterval is the default for wal_retrieve_retry_interval. With PostgreSQL's five seconds a standby is slow to
// notice that its upstream is back. Each retry also runs restore_command, so PostgreSQL's default stays if one is
// configured. See RetryUpstream and SlowRetries.
const retryInterval = "100ms"

const gucTrackActivities = "track_activities"

// needsTrackActivities reports whether a major version shows no wait events without track_activities. The agent needs
// those of the startup process to see that a standby has left its upstream, or has replayed all its WAL.
func needsTrackActivities(major int) bool { return major == 12 || major == 13 }

// ServerParameters are the parameters with their defaults and corrections, as
// written to postgresql.conf. warnings name what was corrected.
func (c Config) ServerParameters(version int) (params map[string]string, warnings []string) {
	params = map[string]string{GUCRetryInterval: retryInterval}
	if c.StandbyRestoreCommand() != "" {
		clear(params)
	}
	for name, value := range c.Parameters {
		name = strings.ToLower(name)
		switch bad := pgconf.BadParameter(name, value); {
		case bad != "":
			warnings = append(warnings, fmt.Sprintf("postgresql parameter %q is ignored: it %s", name, bad))
		case name == "data_directory":
			warnings = append(warnings, "postgresql parameter data_directory is ignored, data_dir says where it is")
		case !slices.Contains(pgconf.RecoveryGUCs(), name):
			params[name] = value
		}
	}
	warnings = append(warnings, pgconf.ApplyDefaults(params, version)...)
	if needsTrackActivities(version / 10000) {
		if on, known := pgconf.ParseBool(params[gucTrackActivities]); known && !on {
			warnings = append(warnings, "postgresql parameter track_activities stays on: a failover needs it before PostgreSQL 14")
		}
		params[gucTrackActivities] = "on"
	}
	params["listen_addresses"] = c.ListenAddresses
	params["port"] = strconv.Itoa(c.Port)
	params["cluster_name"] = c.Scope
	return params, warnings
}

// CommandLine returns the postmaster's command line. For hot standby, some parameters must be at least as high as in
// the control file. raised lists those that were raised to that.
func (c Config) CommandLine(params map[string]string, control pgdata.Control, standby bool) (args []string, raised ParameterChanges) {
	args = []string{c.Tool("postgres"), "-D", c.DataDir, "--config-file=" + c.ConfFile()}
	raised = ParameterChanges{}
	for _, name := range pgconf.CommandLineNames() {
		value := params[name]
		for _, limit := range control.StandbyLimits() {
			if standby && limit.Name == name && Atoi(value) < limit.Value {
				raised[name] = parameterChange{Old: strconv.Itoa(limit.Value), New: value}
				value = strconv.Itoa(limit.Value)
			}
		}
		args = append(args, "--"+name+"="+value)
	}
	if needsTrackActivities(c.DataVersion()) { // here it wins over ALTER SYSTEM too
		args = append(args, "--"+gucTrackActivities+"=on")
	}
	return args, raised
}

// Atoi reads a number that was validated before; anything else is 0.
func Atoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		return 0
	}
	return n
}

// parameterChange is a parameter change that needs a restart, in Patroni's format. The new value is "?" if it is unknown.
type parameterChange struct {
	Old string `json:"old_value"`
	New string `json:"new_value"`
}

// ParameterChanges maps parameter names to their pending changes.
type ParameterChanges map[string]parameterChange

// and merges in the parameters that a standby had to raise. If both have a parameter, the entry of c wins.
func (c ParameterChanges) and(raised ParameterChanges) ParameterChanges {
	out := ParameterChanges{}
	maps.Copy(out, raised)
	maps.Copy(out, c)
	return out
}

// Words describes the parameters that are too low.
func (c ParameterChanges) Words() string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		out = append(out, fmt.Sprintf("%s is %s, and must be %s", name, c[name].Old, c[name].New))
	}
	return strings.Join(out, "; ")
}

// Document returns the JSON that is published, or nil if no change is pending.
func (c ParameterChanges) Document() json.RawMessage {
	if len(c) == 0 {
		return nil
	}
	b, err := json.Marshal(c)
	if err != nil {
		return nil // strings always can be encoded
	}
	return b
}

// ParameterIn looks a parameter up, in any case.
func ParameterIn(params map[string]string, name string) (string, bool) {
	for key, value := range params {
		if strings.EqualFold(key, name) {
			return value, true
		}
	}
	return "", false
}

// These are the parameters of synchronous mode.
const (
	GUCSyncNames = "synchronous_standby_names"
	// gucSyncHeld marks a configuration in which the agent, not the user, manages synchronous_standby_names. It is in the
	// same file, so that a restarted agent or server finds both together.
	gucSyncHeld  = "regent.synchronous_mode"
	gucSyncSlots = "synchronized_standby_slots"
)

// These parameters decide which background workers run.
const (
	GUCWorkers = "max_worker_processes"
	GUCPreload = "shared_preload_libraries"
)

// asOptions renders settings for a server's command line, where they override all files.
func asOptions(settings map[string]string) (args []string) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		args = append(args, "-c", name+"="+settings[name])
	}
	return args
}
