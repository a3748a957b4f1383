package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
)

// Allocations stand for the work: a directory entry takes one, and looking a file up takes four or more.
func TestASurveyListsTheBacklogOnceAndLooksNoFileUp(t *testing.T) {
	cfg := Config{DataDir: t.TempDir() + "/data", RunDir: t.TempDir()}
	err := os.MkdirAll(cfg.WALPath("archive_status"), 0o700)
	var names []string
	for i := range 5 * manyFiles {
		name := fmt.Sprintf("00000001%016X", i)
		err = errors.Join(err, os.WriteFile(statusPath(cfg, name, statusReady), nil, 0o600))
		if i != 7 { // a mark without a file
			names, err = append(names, name), errors.Join(err, os.WriteFile(cfg.WALPath(name), nil, 0o600))
		}
	}
	var l waitingList
	want := func(names []string) {
		if _, ready, unlisted := l.files(cfg); err != nil || unlisted != nil || !slices.Equal(ready, names) {
			t.Fatalf("%d files wait, want %d: %v, %v", len(ready), len(names), err, unlisted)
		}
	}
	if n := int(testing.AllocsPerRun(1, func() { l = waitingList{}; want(names); want(names) })); n > 3*len(names) {
		t.Errorf("%d allocations for %d files", n, len(names))
	}
	err = markDone(cfg, names[0])
	want(names[1:])
}
