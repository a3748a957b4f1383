package archive

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/machines"
	"github.com/pgregent/regent/dcs/dcstest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// unsteady is a repository that can be made to fail.
type unsteady struct {
	// settings are pgBackRest's.
	settings string
	fail     func(on bool)
}

// A share is either unreadable, or not mounted.
func unsteadyShare(t *testing.T, dice *rand.Rand) unsteady {
	dir := pgtest.SocketDir(t) + "/repo"
	return unsteady{"repo1-path=" + dir, func(on bool) {
		switch {
		case !on:
			_, _ = os.Chmod(dir, 0o700), os.Rename(dir+".away", dir) // one of them has nothing to do
		case dice.IntN(2) == 0:
			_ = os.Chmod(dir, 0)
		default:
			_ = os.Rename(dir, dir+".away")
		}
	}}
}

func unsteadyS3(t *testing.T, _ *rand.Rand) unsteady {
	s, authority := machines.StartS3(t), pgtest.SocketDir(t)+"/s3.pem"
	proxy, err := dcstest.NewProxy(net.JoinHostPort(s.Host, strconv.Itoa(s.Port)))
	if err = cmp.Or(err, os.WriteFile(authority, []byte(s.Authority), 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = proxy.Close() })
	_, port, _ := net.SplitHostPort(proxy.Addr())
	return unsteady{fmt.Sprintf("repo1-type=s3\nrepo1-path=/demo\nrepo1-s3-endpoint=%s\nrepo1-storage-port=%s\nrepo1-storage-ca-file=%s\n"+
		"repo1-s3-uri-style=path\nrepo1-s3-bucket=%s\nrepo1-s3-region=%s\nrepo1-s3-key=%s\nrepo1-s3-key-secret=%s",
		s.Host, port, authority, machines.S3Bucket, machines.S3Region, machines.S3Key, machines.S3Secret), proxy.Cut}
}

// drill is a cluster of one member, whose repository fails during its restores.
type drill struct {
	*cluster
	repository unsteady
}

// member prepares a cluster that restores from the repository. It returns the call of pgBackRest too.
func (r unsteady) member(t *testing.T, archives bool) (*cluster, string) {
	dir := pgtest.SocketDir(t)
	call := "pgbackrest --config=" + dir + "/conf --stanza=demo"
	method := "restore: {command: '" + call + " --io-timeout=2 --delta restore', no_params: true, "
	var c *cluster
	if archives {
		c = prepare(t, sandbox.Options{Nodes: 1, Postgres: "create_replica_methods: [restore]\n" + method + "keep_data: true}"},
			"archive_mode: 'on'", "archive_command: '"+call+" archive-push %p'")
	} else {
		c = prepare(t, sandbox.Options{Nodes: 1})
		c.Must(c.Nodes()[0].AmendConfig("\nbootstrap:\n", "\nbootstrap:\n  method: restore\n  "+method+"keep_existing_recovery_conf: true}\n"))
	}
	n := c.Nodes()[0]
	port, _, _ := n.Ports()
	c.Must(os.WriteFile(dir+"/conf", fmt.Appendf(nil, "[global]\n%s\nlog-path=%[2]s\nlock-path=%[2]s\nstart-fast=y\nrepo1-bundle=y\n"+
		"compress-type=lz4\njob-retry=0\n[demo]\npg1-path=%s\npg1-port=%d\npg1-user=postgres\npg1-socket-path=%s\n",
		r.settings, dir, n.DataDir(), port, n.RunDir()), 0o600))
	return c, call
}

// watch logs in again and again, until stop is called. Whoever gets in must see all rows.
func (d drill) watch(n *sandbox.Node) (stop func()) {
	ctx, cancel := context.WithCancel(d.Ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for procs.Pause(ctx, 50*time.Millisecond) == nil {
			if got, err := n.Ask(ctx, "SELECT count(*) FROM t"); err == nil && got != strconv.Itoa(d.rows) {
				d.T.Errorf("a client has seen %s of %d rows", got, d.rows)
				return
			}
		}
	})
	return func() { cancel(); watching.Wait() }
}

