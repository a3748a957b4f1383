package doctor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/health"
)

// directory is one that this member writes to. postgres is set for those of PostgreSQL, and wal for pg_wal.
type directory struct {
	what, path    string
	postgres, wal bool
}

func (f *facts) directories() (out []directory) {
	c := f.Config
	if f.isMember() {
		out = []directory{
			{what: "data", path: f.postgres.DataDir, postgres: true}, {what: "WAL", path: f.inData("pg_wal"), postgres: true, wal: true},
			{what: "run_dir", path: c.Regent.RunDir}, {what: "journal", path: c.Regent.JournalDir},
		}
		spaces, _ := os.ReadDir(f.inData("pg_tblspc")) // on an error there is no data yet, or the permissions check reports it
		for _, s := range spaces {
			out = append(out, directory{what: "tablespace " + s.Name(), path: resolved(f.inData("pg_tblspc/" + s.Name())), postgres: true})
		}
	}
	if c.Store == "raft" && c.Raft.DataDir != "" {
		out = append(out, directory{what: "store", path: c.Raft.DataDir})
	}
	return out
}

// measureDisks measures each file system that holds some of the directories.
func (f *facts) measureDisks() (out []health.HostDisk) {
	var devices []uint64
	for _, dir := range f.directories() {
		d, device := measure(dir.path)
		i := slices.Index(devices, device)
		if i < 0 || d.Err != nil {
			i, out, devices = len(out), append(out, d), append(devices, device)
		}
		out[i].Holds, out[i].Postgres, out[i].WAL = append(out[i].Holds, dir.what), out[i].Postgres || dir.postgres, out[i].WAL || dir.wal
	}
	return out
}

// measure measures the file system on which a directory is, or would be created.
func measure(path string) (d health.HostDisk, device uint64) {
	var st unix.Stat_t
	var sys unix.Statfs_t
	err := unix.Stat(path, &st)
	if above := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && above != path {
		return measure(above)
	}
	if err == nil {
		err = unix.Statfs(path, &sys)
	}
	d.Dir, d.Err, d.Free, d.Size = path, err, int64(sys.Bavail)*int64(sys.Frsize), int64(sys.Blocks)*int64(sys.Frsize)
	d.Inodes, d.FreeInodes, d.ReadOnly, d.Volatile = sys.Files, sys.Ffree, sys.Flags&unix.ST_RDONLY != 0, sys.Type == unix.TMPFS_MAGIC
	return d, st.Dev
}

func (e *exam) disks() string {
	for _, d := range e.host.disks {
		e.add(d.Diagnose(e.Config.Name, e.own().Server))
	}
	for _, m := range e.members {
		if why := m.agent.Regent.Journal; why != "" {
			e.report(health.FaultOf(m.Name, health.JournalFailing), Warning, "%s can't write its journal: %s", m.Name, why).
				then("make room in regent.journal.dir there")
		}
	}
	for _, m := range e.members {
		if kept := e.change.Reports[m.Name].Kept; len(kept) > 0 && !e.change.Held() {
			e.say(Note, "%s keeps data that is not in use: %s", m.Name, strings.Join(kept, ", ")).
				then("when you no longer need it: regent %s --finish",
					e.change.Kind)
		}
	}
	return "the file names no directory on this host"
}
