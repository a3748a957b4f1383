package pgmgr

import (
	"os"
	"strings"
	"testing"
)

// The server goes on writing into the file that it was started with.
func TestTheServersLogKeepsToItsRoom(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	path := a.config().logFile()
	if !strings.Contains(a.logs.String(), path) {
		t.Error("nobody is told where the log is")
	}
	raise := func(word string) { a.sql("DO $$ BEGIN RAISE LOG '" + word + "'; END $$") }
	for _, word := range []string{"first", "second", "third"} {
		raise(word)
		before := fileSize(path)
		a.must("leave it", rotateLog(path, before))
		if fileSize(path) != before {
			t.Fatal("a file that isn't too long was emptied")
		}
		a.must("turn", rotateLog(path, before-1))
		former, err := os.ReadFile(path + formerLog)
		a.must("read the former log", err)
		if int64(len(former)) != before || !strings.Contains(string(former), word) {
			t.Errorf("the former log has %d of %d bytes: %s", len(former), before, former)
		}
	}
	raise("fourth")
	if now, err := os.ReadFile(path); err != nil || !strings.Contains(string(now), "fourth") || now[0] == 0 {
		t.Errorf("the log goes on with %q, %v", now, err)
	}
	a.must("block the copy", os.Remove(path+formerLog))
	a.must("block the copy", os.MkdirAll(path+formerLog+"/x", 0o700))
	if err := rotateLog(path, 0); err == nil || fileSize(path) != 0 {
		t.Errorf("without room for a copy the log keeps %d bytes: %v", fileSize(path), err)
	}
}
