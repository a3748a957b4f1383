package servertest

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// The server goes on writing into the file that it was started with.
func TestTheServersLogKeepsToItsRoom(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	path := a.Config().LogFile()
	if !strings.Contains(a.logs.String(), path) {
		t.Error("nobody is told where the log is")
	}
	raise := func(word string) { a.sql("DO $$ BEGIN RAISE LOG '" + word + "'; END $$") }
	for _, word := range []string{"first", "second", "third"} {
		raise(word)
		before := disk.Size(path)
		a.must("leave it", pgmgr.RotateLog(path, before))
		if disk.Size(path) != before {
			t.Fatal("a file that isn't too long was emptied")
		}
		a.must("turn", pgmgr.RotateLog(path, before-1))
		former, err := os.ReadFile(path + pgmgr.FormerLog)
		a.must("read the former log", err)
		if int64(len(former)) != before || !strings.Contains(string(former), word) {
			t.Errorf("the former log has %d of %d bytes: %s", len(former), before, former)
		}
	}
	raise("fourth")
	if now, err := os.ReadFile(path); err != nil || !strings.Contains(string(now), "fourth") || now[0] == 0 {
		t.Errorf("the log goes on with %q, %v", now, err)
	}
	a.must("block the copy", os.Remove(path+pgmgr.FormerLog))
	a.must("block the copy", os.MkdirAll(path+pgmgr.FormerLog+"/x", 0o700))
	if err := pgmgr.RotateLog(path, 0); err == nil || disk.Size(path) != 0 {
		t.Errorf("without room for a copy the log keeps %d bytes: %v", disk.Size(path), err)
	}
}
