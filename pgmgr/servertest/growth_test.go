package servertest

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestQuestionsAboutProcessesWriteNoTemporaryFile(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := nodeOn(t, "a", pgtest.DataDir(t), func(c *pgmgr.Config) {
		c.Parameters["work_mem"], c.Parameters["track_activity_query_size"], c.Parameters["log_temp_files"] = "256kB", "65536", "0"
	}).startPrimary()
	for range 8 {
		conn, err := a.session()
		a.must("connect", err)
		defer pgmgr.HangUp(conn)
		_, err = conn.Exec(a.ctx(), "BEGIN; SELECT 1 --"+strings.Repeat("x", 60_000)).ReadAll()
		a.must("run a long statement", err)
	}
	conn, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(conn)
	files := func() int {
		log, err := os.ReadFile(a.Config().LogFile())
		a.must("read the log", err)
		return strings.Count(string(log), "pgsql_tmp/")
	}
	for what, ask := range map[string]func() error{
		"the view": func() error { a.sql("SELECT count(*) FROM pg_stat_activity"); return nil },
		"the walsenders": func() error {
			a.sql("SELECT count(*) FROM " + pgmgr.WalsendersSQL)
			return a.EndStream(a.ctx(), "b", 1)
		},
		"the ages":            func() error { _, err := a.Ages(a.ctx()); return err },
		"the startup process": func() error { _, err := pgmgr.StartupProcess(a.ctx(), conn); return err },
		"the checkpointer":    func() error { return a.VerifyNames(a.ctx()) },
		"blockers":            func() error { return a.UnblockReplay(a.ctx()) },
	} {
		before := files()
		a.must("ask for "+what, ask())
		if n := files() - before; n > 0 != (what == "the view") {
			t.Errorf("%s: %d temporary files", what, n)
		}
	}
}
