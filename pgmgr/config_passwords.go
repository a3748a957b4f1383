package pgmgr

import (
	"cmp"
	"net"
	"os"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pgpass"
)

// replicationDatabase is the database under which libpq looks up the password of a replication connection.
const replicationDatabase = "replication"

// findPassword returns the configured password, or else the one that libpq would find. The password file is read each time,
// so a change of it needs no reload. PGPASSWORD names no role, so it wins over the file only for the superuser.
func (c Credentials) findPassword(host string, port int, database string, superuser bool) string {
	if c.Password != "" {
		return c.Password
	}
	hosts := []string{host}
	if strings.HasPrefix(host, "/") || net.ParseIP(host).IsLoopback() {
		hosts = append(hosts, "localhost") // libpq's name for its default socket, and Patroni's for the loopback address
	}
	file, _ := pgpass.Read() // a failed login says why the file is ignored
	if os.Getenv("PGPASSWORD") != "" {
		file = file.With("") // the agent may have written an earlier value there
	}
	found := file.Find(hosts, port, database, c.Username)
	if found == "" && database != replicationDatabase {
		found = file.Find(hosts, port, "", c.Username) // the agent also visits databases that the configuration doesn't name
	}
	if superuser {
		return cmp.Or(os.Getenv("PGPASSWORD"), found)
	}
	return cmp.Or(found, os.Getenv("PGPASSWORD"))
}

// passLinesFor returns the lines of a password file with which libpq logs in at each of up's servers as the agent would. The
// host "*" stands for any socket of this host's server.
func (c Config) passLinesFor(up events.Upstream, who Credentials, database string) string {
	var lines strings.Builder
	superuser := who.Username == c.Superuser.Username && database != replicationDatabase
	for _, one := range up.Each() {
		host, as := one.Host, who
		if host == "*" {
			host = c.localAddress()
		}
		as.Password = who.findPassword(host, one.Port, database, superuser)
		lines.WriteString(passLines(one, as))
	}
	return lines.String()
}

// writesPassFile reports whether the walreceiver gets its password through PassFile. Otherwise it reads the user's password
// file itself. It never sees PGPASSWORD.
func (c Config) writesPassFile() bool {
	return c.Replication.Password != "" || os.Getenv("PGPASSWORD") != ""
}

// sparePassFile stands in for a PassFile that can't be written. Base backups leave out files with such a name.
func (c Config) sparePassFile() string { return c.DataPath("pgsql_tmp.pgpass") }

func (c Config) passFileInUse() string {
	if _, err := os.Stat(c.sparePassFile()); err == nil {
		return c.sparePassFile()
	}
	return c.PassFile()
}
