package imports

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// shown returns all that the commands and a standby's REST API say of the cluster, after it has all the texts.
func (w *world) shown(texts ...string) (all string) {
	w.T.Helper()
	w.Eventually("the cluster shows "+strings.Join(texts, ", "), func() error {
		list, _ := w.Try(w.member, "list")
		doctor, _ := w.Try(w.member, "doctor")
		all = list + doctor
		for _, path := range []string{"/ui", "/metrics", "/assessment"} {
			answer, err := http.Get(w.member.RESTURL() + path)
			w.Must(err)
			body, err := io.ReadAll(answer.Body)
			w.Must(err, answer.Body.Close())
			all += string(body)
		}
		for _, text := range texts {
			if !strings.Contains(all, text) {
				return fmt.Errorf("%q is missing:\n%s%s", text, list, doctor)
			}
		}
		return nil
	})
	if strings.Contains(all, secret) {
		w.T.Error("the password or a row is shown")
	}
	return all
}

func TestAnOpenImportShowsItsLagAndItsStallWithoutTheCommand(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 2}).with(t, "", "CREATE TABLE t (id int PRIMARY KEY)")
	w.does("")
	lag := []string{"Import: The copy is", "<dt>Import</dt><dd>The copy is", "regent_cluster_import_lag_bytes{"}
	if all := w.shown(lag...); strings.Contains(all, "import-stalled") || strings.Contains(all, "import-lagging") {
		t.Errorf("a healthy import is a problem:\n%s", all)
	}

	// The lag stays known with the password in a file of the data directory.
	line := "*:*:*:app:" + strings.ReplaceAll(password, `\`, `\\`)
	w.Must(os.WriteFile(filepath.Join(w.SQL(w.Leader, "SHOW data_directory"), "pg_stat_tmp/other"), []byte(line), 0o600))
	w.ask(w.clusterDSN("regent_import"), fmt.Sprintf("ALTER SUBSCRIPTION %s CONNECTION 'host=127.0.0.1 port=%d user=app dbname=%s "+
		"passfile=pg_stat_tmp/other'", w.SQL(w.Leader, "SELECT quote_ident(subname) FROM pg_subscription"), w.port, w.database))
	w.app("ALTER TABLE t ADD note text; INSERT INTO t VALUES (1, '" + secret + "')")
	began := time.Now()
	w.shown(append(lag, "WARNING [import-stalled]", `data-code="import-stalled"`, `{scope="demo",name="`+w.member.Name()+`",code="import-stalled"`,
		"a change of the source's schema")...)
	if took := time.Since(began); took > 45*time.Second && testset.Timed() {
		t.Errorf("the stall was shown after %s", took)
	}
	if out, err := w.Try(w.member, "doctor"); err == nil || !strings.Contains(out, "An import has stalled") {
		t.Errorf("doctor: %v\n%s", err, out)
	}

	w.Await("the slot is dropped", func() bool {
		_, err := query(w.Ctx, w.sourceAs("postgres", "postgres"), "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
		return err == nil
	})
	w.shown("the source has lost the replication slot")

	w.does("", "--abandon")
	w.Await("the import is forgotten", func() bool { return !strings.Contains(w.shown(), "Import: ") })
}
