package doctor

import (
	"math"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// account is a user of this host. The first of its groups is its primary group.
type account struct {
	name   string
	id     uint32
	groups []uint32
}

// agentUser returns the agent's user: the owner of the agent's directories, or else the user that the packages create.
// It is never root, although root often runs this command.
func agentUser(directories ...string) account {
	id := os.Geteuid()
	if id == 0 {
		id = 65534 // nobody
		if u, err := user.Lookup("postgres"); err == nil {
			id, _ = strconv.Atoi(u.Uid) // a number on Linux
		}
	}
	for _, dir := range slices.Backward(directories) {
		var st unix.Stat_t
		if unix.Stat(dir, &st) == nil && st.Uid != 0 {
			id = int(st.Uid)
		}
	}
	u, err := user.LookupId(strconv.Itoa(id))
	if err != nil {
		return account{strconv.Itoa(id), uint32(id), []uint32{uint32(id)}}
	}
	a := account{name: u.Username, id: uint32(id)}
	more, _ := u.GroupIds() // on an error the primary group is enough
	for _, text := range append([]string{u.Gid}, more...) {
		group, _ := strconv.Atoi(text) // a number on Linux
		a.groups = append(a.groups, uint32(group))
	}
	return a
}

// may reports whether the user has these permissions on a path, and can reach it. For a user other than the current
// one, it checks the modes and ignores ACLs.
func (a account) may(path string, rights uint32) bool {
	if int(a.id) == os.Geteuid() {
		return unix.Access(path, rights) == nil
	}
	for path = resolved(path); ; path, rights = filepath.Dir(path), unix.X_OK {
		var st unix.Stat_t
		if unix.Stat(path, &st) != nil {
			return false
		}
		if st.Uid == a.id {
			st.Mode >>= 6
		} else if slices.Contains(a.groups, st.Gid) {
			st.Mode >>= 3
		}
		if has := st.Mode&rights == rights; !has || path == filepath.Dir(path) {
			return has
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (e *exam) permissions() string {
	e.tell("permissions")
	c, agent, anybody := e.Config, e.host.user, account{id: math.MaxUint32}
	for _, f := range append(e.directories(), directory{what: "PostgreSQL's configuration", path: e.postgres.ConfigDir}) {
		if exists(f.path) && !agent.may(f.path, unix.R_OK|unix.W_OK|unix.X_OK) {
			e.say(Critical, "%s may not write in %s", agent.name, f.path).
				then("chown -R %[1]s %[2]s; chmod u+rwx %[2]s; and make its parent directories accessible",
					agent.name, f.path)
		}
	}
	entries, _ := os.ReadDir(e.postgres.DataDir) // an error was reported above
	for _, entry := range entries {
		if path := e.inData(entry.Name()); entry.Type().IsRegular() && !agent.may(path, unix.R_OK|unix.W_OK) && exists(path) {
			e.say(Warning, "%s may not read and write %s: pg_rewind or a copy fails on it",
				agent.name, path).then("move it out of the data directory, or chown and chmod it")
			break
		}
	}
	secrets := []string{
		c.Source, e.postgres.PgPass, c.REST.KeyFile, c.Ctl.KeyFile, c.Raft.KeyFile, c.Etcd3.Key, c.Consul.Key, e.postgres.Superuser.SSLKey,
		e.postgres.Replication.SSLKey,
	}
	parts, _ := filepath.Glob(filepath.Join(c.Source, "*.y*ml")) // the configuration may be a directory
	for _, path := range append(secrets, parts...) {
		switch info, err := os.Stat(path); {
		case err != nil || !info.Mode().IsRegular():
		case !agent.may(path, unix.R_OK):
			e.say(Critical, "%s may not read %s, which the agent needs", agent.name, path).then("chown %s %s", agent.name, path)
		case anybody.may(path, unix.W_OK):
			e.say(Critical, "every user of this host may change %s", path).then("chown %[1]s %[2]s; chmod o-rw %[2]s", agent.name, path)
		case anybody.may(path, unix.R_OK):
			e.say(Warning, "every user of this host may read the secrets in %s", path).then("chown %[1]s %[2]s; chmod o-rw %[2]s", agent.name, path)
		}
	}
	return agent.name + " may use the member's directories and files, and its secrets are not public"
}
