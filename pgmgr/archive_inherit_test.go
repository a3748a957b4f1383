package pgmgr

import (
	"os"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestPostgreSQL12KeepsANumberOfSegmentsWhateverTheirSize(t *testing.T) {
	for version, want := range map[string]events.LSN{"12": 4 << 20, "13": 64 << 20} {
		cfg := Config{DataDir: t.TempDir(), Parameters: map[string]string{"wal_keep_size": "128MB"}}
		if err := os.WriteFile(cfg.DataPath("PG_VERSION"), []byte(version+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := keptAnyway(cfg, 1<<20); got != want {
			t.Errorf("PostgreSQL %q: %d MB, want %d", version, got>>20, want>>20)
		}
	}
}
