package session

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/pgregent/regent/internal/base/child"
)

// FindClient returns the path of one of PostgreSQL's clients. It falls back to the PATH, because binDir may name a version that was
// removed after an upgrade, or be one that root must not trust.
func (a *App) FindClient(name, binDir string) (string, error) {
	dirs := filepath.SplitList(a.Variable("PATH"))
	if child.Trusted(filepath.Join(binDir, name)) {
		dirs = append([]string{binDir}, dirs...)
	}
	for _, dir := range slices.DeleteFunc(dirs, func(dir string) bool { return !filepath.IsAbs(dir) }) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	if _, err := os.Stat(filepath.Join(binDir, name)); err == nil && os.Geteuid() == 0 {
		return "", Fail("root does not run %s/%s, because another user can change it. Run this as the agent's user", Printable(binDir), name)
	}
	return "", Fail("%s is neither in postgresql.bin_dir nor in the PATH: install PostgreSQL's client package", name)
}

// Login returns libpq's parameters for a member: the configuration file's superuser, unless the arguments or libpq's variables
// name a user. A script that calls patronictl never gets more rights than it had.
func (s *Session) Login(m Member, user, password, database string) map[string]string {
	env, pg := s.Variable, s.Config.Postgres
	if s.AsPatronictl() || user+env("PGUSER")+env("PGSERVICE") != "" || s.Name != s.Config.Scope || pg.Superuser.Username == "" {
		return map[string]string{"host": m.Host, "port": strconv.Itoa(m.Port), "user": user, "password": password, "dbname": database}
	}
	params := s.SuperuserLogin(m, cmp.Or(database, env("PGDATABASE"), pg.Database, "postgres"))
	params["password"] = cmp.Or(password, params["password"])
	return params
}

// SuperuserLogin returns libpq's parameters for the configuration file's superuser on a member. What the file lacks is empty.
func (s *Session) SuperuserLogin(m Member, database string) map[string]string {
	who := s.Config.Postgres.Superuser
	return map[string]string{
		"host": m.Host, "port": strconv.Itoa(m.Port), "dbname": database, "user": who.Username, "password": who.Password.Reveal(),
		"sslmode": who.SSLMode, "sslrootcert": who.SSLRootCert, "channel_binding": who.ChannelBinding,
		"sslcert": who.SSLCert, "sslkey": who.SSLKey, "sslpassword": who.SSLPassword.Reveal(),
		"sslcrl": who.SSLCRL, "sslcrldir": who.SSLCRLDir, "krbsrvname": s.Config.Postgres.KrbSrvName,
	}
}
