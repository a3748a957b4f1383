package pgmgr

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// DebianWarning returns a warning if Debian's tools know the data directory as one of their clusters, and otherwise "". An upgrade
// keeps the data directory's path, so they take the new data for the old version's.
func (m *Manager) DebianWarning() string {
	data := m.config().DataDir
	files, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("PG_CLUSTER_CONF_ROOT"), "/etc/postgresql"), "*/*/postgresql.conf"))
	for _, file := range files {
		conf, _ := os.ReadFile(file) // the agent's user can read its own cluster's
		dir := filepath.Dir(file)
		if named, _ := pgconf.LastSetting(string(conf), "data_directory"); sameFile(cmp.Or(named, filepath.Join(dir, "pgdata")), data) {
			return "Debian knows the data directory by " + dir + ", so pg_dropcluster or a purge of the old version's package DELETES THE " +
				"LIVE DATA, also after the upgrade. Unregister it first: move that directory out of /etc/postgresql (step 8 of docs/adopt.md)"
		}
	}
	return ""
}
