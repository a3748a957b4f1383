package dirsocket

import (
	"os"
	"path/filepath"
	"testing"
)

func TestASocketNeedsNoFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "s")
	if err := os.MkdirAll(filepath.Join(path, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	found := func() bool {
		conn, err := Dial(t.Context(), path)
		return err == nil && conn.Close() == nil
	}
	if err := os.RemoveAll(path); err != nil || !found() || Lost(l, path) {
		t.Errorf("the listener is not found (%v)", err)
	}
	if os.Chown(dir, os.Geteuid()+1, -1) == nil && found() { // only root can try that
		t.Error("another user than the directory's owner is accepted")
	}
	if err := os.Remove(dir); err != nil || found() || !Lost(l, path) {
		t.Errorf("the listener outlives its directory (%v)", err)
	}
}
