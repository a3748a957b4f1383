package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// host is a directory with a member's data, WAL and tablespaces, but without PostgreSQL. Each file holds its own first path, so
// a test sees where it has gone.
type host struct {
	*Manager
	t         *testing.T
	root      string
	alive     bool
	silent    error
	mounts    bool
	failing   string
	keeperPID int
}

// A fate starts from the words of given, which host.set explains. In want, -PATH says that all below that path is deleted, and
// PATH>OTHER that it is moved. The first word that fits a file counts, and all other files must stay. The marker must be gone,
// unless want has marked=VERB. If want has " ! ", the call fails with the words after that.
type fate struct{ name, given, want string }

const (
	aCluster   = "data/PG_VERSION data/global/pg_control data/base/1/1 "
	segment    = "000000010000000000000001"
	outsideWAL = "data/pg_wal>wal wal/" + segment + " wal/notes "
	tablespace = "data/pg_tblspc/1>ts ts/PG_15_1/1 ts/PG_14_1/1 "
)

func playFates(t *testing.T, do func(*host) error, fates []fate) {
	for _, f := range fates {
		t.Run(f.name, func(t *testing.T) { newHost(t, f.given).expect(do, f.want) })
	}
}

func newHost(t *testing.T, given string) *host {
	h := &host{t: t, root: disk.RealPath(t.TempDir())}
	c := Config{DataDir: h.root + "/data", RunDir: h.root + "/run", BinDir: t.TempDir()}
	c.Parameters, c.LocalHost = map[string]string{"unix_socket_directories": c.RunDir}, c.RunDir
	h.Manager = Offline(c, slog.New(slog.DiscardHandler))
	h.Keeper = statusOnly{status: h.Status}
	h.must(errors.Join(os.Mkdir(c.DataDir, 0o700), os.Mkdir(c.RunDir, 0o700),
		os.WriteFile(c.BinDir+"/postgres", []byte("#!/bin/sh\necho 'postgres (PostgreSQL) 15.4'\n"), 0o700)))
	for word := range strings.FieldsSeq(given) {
		h.set(word)
	}
	return h
}

func (h *host) Status(context.Context) (keeper.Status, error) {
	return keeper.Status{Alive: h.alive, KeeperPID: h.keeperPID}, h.silent
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) set(word string) {
	name, value, _ := strings.Cut(word, "=")
	path := filepath.Join(h.root, value)
	link, target, isLink := strings.Cut(word, ">")
	switch name {
	case "ran": // the server was last started in that directory
		h.must(createWithDirs(h.cfg.DataPath(PostmasterOpts), `postgres "-D" "`+path+`"`))
	case "label": // of a copy to that directory
		h.must(createWithDirs(h.cfg.DataPath(BackupLabel), "\nLABEL: "+Marker{DataDir: path}.Label()+"\n"))
	case "backup": // of a restored backup that has that name
		h.must(createWithDirs(h.cfg.DataPath(BackupLabel), "\nLABEL: nightly to "+path+"\n"))
	case "rewound":
		h.must(createWithDirs(h.cfg.DataPath(BackupLabel), "BACKUP METHOD: pg_rewind\n"))
	case "waldir", "label-option":
		h.cfg.Basebackup = append(h.cfg.Basebackup, Option{Name: name, Value: path})
	case "initdb-waldir":
		h.cfg.InitDB = []Option{{Name: "waldir", Value: path}}
	case "marker": // of the files that are there by now; it names the tablespace ts2
		h.must(h.Mark(strings.ReplaceAll(value, "-", " "), h.root+"/ts2"))
		if k, _ := readMarker(h.MarkerPath()); k.Verb == verbCopy || k.Verb == VerbMethod {
			h.TrackMethod(h.t.Context())()
		}
	case "whole", "restore":
		k, _ := readMarker(h.MarkerPath())
		k.Whole, k.Restore = name == "whole", name == "restore"
		h.WriteMarker(k)
	case "alive":
		h.alive = true
	case "silent":
		h.silent = keeper.ErrUnavailable
	case "process", "server": // it works in that directory
		h.start(path, map[string]string{"process": "sleep", "server": "postgres"}[name])
	case "no":
		h.must(os.RemoveAll(path))
	case "no-binaries":
		h.cfg.BinDir = h.root
	case "mount", "readonly", "small": // small is an empty volume, which has no room for the file big
		h.mount(path, name)
	case "empty":
		h.must(createWithDirs(path, ""))
	case "big":
		h.must(createWithDirs(path, strings.Repeat(" ", 1<<20)))
	case "failing": // a system call
		h.failing = value
	default:
		if !isLink {
			h.must(createWithDirs(filepath.Join(h.root, word), word))
			return
		}
		if !strings.HasPrefix(target, ".") {
			target = filepath.Join(h.root, target)
		}
		link = filepath.Join(h.root, link)
		h.must(errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), os.Symlink(target, link)))
	}
}

