package imports

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestPostGISAndPartmanComeAlong(t *testing.T) {
	testset.OnlyAll(t)
	bin := pgtest.BinDirOf(t, 15)
	all := start(t, bin, sandbox.Options{Nodes: 1, PGBin: bin})
	for _, mode := range []string{"--cut-over", "--dump"} {
		t.Run(mode, func(t *testing.T) {
			w := all.with(t, "", "CREATE SCHEMA partman")
			w.admin(`CREATE EXTENSION postgis; CREATE EXTENSION postgis_topology; CREATE EXTENSION pg_partman SCHEMA partman;
				GRANT ALL ON ALL TABLES IN SCHEMA partman TO app; GRANT EXECUTE ON ALL ROUTINES IN SCHEMA partman, public TO app;
				INSERT INTO spatial_ref_sys SELECT 900001, 'mine', 1, srtext, proj4text FROM spatial_ref_sys WHERE srid = 3857;
				UPDATE spatial_ref_sys SET auth_name = 'corrected' WHERE srid = 27700`)
			w.app(`CREATE TABLE places (id int PRIMARY KEY, at geometry(Point, 900001), far geography) PARTITION BY RANGE (id);
				CREATE INDEX ON places USING gist (at); SELECT partman.create_parent('public.places', 'id', 'native', '100');
				INSERT INTO places SELECT g, ST_Point(g, g, 900001), ST_Point(g / 10, 1) FROM generate_series(1, 300) g`)
			if mode == "--cut-over" {
				w.does("pause its maintenance")
			}
			w.app("INSERT INTO places VALUES (450, ST_Point(1, 2, 900001)); UPDATE partman.part_config SET premake = 6")
			w.does("complete", mode)
			w.moved()
			w.equal("the next partitions", w.ask(w.clusterDSN(w.database)+" user=app", `SELECT partman.run_maintenance();
				SELECT 'places_p1000'::regclass, count(*) FROM places WHERE ST_DWithin(at, ST_Point(0, 0, 900001), 3)`), "\nplaces_p1000|3")
		})
	}
}

func TestTheJobsOfPgCronRunOnlyInTheCluster(t *testing.T) {
	testset.OnlyAll(t)
	bin := pgtest.BinDirOf(t, 15)
	for _, c := range []struct {
		mode, user string
		replaces   bool
	}{{"--cut-over", "app", false}, {"--dump", "postgres", true}} {
		t.Run(c.mode, func(t *testing.T) {
			all := start(t, bin, sandbox.Options{Nodes: 1, PGBin: bin, Parameters: []string{
				"shared_preload_libraries: pg_cron", "cron.database_name: shop3", "cron.use_background_workers: 'on'",
			}}).from(t, bin, "-c shared_preload_libraries=pg_cron -c cron.database_name=shop3")
			w := all.with(t, "", plain)
			if c.replaces {
				w.SQL(w.Leader, "CREATE DATABASE shop3")
				w.Answers(w.Leader, "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop3'", "1")
			}
			w.admin("CREATE EXTENSION pg_cron; GRANT USAGE ON SCHEMA cron TO app")
			w.app("SELECT cron.schedule('* * * * *', 'INSERT INTO t (n) VALUES (length(current_user))')")
			w.refuses("set cron.database_name to other", "--into", "other")
			if c.user == "postgres" {
				w.admin("SELECT cron.schedule_in_database('elsewhere', '* * * * *', 'SELECT', 'postgres')")
				w.refuses("Row-level security hides rows of cron.job")
			}
			w.user = c.user
			w.imports(c.mode, "--owner", "heir")
			w.SQL(w.Leader, "ALTER ROLE heir LOGIN")
			w.Await("the job runs", func() bool { return w.imported("SELECT count(*) > 0 FROM t WHERE n = 4") == "t" })
			w.equal("the active jobs", w.imported("SELECT count(*) FROM cron.job WHERE active"), "1")
			w.equal("the source's jobs", w.admin(`SELECT count(*) FROM cron.job WHERE active AND database = 'shop3'`), "0")
		})
	}
}

func TestJobsThatStayOnTheSourceAreReported(t *testing.T) {
	testset.OnlyAll(t)
	bin := pgtest.BinDirOf(t, 15)
	w := start(t, bin, sandbox.Options{Nodes: 1, PGBin: bin, Parameters: []string{
		"shared_preload_libraries: pg_cron", "cron.database_name: shop3", "cron.use_background_workers: 'on'",
	}}).from(t, bin, "-c shared_preload_libraries=pg_cron -c cron.database_name=shop3").with(t, "", plain)
	w.admin(`CREATE EXTENSION pg_cron; GRANT USAGE ON SCHEMA cron TO app; REVOKE ALL ON FUNCTION cron.unschedule(bigint) FROM PUBLIC`)
	w.app("SELECT cron.schedule('0 0 1 1 *', 'SELECT')")
	w.does("caught up")
	// The first run can't remove the job, drops the slot all the same, and is killed. The second can't log in.
	release := w.session(w.sourceAs("postgres", "postgres"), "BEGIN; LOCK pg_shdescription")
	r := w.begin("--cut-over")
	r.prints("Removing the jobs")
	w.Await("the slot is dropped", func() bool { return w.admin("SELECT slot_name FROM pg_replication_slots") == "" })
	w.Must(r.cmd.Process.Kill())
	r.ends(false, "")
	release()
	_, statement, _ := strings.Cut(w.refuses("MAY ALSO RUN ON THE SOURCE", "--cut-over"), "for that long:")
	w.admin(statement)
	w.equal("the source's jobs", w.admin("SELECT count(*) FROM cron.job"), "0")
}

func TestATrustRuleDoesNotReplaceCronsWorkers(t *testing.T) {
	testset.OnlyAll(t)
	bin := pgtest.BinDirOf(t, 15)
	w := start(t, bin, sandbox.Options{Nodes: 1, PGBin: bin, Parameters: []string{
		"shared_preload_libraries: pg_cron", "cron.database_name: shop3",
	}}).from(t, bin, "-c shared_preload_libraries=pg_cron -c cron.database_name=shop3").with(t, "", plain)
	w.admin("CREATE EXTENSION pg_cron; GRANT USAGE ON SCHEMA cron TO app")
	w.app("SELECT cron.schedule('0 0 1 1 *', 'SELECT')")
	file := w.ask(w.clusterDSN("postgres"), "SHOW hba_file")
	w.Must(os.WriteFile(file, []byte(w.Read(file)+"\nhost other nobody 127.0.0.1/32 trust\n"), 0o600))
	w.refuses("cron.use_background_workers to on", "--check")
}

func TestAnExtensionsUnreadableSequenceIsRefusedOrNamed(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1}).with(t, "", plain)
	w.admin(`CREATE TABLE e (id serial); INSERT INTO e DEFAULT VALUES; GRANT SELECT ON e TO app;
		ALTER EXTENSION plpgsql ADD TABLE e; ALTER EXTENSION plpgsql ADD SEQUENCE e_id_seq`)
	w.refuses("can't read the data of extensions in public.e_id_seq", "--check")
	w.admin("TRUNCATE e; REVOKE SELECT ON e FROM app")
	w.does("can't read these sequences of extensions: public.e_id_seq.", "--dump")
}

func TestTheCheckNamesWhatPatroniMustIgnore(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1}).with(t, "", plain)
	w.session(w.sourceAs("postgres", "postgres")+" application_name='Patroni heartbeat'", "SELECT")
	w.does("ignore_slots: [{name: regent_import_", "--check")
}
