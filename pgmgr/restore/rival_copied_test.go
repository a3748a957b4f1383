package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Timeline 1 has a segment beyond the fork, whose file is older than the history of timeline 2. So it may be what a failover has
// left. But a copy of the repository has its files in any order.
func TestTheFileTimesOfACopiedRepositoryExcuseNoSecondHistory(t *testing.T) {
	lineage, err := pgdata.ParseHistory("1\t0/3000100\tno recovery target specified")
	if err != nil {
		t.Fatal(err)
	}
	k := backup{archives: []string{"archive/shop/15-1"}}
	k.Archive.Stop, k.Timestamp.Stop = "000000010000000000000002", 1000
	for written, want := range map[int64]events.Timeline{k.Timestamp.Stop: 0, k.Timestamp.Stop + 3600: 1} {
		listing := fmt.Sprintf(`{"000000010000000000000002-a.gz":{"time":%d}, "000000010000000000000004-a.gz":{"time":%d},
"00000002.history":{"time":%d}}`, written, written+1, written+2)
		b := backRestLine{executable: filepath.Join(t.TempDir(), "pgbackrest")}
		if err := os.WriteFile(b.executable, []byte("#!/bin/sh\necho '"+listing+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if r, err := b.rival(t.Context(), []backup{k}, course{timeline: 2, lineage: lineage}); err != nil || r.timeline != want {
			t.Errorf("with files from second %d, the other timeline is %d instead of %d: %v", written, r.timeline, want, err)
		}
	}
}
