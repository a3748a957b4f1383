package pgmgr

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// ToolLogin is how one of PostgreSQL's tools logs in to another member. Every local user can read its command line, so
// the secrets go into private files.
type ToolLogin struct {
	Conninfo string   // for the command line
	Env      []string // for the environment
	removals []func()
}

// ToolLogin writes the files for one run of a tool. They are separate from those that the running server uses. Call
// forget when the tool has finished.
func (m *Manager) ToolLogin(ctx context.Context, verb string, up events.Upstream, who Credentials) (l ToolLogin, err error) {
	defer func() {
		if err != nil {
			l.Forget()
		}
	}()
	cfg := m.Config()
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return l, err
	}
	passFile, database := "", cfg.AgentDatabase()
	if verb == VerbClone {
		database = replicationDatabase
	}
	address := ""
	if here := LocalTarget(cfg, AppOperation); up.Host == here.Host && up.Port == here.Port && who == cfg.Superuser {
		if name, at := here.certified(ctx); name != "" {
			who.Password, up.Host, address = who.findPassword(up.Host, up.Port, database, true), name, at
		}
	}
	if lines := cfg.passLinesFor(up, who, database); lines != "" {
		theirs, _ := pgpass.Read() // a script may log in as other roles too
		if passFile, err = l.write(cfg.RunDir, "pgpass."+verb, lines+string(theirs)); err != nil {
			return l, err
		}
		l.Env = append(l.Env, "PGPASSFILE="+passFile)
	}
	// Omit the member's name, so that a base backup's WAL stream is not mistaken for the member's walreceiver.
	info := who.ToolConninfo(up.Host, up.Port, cfg.AgentDatabase(), "", passFile, version).Add("hostaddr", address)
	if i := slices.IndexFunc(info, func(s pgconf.Setting) bool { return s.Name == "sslpassword" }); i >= 0 {
		// libpq accepts a key's password only in a connection string or a service file. The file's value is literal up to the
		// end of the line, but trailing blanks are lost.
		var file string
		if file, err = l.write(cfg.RunDir, "service."+verb, "[regent]\nsslpassword="+info[i].Value+"\n"); err != nil {
			return l, err
		}
		info[i] = pgconf.Setting{Name: "service", Value: "regent"}
		l.Env = append(l.Env, "PGSERVICEFILE="+file)
	}
	l.Conninfo = info.String()
	return l, nil
}

func (l *ToolLogin) write(dir, name, content string) (path string, err error) {
	path, remove, err := disk.Temporary(filepath.Join(dir, name), []byte(content))
	if err == nil {
		l.removals = append(l.removals, remove)
	}
	return path, Unavailable("write password file", err)
}

// Forget removes the files.
func (l ToolLogin) Forget() {
	for _, remove := range l.removals {
		remove()
	}
}
