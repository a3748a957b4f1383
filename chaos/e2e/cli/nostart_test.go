package cli

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// neverPrimaryWith calls do. Meanwhile no member may answer 200 at /primary while its data directory contains the file.
func (l *live) neverPrimaryWith(file string, do func()) {
	l.T.Helper()
	done, looks := make(chan struct{}), 0
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			for _, n := range l.Nodes() {
				if there := fileHas(filepath.Join(n.DataDir(), file), ""); there() {
					looks++
					if l.health(n, "/primary") == http.StatusOK && there() {
						l.T.Errorf("%s answers 200 to /primary with data that doesn't start", n.Name())
						return
					}
				}
			}
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	})
	defer func() {
		close(done)
		watching.Wait()
		if looks == 0 {
			l.T.Errorf("no data directory has ever had the file %s", file)
		}
	}()
	do()
}

// goesBackByItself runs a command whose new data directory fails to start, and expects an automatic revert. The file
// identifies the new data.
func (l *live) goesBackByItself(file, complaint string, args ...string) {
	l.T.Helper()
	former := l.Leader
	l.onPrimary("CREATE UNLOGGED TABLE scratch AS SELECT generate_series(1, 40) AS id")
	l.underWrites(func() {
		l.neverPrimaryWith(file, func() {
			l.dialogue("", 1, "the cluster goes back\nis back at its data\nwas rolled back: PostgreSQL doesn't start\n"+complaint, args...)
		})
	})
	if l.Leader != former {
		l.T.Fatalf("%s was the primary, and %s is", former.Name(), l.Leader.Name())
	}
	if rows := l.sql(former, "SELECT count(*) FROM scratch"); rows != "40" {
		l.T.Errorf("the unlogged table has %s of its 40 rows", rows)
	}
	l.says(0, "One outage of…which failed and went back…"+complaint+"…Lost**: nothing", "incident")
}

func TestUpgradedDataThatDoesNotStartCostsNothing(t *testing.T) {
	l, bin := startWith(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 15), Sync: true})), pgtest.BinDirOf(t, 17)
	l.allRun(15)
	to, then := l.hindered(bin)
	then("true")
	// It passes every check, and misses a library when it is started in the primary's data directory.
	l.Must(os.Remove(to + "/postgres"))
	l.Must(os.WriteFile(to+"/postgres", fmt.Appendf(nil, `#!/bin/sh
case " $* " in
*" -C "*) ;;
*" %[2]s "*) echo > %[2]s/tried; exec %[1]s/postgres "$@" -c shared_preload_libraries=gone;;
esac
exec %[1]s/postgres "$@"
`, bin, l.Leader.DataDir()), 0o700))
	l.goesBackByItself("tried", `could not access file "gone"`, "pg-upgrade", "--to-bin", to, "--link", "--force")
	l.allRun(15)
}

// The backup's configuration names a socket directory that can't be created. Recovery uses its own, so it does not
// notice.
func TestRestoredDataThatDoesNotStartCostsNothing(t *testing.T) {
	l, dir := backedUp(t, sandbox.RaftStore)
	l.Must(os.WriteFile(dir+"/gone", nil, 0o600))
	l.Must(os.WriteFile(dir+"/backup/postgresql.auto.conf", []byte("unix_socket_directories = '"+dir+"/gone/sockets'\n"), 0o600))
	l.Must(os.WriteFile(dir+"/backup/restored", nil, 0o600))
	l.goesBackByItself("restored", `could not create lock file "`+dir+"/gone", "restore", "--force")
	l.allAnswer(sumOfRows, "1")
}

// A standby can't rename its data directory.
func TestAStepThatKeepsFailingIsReportedAndGoesOnOnceFixed(t *testing.T) {
	l, dir := backedUp(t, sandbox.RaftStore)
	n := l.replica()
	home := filepath.Dir(n.DataDir())
	t.Cleanup(func() { l.Must(os.Chmod(home, 0o700)) })
	tape, err := os.ReadFile(dir + "/tape")
	l.Must(err)
	l.Must(os.WriteFile(dir+"/tape", fmt.Appendf(tape, "chmod 500 %s\n", home), 0o700))
	l.dialogue("", 1, "--resume watches again\n"+n.Name()+" has failed\ntimes to exchange the data\npermission denied\nFix the cause",
		"restore", "--force")
	why := l.regentOn(n, "permission denied", "why")
	t.Log(why)
	if strings.Contains(why, "Wait") {
		t.Error("`regent why` says to wait")
	}
	l.says(0, "restore on "+n.Name()+": failed to exchange the data…permission denied", "list")
	l.Must(os.Chmod(home, 0o700))
	l.dialogue("", 0, "is restored", "restore", "--resume")
	l.allAnswer(sumOfRows, "1")
}

func TestANewStoreSaysThatAMajorityIsNotEnough(t *testing.T) {
	testset.OnlyAll(t)
	l := prepare(t, unhurried(3))
	for _, l.Leader = range l.Nodes()[:2] {
		l.Must(l.Leader.PowerOn())
	}
	l.comesToSay("a new store needs all its members…Start every member and witness", "list")
}
