package servertest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The options of the tools depend on the version, the layout and the archive. Their messages depend on the version.
func TestEveryVersionsToolsCloneAndRewind(t *testing.T) {
	testset.OnlyAll(t)
	for major := 12; major <= 19; major++ {
		for _, layout := range []string{"plain", "apart"} {
			t.Run(fmt.Sprint(major, "/", layout), func(t *testing.T) { cloneAndRewind(t, major, layout == "apart") })
		}
	}
}

func cloneAndRewind(t *testing.T, major int, apart bool) {
	bin, archived := pgtest.BinDirOf(t, major), pgtest.SocketDir(t)
	member := func(name string) *node {
		return nodeOn(t, name, pgtest.EmptyDataDir(t), func(c *pgmgr.Config) {
			c.BinDir, c.Superuser.Password = bin, "secret"
			c.InitDB = []pgmgr.Option{{Name: "wal-segsize", Value: "1"}}
			c.Basebackup = []pgmgr.Option{{Name: "waldir", Value: c.RunDir + "/wal"}, {Name: "compress", Value: "server-gzip:1"}}
			c.RecoveryConf = map[string]string{"restore_command": "cp " + archived + "/%f %p"}
			if apart {
				c.ConfigDir = c.RunDir + "/etc"
			}
		})
	}
	a, b := member("a"), member("b")
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary()
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.rejoin(a)
	a.insert(40000)
	diverge(t, a, b)
	a.insert(80000)
	a.kill()
	b.promote()
	b.checkpointed()
	a.must("recover", a.RecoverAlone(a.ctx()))

	away := pgtest.SocketDir(t)
	control, err := a.Control(a.ctx())
	a.must("read the control file", err)
	segments, err := pgmgr.WALFrom(a.Config(), control, 0)
	a.must("list the WAL", err)
	for _, name := range segments[:len(segments)-2] {
		a.must("remove WAL", errors.Join(disk.CopyFile(a.Config().WALPath(name), away+"/"+name), os.Remove(a.Config().WALPath(name))))
	}
	b.archivesOnlyNewWAL(archived)
	began := time.Now()
	a.with(func(c *pgmgr.Config) { c.StallTimeout = 2 * time.Second })
	a.eventually("WAL that stays missing is blamed on the data", func() error {
		if err := a.Rewind(a.ctx(), b.upstream()); !errors.Is(err, pgmgr.ErrUnusable) {
			return errors.Join(err, errors.New("not yet"))
		}
		return nil
	})
	if took := time.Since(began); took < a.Config().StallTimeout {
		t.Errorf("the archive was given up after %s", took)
	}
	a.with(func(c *pgmgr.Config) { c.StallTimeout = 0 })
	a.must("bring the archive back", os.CopyFS(archived, os.DirFS(away)))
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	if !strings.Contains(a.logs.String(), "need to copy") {
		t.Error("pg_rewind no longer announces its first change, so a failure halfway would pass for a harmless one")
	}
	a.rejoin(b)
	a.wantVerdict(b, events.VerdictFollow)
}

func TestEveryVersionsToolsUpgradeToTheNext(t *testing.T) {
	testset.OnlyAll(t)
	for major := 12; major < 19; major++ {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			n := nodeOn(t, "a", pgtest.EmptyDataDir(t), func(c *pgmgr.Config) {
				c.BinDir, c.InitDB = pgtest.BinDirOf(t, major), []pgmgr.Option{{Name: "wal-segsize", Value: "1"}}
			})
			n.must("bootstrap", n.Bootstrap(n.ctx()))
			n.startPrimary()
			if major > 12 { // no upgrade ends at 12
				n.must("analyze", n.Analyze(n.ctx(), &pgmgr.Gauge{}))
			}
			o := events.UpgradeOptions{BinDir: pgtest.BinDirOf(t, major+1), Transfer: events.TransferCopy}
			f := n.CheckUpgrade(t.Context(), "new", o, true)
			o.InitDB = f.InitDB
			if len(f.Problems) > 0 {
				t.Fatal(f.Problems)
			}
			n.stop()
			n.must("upgrade", first(n.Upgrade(t.Context(), "new", o, &pgmgr.Gauge{})))
			n.wantSelfContained(n.Config().RetainedDir("new"))
			n.must("scrap", n.ScrapUpgrade(n.ctx(), "new"))
		})
	}
}
