package cli

import (
	"context"
	"fmt"
	"os/exec"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// publisher starts a server outside the cluster, which publishes the table fed.
func (l *live) publisher() (conn *pgx.Conn, conninfo string) {
	data, socket := pgtest.DataDir(l.T), pgtest.SocketDir(l.T)
	out, err := exec.CommandContext(l.Ctx, pgtest.BinDir(l.T)+"/pg_ctl", "start", "-D", data, "-l", socket+"/log",
		"-o", "-c wal_level=logical -p 5432 -k "+socket).CombinedOutput()
	if err != nil {
		l.T.Fatalf("%v: %s", err, out)
	}
	conninfo = "host=" + socket + " port=5432 user=postgres dbname=postgres"
	conn, err = pgx.Connect(l.Ctx, conninfo)
	l.Must(err)
	l.T.Cleanup(func() { _ = conn.Close(context.Background()) }) // its server is killed anyway
	_, err = conn.Exec(l.Ctx, "CREATE TABLE fed (id serial); CREATE PUBLICATION p FOR TABLE fed")
	l.Must(err)
	return conn, conninfo
}

// The table has no key, so a row that arrives twice is counted.
func TestASubscriberGetsEachRowOnceThroughARevertedAndAnOpenedUpgrade(t *testing.T) {
	testset.OnlyAll(t)
	to := pgtest.BinDirOf(t, 17)
	l := startWith(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 15)}))
	publisher, conninfo := l.publisher()
	var writer sync.WaitGroup
	defer writer.Wait()
	writing, stop := context.WithCancel(l.Ctx)
	defer stop()
	rows := 0
	writer.Go(func() {
		for ; writing.Err() == nil; rows++ {
			if _, err := publisher.Exec(l.Ctx, "INSERT INTO fed SELECT FROM pg_sleep(0.02)"); err != nil {
				t.Error(err)
				return
			}
		}
	})
	l.onPrimary("CREATE TABLE fed (id int)", "CREATE SUBSCRIPTION feed CONNECTION '"+conninfo+"' PUBLICATION p")
	l.allAnswer("SELECT srsubstate FROM pg_subscription_rel", "r")

	const note = "subscriptions keep their tables and their position\nclosed to applications"
	l.dialogue("", 0, note, "pg-upgrade", "--to-bin", to, "--copy", "--hold", "--force")
	l.dialogue("", 0, "is back at its data", "pg-upgrade", "--revert", "--force")
	l.allAnswer("SHOW max_worker_processes", "8")
	l.dialogue("", 0, "Finished", "pg-upgrade", "--finish", "--force")

	l.dialogue("", 0, "has reused its relation files\nhas reused its relation files",
		"pg-upgrade", "--to-bin", to, "--link", "--hold", "--force")
	held := l.sql(l.Leader, "SELECT count(*) FROM fed")
	l.allRun(17)
	l.switchOver()
	l.allAnswer("SELECT count(*) FROM fed", held)
	l.dialogue("", 0, "is open to applications\n`regent restart demo --pending`", "pg-upgrade", "--open")
	l.regent("", "restart", "demo", "--pending", "--force")
	l.allAnswer("SHOW max_worker_processes", "8")
	stop()
	writer.Wait()
	l.allAnswer("SELECT concat_ws(' ', count(*), count(DISTINCT id), max(id)) FROM fed", fmt.Sprint(rows, rows, rows))
	l.amcheck(to)
}
