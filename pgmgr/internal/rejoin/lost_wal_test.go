package rejoin

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

func TestWhatIsGivenUpIsBounded(t *testing.T) {
	t.Parallel()
	c := spec.Config{DataDir: filepath.Join(t.TempDir(), "data")}
	all := c.DataDir + divergedSuffix
	if err := os.MkdirAll(filepath.Join(c.DataDir, "pg_wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, note := range map[string]string{
		"20260101T000000Z-timeline-1": `{"timeline":1}`, "20260102T000000Z-timeline-1": `{"timeline":1,"fork":7}`,
		"20260103T000000Z-timeline-2": `{"timeline":2}`, "20260104T000000Z-timeline-2": "", "of Tuesday": `{"timeline":1}`,
	} {
		if err := os.MkdirAll(filepath.Join(all, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if note == "" {
			continue // an incomplete copy
		}
		if err := os.WriteFile(filepath.Join(all, name, divergedNote), []byte(note), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	folder, err := keepWAL(t.Context(), c, events.GivenUp{Timeline: 3}, nil, 1<<24)
	if err != nil {
		t.Fatal(err)
	}
	left, err := filepath.Glob(filepath.Join(all, "*"))
	want := []string{
		filepath.Join(all, "20260102T000000Z-timeline-1"),
		filepath.Join(all, "20260103T000000Z-timeline-2"), folder, filepath.Join(all, "of Tuesday"),
	}
	if err != nil || !slices.Equal(left, want) {
		t.Errorf("left: %v (%v), want %v", left, err, want)
	}
	names := make([]string, divergedBytes>>24+1)
	if _, err := keepWAL(t.Context(), c, events.GivenUp{Timeline: 4}, names, 1<<24); err == nil {
		t.Error("more than the bound was kept")
	}
}