func (d drill) inPlace(t *testing.T) (err error) {
	defer d.watch(d.Leader)()
	out, err := d.regent("restore", "--force")
	t.Log(out)
	return err
}

// settle ends what a restore in place has left, with a repository that works.
func (d drill) settle() {
	if out, _ := d.regent("list"); strings.Contains(out, "--discard-writes") {
		d.mustRegent("restore", "--force")
	}
	d.Whole()
	d.haveAll(d.Leader)
	_, _ = d.regent("restore", "--finish", "--force") // a refused restore has nothing to finish
	d.write(1)
	d.Answers(d.Leader, "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'", "0")
}

func (d drill) intoDirectory(t *testing.T) error {
	dir, bin := pgtest.SocketDir(t)+"/copy", pgtest.BinDir(t)
	defer pgtest.KillIn(t, dir+"/data")
	out, failed := d.regent("restore", "--into", dir, "--port", "5433")
	t.Log(out)
	rows, err := exec.CommandContext(d.Ctx, bin+"/psql", "-XAt", "-h", dir+"/run", "-p", "5433", "-U", "postgres",
		"-c", "SELECT count(*) FROM t").Output()
	if (failed == nil) != (err == nil) || err == nil && strings.TrimSpace(string(rows)) != strconv.Itoa(d.rows) {
		t.Errorf("the command has ended with %v, and the copy has %q of %d rows (%v)", failed, rows, d.rows, err)
	}
	return failed
}

// onNewHost ends well in any case, because the agent repeats a bootstrap that has failed.
func (d drill) onNewHost(t *testing.T) error {
	c, _ := d.repository.member(t, false)
	defer d.watch(c.Nodes()[0])()
	c.Must(c.PowerOn())
	c.rows = d.rows
	c.haveAll(c.Whole())
	return nil
}

// RAPID_SEED chooses other moments.
func TestARestoreFromAFailingRepositoryHasAllRowsOrStaysClosed(t *testing.T) {
	testset.OnlyAll(t)
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 is a seed too
	for name, repository := range map[string]func(*testing.T, *rand.Rand) unsteady{"a share": unsteadyShare, "S3": unsteadyS3} {
		for way, restore := range map[string]func(drill, *testing.T) error{
			"in place": drill.inPlace, "into a directory": drill.intoDirectory, "on a new host": drill.onNewHost,
		} {
			t.Run(name+"/"+way, func(t *testing.T) {
				dice := rand.New(rand.NewPCG(seed, uint64(len(name)<<8+len(way))))
				d := drill{repository: repository(t, dice)}
				var call string
				d.cluster, call = d.repository.member(t, true)
				d.start()
				backup := exec.CommandContext(d.Ctx, "sh", "-c", call+" stanza-create && "+call+" backup")
				backup.Env = append(os.Environ(), "PGPASSWORD="+d.Password())
				if out, err := backup.CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				d.write(40)
				d.play(t, dice, restore)
			})
		}
	}
}

// play times a restore, and then repeats it with an outage in each part of that time.
func (d drill) play(t *testing.T, dice *rand.Rand, restore func(drill, *testing.T) error) {
	const parts = 5
	d.settle()
	began := time.Now()
	works := t.Run("without an outage", func(t *testing.T) {
		if err := restore(d, t); err != nil {
			t.Fatal(err)
		}
	})
	if !works {
		return
	}
	took := time.Since(began)
	for part := range parts {
		d.settle()
		from, lasts := time.Duration((float64(part)+dice.Float64())/parts*float64(took)), time.Duration(dice.Int64N(int64(5*time.Second)))
		t.Run(strconv.Itoa(part), func(t *testing.T) {
			var outage sync.WaitGroup
			defer outage.Wait()
			outage.Go(func() {
				_ = procs.Pause(d.Ctx, from)
				d.repository.fail(true)
				_ = procs.Pause(d.Ctx, lasts)
				d.repository.fail(false)
			})
			t.Logf("an outage of %s after %s of %s: %v", lasts, from, took, restore(d, t))
		})
	}
	d.settle()
}
