package extras

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// A fault is applied to both members.
type fault struct {
	name string
	// prepare runs before the first start. inflict runs before each operation, and before a dead member returns.
	prepare, inflict func(*cluster, *sandbox.Node)
	// once is set if inflict lasts.
	once bool
	// logged must be in a member's log. reported must be there too, and in the output of doctor and config validate.
	logged, reported string
}

func TestWithoutPgWaldump(t *testing.T) {
	script := func(text string) func(*cluster, *sandbox.Node) {
		return func(c *cluster, _ *sandbox.Node) {
			c.Must(os.RemoveAll(c.bin + "/pg_waldump"))
			if text != "" {
				c.Must(os.WriteFile(c.bin+"/pg_waldump", []byte("#!/bin/sh\n"+text+"\n"), 0o700))
			}
		}
	}
	const otherVersion = `[ "$1" = --version ] && exec echo 'pg_waldump (PostgreSQL) 11.22'
		echo 'pg_waldump: FATAL:  could not find a valid record after 0/100000' >&2; exit 1`
	play(t, []fault{
		{name: "missing", prepare: script(""), reported: "no working pg_waldump (not found)"},
		{name: "hanging", prepare: script("exec sleep 600"), reported: "no working pg_waldump (it does not answer)"},
		{name: "of another version", prepare: script(otherVersion), reported: "no working pg_waldump (it is version 11"},
	})
}

func TestWithABrokenRunDirectory(t *testing.T) {
	play(t, []fault{
		{name: "full", once: true, inflict: func(c *cluster, n *sandbox.Node) { c.fill(n.RunDir()) }},
		{name: "read-only", once: true, inflict: func(c *cluster, n *sandbox.Node) { c.protect(n.RunDir()) }},
		{
			name: "deleted", prepare: func(c *cluster, n *sandbox.Node) { c.Must(unix.Unmount(n.RunDir(), 0)) },
			inflict: func(c *cluster, n *sandbox.Node) {
				c.Await("it is deleted", func() bool { return os.RemoveAll(n.RunDir()) == nil })
			},
		},
	})
}

func TestWithBrokenFiles(t *testing.T) {
	play(t, []fault{
		{name: "missing", inflict: eachFile(os.Remove)},
		{name: "damaged", inflict: eachFile(func(path string) error { return os.WriteFile(path, []byte("\x00{'damaged"), 0o600) })},
		{name: "inaccessible", inflict: eachFile(func(path string) error { return os.Chmod(path, 0) })},
	})
}

// occasionalFiles are read by every agent, and written only by features that this cluster doesn't use.
var occasionalFiles = []string{
	"archive-bypass.conf", "archive-rule.sh", "archive-misses",
	"backup-made.json", "backup-seen.json", "backup_label.seen", "pg_wal.link", "poolers.json", "watchdog",
}

// eachFile harms all that the agent has written outside the data directory, whatever its name. It spares the keeper's lock,
// and the copies of WAL.
func eachFile(harm func(path string) error) func(*cluster, *sandbox.Node) {
	return func(c *cluster, n *sandbox.Node) {
		for _, name := range occasionalFiles {
			if path := filepath.Join(n.RunDir(), name); !exists(path) {
				c.Must(os.WriteFile(path, nil, 0o600))
			}
		}
		for _, root := range []string{n.RunDir(), parentDisk(n)} {
			c.Must(filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
				if path == n.DataDir() {
					return fs.SkipDir
				}
				if err == nil && e.Type().IsRegular() && e.Name() != "keeper.lock" && !pgdata.SegmentName.MatchString(e.Name()) {
					err = harm(path)
				}
				if errors.Is(err, fs.ErrNotExist) { // a temporary file
					return nil
				}
				return err
			}))
		}
	}
}

func TestWithABrokenSystemDisk(t *testing.T) {
	const spare = "cannot write postgresql.pgpass"
	configDir := func(c *cluster, n *sandbox.Node) {
		c.edit(n, "  bin_dir:", "  config_dir: "+systemDisk(n)+"\n  bin_dir:")
	}
	play(t, []fault{
		{name: "full", once: true, prepare: configDir, inflict: func(c *cluster, n *sandbox.Node) { c.fill(systemDisk(n)) }, logged: spare},
		{name: "read-only", prepare: func(c *cluster, n *sandbox.Node) { c.protect(systemDisk(n)) }, logged: spare},
	})
}

func TestWithABrokenParentDirectory(t *testing.T) {
	play(t, []fault{
		{name: "full", once: true, inflict: func(c *cluster, n *sandbox.Node) { c.fill(parentDisk(n)) }},
		{name: "read-only", once: true, inflict: func(c *cluster, n *sandbox.Node) {
			c.Await("the disk is in use", func() bool { return exists(n.DataDir() + ".unarchived/state.json") })
			c.protect(parentDisk(n))
		}},
		{
			name: "never writable", prepare: onlyTheDataDirectory, logged: "a copy is kept", reported: "could not be created beside",
			inflict: func(c *cluster, n *sandbox.Node) { c.Must(os.Chmod(n.DataDir(), 0o755)) },
		},
	})
}

// onlyTheDataDirectory leaves the run directory to the agent. The places that it may choose are hidden behind empty disks.
func onlyTheDataDirectory(c *cluster, n *sandbox.Node) {
	c.edit(n, "  run_dir: "+n.RunDir()+"\n", "")
	c.Must(errors.Join(os.Chmod(n.DataDir(), 0o755), os.Chmod(parentDisk(n), 0o555)))
	me, err := user.LookupId(strconv.Itoa(os.Getuid()))
	c.Must(err)
	for _, dir := range []string{me.HomeDir, "/var/lib/regent", "/var/tmp"} {
		if exists(dir) && !strings.HasPrefix(c.Dir(), dir) && !strings.HasPrefix(pgtest.BinDir(c.T), dir) {
			c.mount(dir) // until the namespace ends
		}
	}
}

func play(t *testing.T, faults []fault) {
	testset.OnlyAll(t)
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) { f.play(newCluster(t)) })
	}
}

func (f fault) play(c *cluster) {
	onBoth := func(do func(*cluster, *sandbox.Node)) {
		for _, n := range c.Nodes() {
			if do != nil {
				do(c, n)
			}
		}
	}
	next := func(operation string) (primary, standby *sandbox.Node) {
		primary, standby = c.settled()
		c.T.Log(operation)
		onBoth(f.inflict)
		if f.once {
			f.inflict = nil
		}
		return primary, standby
	}
	onBoth(f.prepare)
	c.Must(c.PowerOn())
	c.switchover(next("switchover"))

	primary, standby := next("failover")
	c.failover(primary, standby, func() error {
		defer onBoth(f.inflict)
		return primary.KillNode()
	})

	primary, standby = next("reinit")
	c.reinit(standby)
	c.settled()
	logs := c.Read(primary.LogFile()) + c.Read(standby.LogFile())
	if !strings.Contains(logs, f.logged) || !strings.Contains(logs, f.reported) {
		c.T.Errorf("the logs lack %q or %q", f.logged, f.reported)
	}
	if f.reported == "" {
		return
	}
	for _, args := range [][]string{{"doctor", "-c"}, {"config", "validate"}} {
		cmd := exec.CommandContext(c.Ctx, pgtest.Binary(c.T, "regent"), append(args, primary.ConfigFile())...)
		out, _ := cmd.CombinedOutput() // both also object to the loopback addresses
		if !strings.Contains(strings.Join(strings.Fields(string(out)), " "), f.reported) {
			c.T.Errorf("%v does not say %q:\n%s", args, f.reported, out)
		}
	}
}
