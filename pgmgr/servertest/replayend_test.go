package servertest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/pgmgr"
)

// In both cases the startup process waits for restore_command, without a pause.
func TestAStandbyReplaysOnlyWhileTheArchiveHasMore(t *testing.T) {
	t.Parallel()
	p, archive, _ := archived(t)
	r := replicaOf(t, "r", p)
	r.awaitReplayed(p)
	r.stop()
	p.archiveAll(archive)
	p.insert(5)
	slow := filepath.Join(archive, p.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())"))
	p.archiveAll(archive)
	r.must("hold a segment back", os.WriteFile(slow+".held", nil, 0o600))
	r.param("wal_retrieve_retry_interval", "1ms")
	r.param("recovery_prefetch", "off") // reading ahead, it would ask for the segment before it is consistent
	r.with(func(c *pgmgr.Config) {
		file := archive + "/%f"
		c.RecoveryConf = map[string]string{"restore_command": "sleep 0.1; while test -e " +
			file + ".held; do touch " + file + ".asked; sleep 0.1; done; cp " + file + " %p"}
	})
	r.must("start", r.Start(r.ctx(), pgmgr.StartOptions{Standby: true}))
	r.eventually("waits for the segment", func() error { _, err := os.Stat(slow + ".asked"); return err })
	for range 2 * pgmgr.FruitlessRuns {
		if st := r.observe(); st.Ready && !st.Replaying {
			t.Fatalf("it is at the end of its WAL at %s, while the archive is delivering more", st.Replayed)
		}
	}
	r.must("let the segment go", os.Remove(slow+".held"))
	r.eventually("comes to the end", func() error {
		if st := r.observe(); !st.Ready || st.Replaying {
			return errors.New("it replays")
		}
		return nil
	})
	if got := r.sql("SELECT count(*) FROM t"); got != "15" {
		t.Errorf("at the end of its WAL it has %s rows", got)
	}
}