func (h *host) start(dir, binary string) *exec.Cmd {
	sleep, _ := exec.LookPath("sleep")
	cmd := exec.Command(filepath.Join(h.t.TempDir(), binary), "1000")
	cmd.Dir = dir
	h.must(errors.Join(disk.CopyFile(sleep, cmd.Path), os.Chmod(cmd.Path, 0o700), cmd.Start()))
	h.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it is killed
	return cmd
}

// No test gets the main thread, because /proc/self describes that one.
func init() { runtime.LockOSThread() }

// mount makes a directory a mount point that only the test's thread sees. The thread ends with the test.
func (h *host) mount(dir, kind string) {
	if !h.mounts {
		runtime.LockOSThread()
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			h.t.Skipf("it needs a mount namespace: %v", err)
		}
		h.must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
		h.mounts = true
	}
	if kind == "small" {
		h.must(unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"))
	} else {
		h.must(unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""))
	}
	moved, err := os.Open(dir) // the test may rename its parent
	h.must(err)
	h.t.Cleanup(func() {
		h.must(errors.Join(unix.Unmount(fmt.Sprint("/proc/self/fd/", moved.Fd()), unix.MNT_DETACH), moved.Close()))
	})
	if kind == "readonly" {
		h.must(unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	}
}

// files maps the first path of each file that set has named to its present one.
func (h *host) files() map[string]string {
	found := map[string]string{}
	h.must(filepath.WalkDir(h.root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			if content, _ := os.ReadFile(path); regexp.MustCompile(`^\w[^\s"]*$`).Match(content) {
				found[string(content)] = regexp.MustCompile(`found-\w+`).ReplaceAllString(path[len(h.root)+1:], "found")
			}
		}
		return err
	}))
	return found
}

func (h *host) expect(do func(*host) error, want string) {
	h.t.Helper()
	want, failure, _ := strings.Cut(want, "! ")
	wanted, rules := h.files(), strings.Fields(want)
	for file := range wanted {
		for _, rule := range rules {
			if from, to, _ := strings.Cut(strings.TrimPrefix(rule, "-"), ">"); strings.HasPrefix(file+"/", from+"/") {
				wanted[file] = to + file[len(from):]
				if to == "" {
					delete(wanted, file)
				}
				break
			}
		}
	}
	err := procs.Failing(h.failing, func() error { return do(h) })
	if (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) {
		h.t.Errorf("got the error %v, want %q", err, failure)
	}
	if got := h.files(); !maps.Equal(got, wanted) {
		h.t.Errorf("\n got %v\nwant %v", got, wanted)
	}
	k, _ := readMarker(h.MarkerPath())
	verb := strings.ReplaceAll(k.Verb, " ", "-")
	if !slices.Contains(rules, "marked="+verb) && (verb != "" || strings.Contains(want, "marked=")) {
		h.t.Errorf("the marker is %+v", k)
	}
}

// statusOnly is a keeper that can only be asked what runs.
type statusOnly struct {
	Postmaster
	status func(context.Context) (keeper.Status, error)
}

func (k statusOnly) Status(ctx context.Context) (keeper.Status, error) { return k.status(ctx) }
