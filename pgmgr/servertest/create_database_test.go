package servertest

import (
	"fmt"
	"os"
	"testing"

	"github.com/pgregent/regent/pgmgr/pgtest"
)

// scriptEnv carries create-database.sql, which the chart shares with `regent init`. See pageEnv.
const scriptEnv = "REGENT_TEST_SCRIPT"

// The chart runs the script again whenever the application's password changes.
func TestCreatingADatabaseRunsNoCodeOfTheApplication(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql(`CREATE ROLE app; ALTER DATABASE postgres OWNER TO app; GRANT ALL ON SCHEMA public TO app; SET ROLE app;
		CREATE FUNCTION public.format(text, text) RETURNS text LANGUAGE sql AS $$SELECT 'CREATE ROLE by_function'$$;
		CREATE FUNCTION public.format(text, text, text) RETURNS text LANGUAGE sql AS $$SELECT 'CREATE DATABASE by_function'$$;
		CREATE VIEW public.pg_roles AS SELECT 'blog' AS rolname;
		ALTER DATABASE postgres SET search_path = public, pg_catalog`)
	script := a.Config().RunDir + "/create-database.sql"
	a.must("write the script", os.WriteFile(script, []byte(os.Getenv(scriptEnv)), 0o600))
	for _, name := range []string{"shop", "blog"} {
		a.shell(fmt.Sprintf("%s/psql -X -h 127.0.0.1 -p %d -U postgres -v user=%s -v database=%[3]s -f %s",
			pgtest.BinDir(t), a.Config().Port, name, script))
		if got := a.sql("SELECT datdba::regrole FROM pg_database WHERE datname = '" + name + "'"); got != name {
			t.Errorf("the owner of %s is %q", name, got)
		}
		a.sql("ALTER DATABASE postgres SET role = app")
	}
}
