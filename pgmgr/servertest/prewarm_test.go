package servertest

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// pageEnv carries the page to the test, which may run as another user and in another directory.
const pageEnv = "REGENT_TEST_PAGE"

func carryPage() {
	if page, err := os.ReadFile("../../docs/large-databases.md"); err == nil {
		_ = os.Setenv(pageEnv, string(page)) // the test fails without it
	}
	if script, err := os.ReadFile("../../packaging/helm/regent/files/generated/create-database.sql"); err == nil {
		_ = os.Setenv(scriptEnv, string(script))
	}
}

func TestTheManualsRecipePrewarmsASuccessor(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql(`CREATE TABLE "Hot one" (id int PRIMARY KEY, v text); INSERT INTO "Hot one" SELECT generate_series(1, 5000), rpad('', 500);
		CREATE TABLE cold AS TABLE "Hot one"; CREATE UNLOGGED TABLE scratch AS SELECT 1`)
	a.param("autovacuum", "off")
	a.sql("VACUUM ANALYZE")
	a.stop()
	a.startPrimary().sql(`SELECT v FROM "Hot one" WHERE id < 200 OR id IN (1000, 4000); TABLE scratch`)
	b := replicaOf(t, "b", a)
	const cached = `SELECT relname, relblocknumber FROM warm.pg_buffercache JOIN pg_class USING (relfilenode)
		WHERE relname ~ '^(Hot|cold)' AND relforknumber = 0 ORDER BY 1, 2`
	before := ""
	for i, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(os.Getenv(pageEnv), -1) {
		errs := a.Config().RunDir + "/errors"
		a.shell(fmt.Sprintf("set -e; exec 2>%s; PATH=%s:$PATH; export PGHOST=127.0.0.1 PGUSER=postgres PRIMARY=port=%d SUCCESSOR=port=%d\n%s",
			errs, pgtest.BinDir(t), a.Config().Port, b.Config().Port, block[1]))
		if said, err := os.ReadFile(errs); err != nil || len(said) > 0 {
			t.Errorf("%s (%v)", said, err)
		}
		b.awaitReplayed(a)
		if i == 0 {
			before = b.psql("postgres", cached)
		}
	}
	if got, want := b.psql("postgres", cached), a.psql("postgres", cached); got != want || before != "" || want == "" {
		t.Errorf("the successor had %q, and has %q; the primary has %q", before, got, want)
	}
}
