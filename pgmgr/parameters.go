package pgmgr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// retryInterval is the default for wal_retrieve_retry_interval. With PostgreSQL's five seconds a standby is slow to
// notice that its upstream is back. Each retry also runs restore_command, so PostgreSQL's default stays if one is
// configured. See RetryUpstream.
const retryInterval = "100ms"

// serverParameters are the parameters with their defaults and corrections, as
// written to postgresql.conf. warnings name what was corrected.
func (c Config) serverParameters(version int) (params map[string]string, warnings []string) {
	params = map[string]string{"wal_retrieve_retry_interval": retryInterval}
	if c.standbyRestoreCommand() != "" {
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
	params["listen_addresses"] = c.ListenAddresses
	params["port"] = strconv.Itoa(c.Port)
	params["cluster_name"] = c.Scope
	return params, warnings
}

// commandLine returns the postmaster's command line. For hot standby, some parameters must be at least as high as in
// the control file. raised lists those that were raised to that.
func (c Config) commandLine(params map[string]string, control pgdata.Control, standby bool) (args []string, raised changes) {
	args = []string{c.tool("postgres"), "-D", c.DataDir, "--config-file=" + c.confFile()}
	raised = changes{}
	for _, name := range pgconf.CommandLineNames() {
		value := params[name]
		for _, limit := range control.StandbyLimits() {
			if standby && limit.Name == name && atoi(value) < limit.Value {
				raised[name] = change{Old: strconv.Itoa(limit.Value), New: value}
				value = strconv.Itoa(limit.Value)
			}
		}
		args = append(args, "--"+name+"="+value)
	}
	return args, raised
}

// atoi reads a number that was validated before; anything else is 0.
func atoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		return 0
	}
	return n
}
