package archive

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// tool is a way to archive WAL.
type tool string

const (
	// plainCopy is the command of PostgreSQL's manual, and backRest is pgBackRest with archive-async.
	plainCopy tool = "cp"
	backRest  tool = "pgBackRest"
	// inPlace writes under the final name, and takes an existing file for done.
	inPlace tool = "in place"
	// library is basic_archive.
	library tool = "archive_library"
)

// archive is a WAL archive that can be made unavailable to individual members.
type archive struct {
	*cluster
	tool tool
	dir  string
	bin  string
}

// gate is a script that runs before archive_command. It can also fail only for the server's own archiver, which it
// recognizes among its ancestors.
const gate = `#!/bin/sh
cd "$(dirname "$0")"
while [ -e "hangs.$MEMBER" ]; do touch "hung.$MEMBER"; sleep 0.2; done
[ ! -e "closed.$MEMBER" ] || { echo the archive is closed >&2; exit 1; }
[ ! -e closed.servers ] || ! grep -qa 'postgres: .*archiver' "/proc/$(cut -d' ' -f4 /proc/$PPID/stat)/cmdline"
`

// archived lays out a cluster that archives. With restores, its members have a restore_command and can restore a backup.
func archived(t testing.TB, with tool, restores bool, o sandbox.Options) *archive {
	t.Helper()
	a := &archive{tool: with, dir: pgtest.SocketDir(t), bin: cmp.Or(o.PGBin, pgtest.BinDir(t))}
	if restores {
		o.Postgres = a.restoreSettings()
	}
	setting := map[tool]string{
		plainCopy: fmt.Sprintf("archive_command: '%[1]s/gate && test ! -f %[1]s/wal/%%f && cp %%p %[1]s/wal/%%f'", a.dir),
		backRest:  fmt.Sprintf("archive_command: '%s/gate && %s archive-push %%p'", a.dir, a.backRest()),
		inPlace:   fmt.Sprintf("archive_command: '%[1]s/gate && %[1]s/in-place %%p %%f'", a.dir),
		library:   "archive_library: basic_archive\n        basic_archive.archive_directory: " + a.dir + "/wal",
	}[with]
	a.cluster = prepare(t, o, "archive_mode: 'on'", setting)
	a.Must(os.Mkdir(a.dir+"/wal", 0o700))
	a.Must(os.WriteFile(a.dir+"/gate", []byte(gate), 0o700))
	a.Must(os.WriteFile(a.dir+"/tape",
		[]byte("#!/bin/sh\nfor a; do case $a in --datadir=*) cp -a "+a.dir+`/backup/. "${a#*=}" || exit;; esac; done`), 0o700))
	for _, n := range a.Nodes() {
		own := filepath.Join(a.dir, n.Name())
		a.Must(os.Mkdir(own, 0o700))
		a.Must(os.WriteFile(own+".conf",
			fmt.Appendf(nil, "[global]\nrepo1-path=%s/wal\nlog-path=%[2]s\nlock-path=%[2]s\nspool-path=%[2]s\ncompress-type=none\n"+
				"[global:archive-push]\narchive-async=y\n[demo]\npg1-path=%s\n", a.dir, own, n.DataDir()), 0o600))
	}
	return a
}

func (a *archive) restoreSettings() string {
	return fmt.Sprintf("create_replica_methods: [basebackup, tape]\ntape: {command: %s/tape, no_leader: true}\n"+
		"recovery_conf: {restore_command: '%s'}", a.dir, a.restoreCommand())
}

func (a *archive) backRest() string {
	return "pgbackrest --config=" + a.dir + "/$MEMBER.conf --stanza=demo"
}

func (a *archive) restoreCommand() string {
	if a.tool == backRest {
		return a.backRest() + " archive-get %f %p"
	}
	return "cp " + a.dir + "/wal/%f %p"
}

// start returns when a base backup exists and all members know that the archive is complete.
func (a *archive) start() {
	a.T.Helper()
	a.close(a.Nodes()...)
	a.cluster.start()
	if a.tool == backRest {
		a.run(pgtest.Tool(a.T, "pgbackrest", "/usr/bin/pgbackrest"), "--config="+a.dir+"/"+a.Leader.Name()+".conf", "--stanza=demo",
			"--no-online", "stanza-create")
	}
	a.open(a.Nodes()...)
	a.run(a.bin+"/pg_basebackup", "-d", a.Leader.DSN(), "-D", a.dir+"/backup", "-c", "fast", "--no-sync")
	a.gets(a.write(1)...)
	a.knowsArchived(a.Nodes()...)
}

func (a *archive) run(program string, args ...string) {
	a.T.Helper()
	if out, err := exec.CommandContext(a.Ctx, program, args...).CombinedOutput(); err != nil {
		a.T.Fatalf("%s: %v: %s", program, err, out)
	}
}

func (a *archive) touch(name string) { a.Must(os.WriteFile(filepath.Join(a.dir, name), nil, 0o600)) }

func (a *archive) close(nodes ...*sandbox.Node) {
	for _, n := range nodes {
		a.touch("closed." + n.Name())
	}
}

func (a *archive) open(nodes ...*sandbox.Node) {
	for _, n := range nodes {
		a.Must(errors.Join(os.RemoveAll(a.dir+"/closed."+n.Name()), os.RemoveAll(a.dir+"/hangs."+n.Name())))
	}
}

// has reports whether the archive has the whole file.
func (a *archive) has(name string) bool {
	patterns := []string{"/wal/" + name}
	if a.tool == backRest {
		patterns = []string{"/wal/archive/demo/*/" + name, "/wal/archive/demo/*/*/" + name + "-????????????????????????????????????????"}
	}
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		found, _ := filepath.Glob(a.dir + pattern)
		if len(found) == 0 {
			return false
		}
		info, err := os.Stat(found[0])
		return err == nil && (info.Size() == 1<<20 || filepath.Ext(name) == ".history")
	})
}

func (a *archive) lacking(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), a.has)
}

func (a *archive) gets(names ...string) {
	a.T.Helper()
	a.Eventually("the archive is complete", func() error {
		return holds(len(a.lacking(names)) == 0, fmt.Sprint("it lacks ", a.lacking(names)))
	})
}

func (a *archive) lacksAll(names ...string) {
	a.T.Helper()
	if lacking := a.lacking(names); len(lacking) != len(names) {
		a.T.Fatalf("of %v the archive lacks only %v", names, lacking)
	}
}

// settles makes the archive available to all members, and waits until none has WAL left to archive.
func (a *archive) settles() {
	a.T.Helper()
	a.open(a.Nodes()...)
	a.gets(a.write(1)...)
	a.knowsArchived(a.Nodes()...)
	for _, n := range a.Nodes() {
		a.metric(n, "regent_archive_backlog_files", 0)
		a.metric(n, "regent_archive_gap", 0)
	}
}

// restoresAll restores the first backup to the end of the archive.
func (a *archive) restoresAll() {
	a.T.Helper()
	a.mustRegent("restore", "--force")
	a.Whole()
	a.haveAll(a.Leader)
}
