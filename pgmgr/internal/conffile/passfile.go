package conffile

import (
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// writePassFile writes the password file of primary_conninfo. If that is the user's own, its other lines stay.
func writePassFile(c spec.Config, up events.Upstream) error {
	if !c.WritesPassFile() {
		return nil
	}
	path, lines := c.PassFile(), c.PassLinesFor(up, c.Replication, spec.ReplicationDatabase)
	if !pgpass.IsUsers(path) {
		return disk.WritePrivate(path, []byte(lines))
	}
	theirs, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return disk.WritePrivate(disk.RealPath(path), []byte(pgpass.File(theirs).With(lines)))
}
