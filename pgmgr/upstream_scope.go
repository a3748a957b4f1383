package pgmgr

import (
	"context"
	"path"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Regent and Patroni set cluster_name to the scope. That tells a copy of a cluster from the original (S71).

// ranUnderOtherScope reports whether the data's own files show that an agent last ran it under another scope. The cluster_name of
// a server that no agent has managed shows nothing. A base backup has no command line, and Debian's layout no configuration.
func ranUnderOtherScope(cfg Config) bool {
	command, _ := readCacheFile(cfg.DataPath("postmaster.opts")) // a file that can't be read shows nothing
	if _, rest, found := strings.Cut(string(command), `"--cluster_name=`); found {
		name, _, _ := strings.Cut(rest, `"`)
		return otherScope(cfg.Scope, name)
	}
	for _, file := range []string{"postgresql.conf", "postgresql.conf.backup"} {
		conf, _ := readCacheFile(cfg.DataPath(file))
		name, found := pgconf.LastSetting(string(conf), "cluster_name")
		if found && strings.Contains(string(conf), "# It will be overwritten by ") {
			return otherScope(cfg.Scope, name)
		}
	}
	return false
}

// OtherClusterName returns a server's cluster_name in quotes if that is known to differ from this member's scope, and otherwise "".
func (m *Manager) OtherClusterName(ctx context.Context, of events.Upstream) string {
	cfg := m.Config()
	conn, err := connectForReplication(ctx, cfg, of)
	if err != nil {
		return ""
	}
	defer HangUp(conn)
	r, err := ReplicationCommand(ctx, conn, "SHOW cluster_name")
	if err != nil || len(r) == 0 || !otherScope(cfg.Scope, string(r[0])) {
		return ""
	}
	return strconv.Quote(string(r[0]))
}

// otherScope reports whether a cluster_name is certainly not that of the scope. PostgreSQL cuts a long name and replaces unusual
// characters, and Patroni allows a part of the namespace in a scope.
func otherScope(scope, name string) bool {
	const longest = 63
	altered := strings.ContainsFunc(scope, func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`"'\`, r) })
	return !altered && len(name) < longest && !strings.EqualFold(path.Base(name), path.Base(scope))
}
