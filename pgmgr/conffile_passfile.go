package pgmgr

import (
	"os"
	"path/filepath"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// writePassFile writes the password file of primary_conninfo. If that fails, it writes the spare one, which then stays in use
// for as long as the server runs: another path would restart the walreceiver.
func (m *Manager) writePassFile(c Config, up events.Upstream) error {
	if !c.writesPassFile() {
		return nil
	}
	_ = os.MkdirAll(filepath.Dir(c.PassFile()), 0o700) // the write reports a failure
	err := updatePassFile(c, c.PassFile(), up)
	switch spare := disk.Exists(c.sparePassFile()); {
	case err == nil && !spare:
		return nil
	case err == nil && m.ForeignPostmaster() == 0:
		return disk.Remove(c.sparePassFile())
	case !spare:
		m.Log.Warn("cannot write postgresql.pgpass; using a password file in the data directory", "file", c.sparePassFile(), "err", err)
	}
	return updatePassFile(c, c.sparePassFile(), up)
}

// updatePassFile writes one password file. If that is the user's own, its other lines stay.
func updatePassFile(c Config, path string, up events.Upstream) error {
	lines := c.passLinesFor(up, c.Replication, replicationDatabase)
	if !pgpass.IsUsers(path) {
		if who := c.Replication; who.Password != "" { // one line for all upstreams, so that a failover writes nothing
			lines = "*:*:*:" + pgconf.EscapePgPass(who.Username) + ":" + pgconf.EscapePgPass(who.Password) + "\n"
		}
		return disk.WritePrivate(path, []byte(lines))
	}
	theirs, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return disk.WritePrivate(disk.RealPath(path), []byte(pgpass.File(theirs).With(lines)))
}
