package restore

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/script"
)

// createsCluster matches a command that is named for making an empty cluster, as Debian's pg_createcluster_patroni is.
var createsCluster = regexp.MustCompile(`^\S*(createcluster|initdb)[^/\s]*(\s|$)`)

// restoreMethod finds the method that restores a backup: the bootstrap method, or else a replica method that needs no
// member to copy from. A bootstrap method with a target has another cluster's backups, so it must be named.
func restoreMethod(c pgmgr.Config, o events.RestoreOptions) (pgmgr.Method, error) {
	var methods []pgmgr.Method
	if o.Method != "" || c.BootstrapTarget == nil && !createsCluster.MatchString(c.Bootstrap.Command) {
		methods = append(methods, c.Bootstrap)
	}
	for _, m := range c.Copies {
		if !m.NoParams {
			m.Args = append(slices.Clone(m.Args), "--role=replica", "--connstring=")
		}
		m.KeepRecoveryConf = true
		if m.NoLeader || m.NoParams {
			methods = append(methods, m)
		}
	}
	i := slices.IndexFunc(methods, func(m pgmgr.Method) bool { return m.Command != "" && (o.Method == "" || m.Name == o.Method) })
	if i < 0 {
		return pgmgr.Method{}, fmt.Errorf("no %s is configured that restores a backup: set bootstrap.method, or one of create_replica_methods "+
			"with no_leader or no_params, and reload", strings.TrimSpace("method "+o.Method))
	}
	m := methods[i]
	m.Args = slices.Concat(m.Args, o.Args)
	words, err := script.Split(m.Command)
	if err != nil || len(words) == 0 {
		return m, errors.Join(fmt.Errorf("the command of method %s can't be parsed", m.Name), err)
	}
	if line, ok := AsBackRest(m); ok {
		m = line.aimed(o).into(m)
	}
	if _, err := exec.LookPath(words[0]); err != nil {
		return m, fmt.Errorf("method %s: %w", m.Name, err)
	}
	return m, nil
}

// mustBeBackup fails if the method has run initdb itself, so that an empty database would replace the cluster's. An
// operator who names the method may want that, as for loading a dump.
func (plan RestorePlan) mustBeBackup(id events.SystemID, o events.RestoreOptions) error {
	// A system identifier holds the time of its initdb: 32 bits of seconds, then 20 of microseconds.
	n, _ := strconv.ParseUint(string(id), 10, 64)
	created := time.Unix(int64(n>>32), int64(n>>12&0xfffff)*1000)
	if o.Method != "" || created.Before(plan.at) || created.After(time.Now()) {
		return nil
	}
	return fmt.Errorf("method %s has created a new cluster instead of restoring a backup: choose another with --method", plan.method.Name)
}
