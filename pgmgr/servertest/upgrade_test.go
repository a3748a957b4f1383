package servertest

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestPartitionedTablesGetStatistics(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := newNode(t, "a").startPrimary()
	n.sql(`CREATE TABLE "Top" (i int) PARTITION BY LIST (i); CREATE TABLE middle PARTITION OF "Top" DEFAULT PARTITION BY LIST (i);
		CREATE TABLE leaf PARTITION OF middle DEFAULT; INSERT INTO "Top" SELECT generate_series(1, 100)`)
	n.must("analyze", n.Analyze(n.ctx(), &pgmgr.Gauge{}))
	const analyzed = `SELECT string_agg(tablename, ' ' ORDER BY tablename COLLATE "C") FROM pg_stats WHERE schemaname = 'public'`
	if got := n.sql(analyzed); got != "Top leaf middle" {
		t.Errorf("these have statistics: %s", got)
	}
}

func TestADataDirectoryThatDebianKnowsIsNotUpgraded(t *testing.T) {
	root, data := t.TempDir(), t.TempDir()
	t.Setenv("PG_CLUSTER_CONF_ROOT", root)
	m := withoutKeeper(pgmgr.Config{DataDir: data})
	refusals := func() string {
		return strings.Join(m.CheckNewVersion(t.Context(), "new", events.UpgradeOptions{BinDir: data}, true).Problems, "\n")
	}
	writeAll(t, root, map[string]string{"15/other/postgresql.conf": "data_directory = '/elsewhere'", "15/old/postgresql.conf": ""})
	if got := refusals(); strings.Contains(got, "Debian knows") {
		t.Errorf("for other clusters: %s", got)
	}
	if err := os.Symlink(data, root+"/15/old/pgdata"); err != nil || !strings.Contains(refusals(), root+"/15/old,") {
		t.Errorf("for a link: %v, %q", err, refusals())
	}
	writeAll(t, root, map[string]string{"14/main/postgresql.conf": "data_directory = '" + data + "/'\t\t# use data in another directory"})
	if got := refusals(); !strings.Contains(got, root+"/14/main,") {
		t.Errorf("for Debian's own file: %q", got)
	}
}
