package doctor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

type directory struct{ what, path string }

// directories returns the directories that this member writes to.
func (f *facts) directories() (out []directory) {
	c := f.Config
	if f.isMember() {
		out = []directory{{"data", f.postgres.DataDir}, {"WAL", f.inData("pg_wal")}, {"run_dir", c.Regent.RunDir},
			{"journal", c.Regent.JournalDir}}
		spaces, _ := os.ReadDir(f.inData("pg_tblspc")) // on an error there is no data yet, or the permissions check reports it
		for _, s := range spaces {
			out = append(out, directory{"tablespace " + s.Name(), resolved(f.inData("pg_tblspc/" + s.Name()))})
		}
	}
	if c.Store == "raft" && c.Raft.DataDir != "" {
		out = append(out, directory{"store", c.Raft.DataDir})
	}
	return out
}

// disk is a file system that holds some of the directories.
type disk struct {
	holds              []string
	path               string
	device             uint64
	err                error
	free, total        int64 // bytes
	freeFiles, files   uint64
	readOnly, volatile bool
}

func (d disk) String() string {
	return "the disk of " + d.path + " (" + strings.Join(d.holds, ", ") + ")"
}

func (f *facts) measureDisks() (out []disk) {
	for _, dir := range f.directories() {
		d := measure(dir.path)
		i := slices.IndexFunc(out, func(known disk) bool { return d.err == nil && known.device == d.device })
		if i < 0 {
			i, out = len(out), append(out, d)
		}
		out[i].holds = append(out[i].holds, dir.what)
	}
	return out
}

// measure measures the file system on which a directory is, or would be created.
func measure(path string) disk {
	var st unix.Stat_t
	var sys unix.Statfs_t
	err := unix.Stat(path, &st)
	if above := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && above != path {
		return measure(above)
	}
	if err == nil {
		err = unix.Statfs(path, &sys)
	}
	return disk{
		path: path, device: st.Dev, err: err, free: int64(sys.Bavail) * int64(sys.Frsize), total: int64(sys.Blocks) * int64(sys.Frsize),
		freeFiles: sys.Ffree, files: sys.Files, readOnly: sys.Flags&unix.ST_RDONLY != 0, volatile: sys.Type == unix.TMPFS_MAGIC,
	}
}

func (e *exam) disks() string {
	const room = "make room, or enlarge it; never delete files in pg_wal: see the checks slots and archiving"
	for _, d := range e.host.disks {
		postgres := slices.ContainsFunc(d.holds, func(what string) bool {
			return what == "data" || what == "WAL" || strings.HasPrefix(what, "tablespace")
		})
		measured := health.Disk{Dir: d.path, Free: d.free, Size: d.total, NoInodes: d.files > 0 && d.freeFiles == 0, ReadOnly: d.readOnly}
		problem, found := measured.Problem(e.Config.Name, postgres && e.Config.Name == e.verdict.Leader)
		told := e.shownIf(func(p health.Problem) bool {
			return found && postgres && p.Member == e.Config.Name && p.Code == problem.Code
		})
		switch wal := e.own().number("max_wal_size") << 20; {
		case d.err != nil:
			e.say(Warning, "%s can't be looked at: %v", d, d.err).then("run this as root, or as PostgreSQL's user")
		case e.adopt(told, Critical):
		case found && d.total > 0: // the agent doesn't run, or it is a disk that PostgreSQL doesn't use
			problem.Severity = health.Critical
			e.problem(problem)
		case d.free < d.total/20:
			e.say(Critical, "%s has only %s of %s left", d, events.Size(d.free), events.Size(d.total)).then(room)
		case d.freeFiles < d.files/20:
			e.say(Critical, "%s has only %d of %d inodes left", d, d.freeFiles, d.files).then("find the many small files: du --inodes -x")
		case d.free < d.total*15/100:
			e.say(Warning, "%s has only %s of %s left", d, events.Size(d.free), events.Size(d.total)).then(room)
		case slices.Contains(d.holds, "WAL") && d.total < wal:
			e.say(Warning, "%s is smaller than max_wal_size, %s", d, events.Size(wal)).then("lower max_wal_size, or enlarge it")
		case d.volatile:
			e.say(Warning, "%s is in memory, and is empty after a reboot", d).then("move that to a real disk")
		default:
			e.say(OK, "%s has %s of %s left", d, events.Size(d.free), events.Size(d.total))
		}
	}
	for _, m := range e.members {
		if why := m.agent.Regent.Journal; why != "" && !e.told(m.Name, health.JournalFailing) {
			e.say(Warning, "%s can't write its journal: %s", m.Name, why).then("make room in regent.journal.dir there")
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
