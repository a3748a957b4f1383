package config

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// CheckOwnDirectories checks that the agent can create and use its own directories. It does nothing on a host that lacks
// the data directory, because the file may be meant for another. The agent's user is the data directory's owner.
func CheckOwnDirectories(c *Config) []Problem {
	var data unix.Stat_t
	if unix.Stat(c.Postgres.DataDir, &data) != nil {
		return nil
	}
	uid := data.Uid
	if uid == 0 { // a mount point may belong to root
		uid = uint32(os.Geteuid())
	}
	v := validator{c: c, root: c.root}
	v.ownDirectories(uid)
	return v.problems
}

func (v *validator) ownDirectories(uid uint32) {
	run := v.c.Regent.RunDir
	for _, d := range []struct{ key, dir string }{
		{"regent.run_dir", run}, {"regent.journal.dir", v.c.Regent.JournalDir}, {"raft.data_dir", v.c.Raft.DataDir},
	} {
		isRun := d.key == "regent.run_dir"
		if uid == 0 || d.dir == "" || !isRun && within(d.dir, run) || d.key == "raft.data_dir" && v.c.Store != "raft" {
			continue
		}
		var st unix.Stat_t
		nearest := d.dir
		for unix.Stat(nearest, &st) != nil && nearest != filepath.Dir(nearest) {
			nearest = filepath.Dir(nearest)
		}
		severity := Error
		used := isRun && st.Uid == uid && st.Mode&0o002 == 0 && unix.Access(filepath.Join(run, "keeper.lock"), unix.F_OK) == nil
		if d.key == "regent.journal.dir" || used { // it has the locks, and the agent can do without the rest
			severity = Warning
		}
		fix := fmt.Sprintf("run `install -d -m 700 -o %d %s` as root, or name another directory that survives a reboot", uid, d.dir)
		switch {
		case isRun && nearest == d.dir && st.Uid != uid:
			v.add(severity, d.key, fmt.Sprintf("is %s, which belongs to user %d, and the agent is user %d", d.dir, st.Uid, uid), fix)
		case isRun && nearest == d.dir && st.Mode&0o002 != 0:
			v.add(severity, d.key, "is "+d.dir+", which every user may write", fix)
		case !mayWrite(uid, nearest, st):
			v.add(severity, d.key, fmt.Sprintf("is %s, but user %d may not write in %s", d.dir, uid, nearest), fix)
		}
	}
}

// mayWrite reports whether a user may create files in a directory. For another user it goes by the mode.
func mayWrite(uid uint32, dir string, st unix.Stat_t) bool {
	switch {
	case int(uid) == os.Geteuid():
		return unix.Access(dir, unix.W_OK|unix.X_OK) == nil
	case st.Uid == uid:
		return st.Mode&0o200 != 0
	case st.Mode&0o020 == 0 || st.Mode&0o002 != 0:
		return st.Mode&0o002 != 0
	}
	u, err := user.LookupId(strconv.Itoa(int(uid)))
	if err != nil {
		return true // its groups are not known
	}
	groups, err := u.GroupIds()
	return err != nil || slices.Contains(groups, strconv.Itoa(int(st.Gid)))
}
