package pgmgr

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/server"
)

// The server goes on writing into the file that it was started with.
func TestTheServersLogKeepsToItsRoom(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	path := a.config().LogFile()
	if !strings.Contains(a.logs.String(), path) {
		t.Error("nobody is told where the log is")
	}
	raise := func(word string) { a.sql("DO $$ BEGIN RAISE LOG '" + word + "'; END $$") }
	for _, word := range []string{"first", "second", "third"} {
		raise(word)
		before := disk.Size(path)
		a.must("leave it", server.RotateLog(path, before))
		if disk.Size(path) != before {
			t.Fatal("a file that isn't too long was emptied")
		}
		a.must("turn", server.RotateLog(path, before-1))
		former, err := os.ReadFile(path + server.FormerLog)
		a.must("read the former log", err)
		if int64(len(former)) != before || !strings.Contains(string(former), word) {
			t.Errorf("the former log has %d of %d bytes: %s", len(former), before, former)
		}
	}
	raise("fourth")
	if now, err := os.ReadFile(path); err != nil || !strings.Contains(string(now), "fourth") || now[0] == 0 {
		t.Errorf("the log goes on with %q, %v", now, err)
	}
	a.must("block the copy", os.Remove(path+server.FormerLog))
	a.must("block the copy", os.MkdirAll(path+server.FormerLog+"/x", 0o700))
	if err := server.RotateLog(path, 0); err == nil || disk.Size(path) != 0 {
		t.Errorf("without room for a copy the log keeps %d bytes: %v", disk.Size(path), err)
	}
}
