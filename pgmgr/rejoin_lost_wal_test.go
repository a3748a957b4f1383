package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhatIsGivenUpIsBounded(t *testing.T) {
	t.Parallel()
	c := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	all := c.Beside(divergedDir)
	if err := os.MkdirAll(filepath.Join(c.DataDir, "pg_wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, note := range map[string]string{
		"20250101T000000Z-timeline-1": "damaged",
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
	g, err := keepWAL(t.Context(), c, events.GivenUp{Timeline: 3}, nil, 1<<24, false)
	if err != nil {
		t.Fatal(err)
	}
	left, err := filepath.Glob(filepath.Join(all, "*"))
	want := []string{
		filepath.Join(all, "20250101T000000Z-timeline-1"), filepath.Join(all, "20260102T000000Z-timeline-1"),
		filepath.Join(all, "20260103T000000Z-timeline-2"), g.Folder, filepath.Join(all, "of Tuesday"),
	}
	if err != nil || !slices.Equal(left, want) {
		t.Errorf("left: %v (%v), want %v", left, err, want)
	}
	names := make([]string, divergedBytes>>24+1)
	if _, err := keepWAL(t.Context(), c, events.GivenUp{Timeline: 4}, names, 1<<24, false); err == nil {
		t.Error("more than the bound was kept")
	}
}

func TestCopiesThatNobodyNeedsAreRemovedFirst(t *testing.T) {
	t.Parallel()
	some, none := events.LostCommits{Known: true, Count: 1}, events.LostCommits{Known: true}
	for name, second := range map[string]events.LostCommits{"no commit": none, divergedAcknowledged: some} {
		c := Config{DataDir: filepath.Join(t.TempDir(), "data")}
		var folders []string
		for i, commits := range []events.LostCommits{some, second, {}} {
			folder := filepath.Join(c.Beside(divergedDir), fmt.Sprintf("2026010%dT000000Z-timeline-1", i))
			folders = append(folders, folder)
			if err := errors.Join(os.MkdirAll(folder, 0o700), writeNote(events.GivenUp{Folder: folder, Commits: commits})); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(folders[1], name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		g, err := keepWAL(t.Context(), c, events.GivenUp{Timeline: 2}, nil, 1<<24, false)
		left, _ := filepath.Glob(c.Beside(divergedDir) + "/*")
		if err != nil || !slices.Equal(left, []string{folders[0], folders[2], g.Folder}) {
			t.Errorf("%s: left %v (%v)", name, left, err)
		}
	}
}

func TestALossIsTheSameUntilItHasOtherCommits(t *testing.T) {
	t.Parallel()
	kept := events.GivenUp{Timeline: 1, Fork: 10, End: 20, Commits: events.LostCommits{Known: true, Count: 1}}
	read, led, former := kept, kept, kept
	read.End, led.End, led.Commits.Count, former.Commits = 30, 30, 2, events.LostCommits{}
	if !sameLoss(kept, read) || sameLoss(kept, led) || !sameLoss(former, kept) || sameLoss(former, led) {
		t.Error("a loss is taken for another, or a repeated attempt for a new loss")
	}
}

func TestTheNoteOfAFormerReleaseOpens(t *testing.T) {
	t.Parallel()
	c := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	want := events.GivenUp{Timeline: 1, Fork: 0x4018CF8, End: 0x4018F20, Folder: c.Beside(divergedDir) + "/20270102T052946Z-timeline-1"}
	if err := os.CopyFS(want.Folder, os.DirFS("testdata/d22623a")); err != nil {
		t.Fatal(err)
	}
	if kept, _, err := KeptWAL(c); err != nil || !slices.Equal(kept, []events.GivenUp{want}) || !awaitsReview(kept[0]) {
		t.Errorf("read %#v (%v)", kept, err)
	}
}
