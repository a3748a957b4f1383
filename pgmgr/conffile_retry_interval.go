package pgmgr

import (
	"os"
	"strings"
	"syscall"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// ownRetryInterval reports whether the short wal_retrieve_retry_interval is the agent's choice, and not the operator's.
func ownRetryInterval(c Config) bool {
	_, set := ParameterIn(c.Parameters, GUCRetryInterval)
	return !set
}

// SlowRetries suspends the agent's short wal_retrieve_retry_interval on a running standby, or resumes it. It changes no
// other setting. Any later write of the configuration resumes it too.
func (m *Manager) SlowRetries(slow bool) error {
	const op = "change " + GUCRetryInterval
	cfg := m.Config().OfRole(RoleReplica)
	if !ownRetryInterval(cfg) || m.ForeignPostmaster() == 0 || m.Hidden() != nil {
		return nil
	}
	conf, err := os.ReadFile(cfg.ConfFile())
	if err != nil || !isGenerated(conf) {
		return Unavailable(op, err)
	}
	from, to := "\n# while there is no stream: "+GUCRetryInterval, "\n"+GUCRetryInterval
	if slow {
		from, to = to, from
	}
	changed, err := UpdateFile(cfg, cfg.ConfFile(), []byte(strings.Replace(string(conf), from, to, 1)))
	if changed {
		SignalProcess(cfg, pgproc.KindStartup, syscall.SIGHUP)
	}
	return Unavailable(op, err)
}
