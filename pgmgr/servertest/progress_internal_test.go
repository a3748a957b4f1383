package servertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/pgmgr"
)

func TestProgressOfToolsAndMethods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withoutKeeper(pgmgr.Config{DataDir: t.TempDir()})
		is := func(after time.Duration, want string) {
			t.Helper()
			time.Sleep(after) // of the bubble's clock
			synctest.Wait()
			if m.Progress().String() != want {
				t.Errorf("%s, want %s", m.Progress(), want)
			}
		}
		var rest strings.Builder
		out, end := pgmgr.ProgressFilter{Gauge: &m.Gauge, Rest: &rest}, m.Gauge.Begin("rewind")
		is(time.Minute, "rewind: nothing copied yet")
		for _, piece := range []string{"   0/8192 kB (0%) copied\n20", "48/8192 kB (25%), 0/1 tablespace\rerror: ", "full\n"} {
			if _, err := out.Write([]byte(piece)); err != nil {
				t.Fatal(err)
			}
		}
		is(2*time.Second, "rewind: 25% of 8.0 MB, 1.0 MB/s, 6s left")
		_, _ = out.Write([]byte("8000/8192 kB (97%), 0/1 tablespace\r")) // as above
		is(0, "rewind: 97% of 8.0 MB, finishing")
		_, _ = out.Write([]byte("8000/8192 kB (97%), 1/1 tablespace\n"))
		is(15*time.Second, "rewind: 7.8 MB copied, syncing to disk")
		end()
		if m.Progress() != nil || rest.String() != "error: full\n" {
			t.Errorf("%v, %q", m.Progress(), &rest)
		}

		defer m.Weigh(t.Context(), 0)()
		synctest.Wait()
		if err := os.WriteFile(filepath.Join(m.Config().DataDir, "file"), make([]byte, 4096), 0o600); err != nil {
			t.Fatal(err)
		}
		is(2*time.Second, "restore: 4.0 kB, 2.0 kB/s")
	})
}
