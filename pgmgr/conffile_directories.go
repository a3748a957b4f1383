package pgmgr

import (
	"os"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// createDirectories makes the directories that PostgreSQL needs and does not create. They are often below /run or /tmp,
// which a reboot empties.
func (m *Manager) createDirectories(c Config) {
	tree := c.allConf()
	for _, dir := range append(strings.Split(tree.setting("unix_socket_directories"), ","), tree.setting("stats_temp_directory")) {
		if dir = strings.Trim(dir, ` "`); dir == "" || dir[0] == '@' { // an abstract socket has no directory
			continue
		}
		if err := os.MkdirAll(pgconf.RelativeTo(c.DataDir, dir), 0o755); err != nil {
			m.Log.Warn("cannot create a directory that unix_socket_directories or stats_temp_directory names", "err", err)
		}
	}
}
