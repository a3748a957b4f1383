package cutover

import (
	"errors"
	"os"
	"testing"

	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

func TestRootAsksNoBinaryThatAnotherUserCanChange(t *testing.T) {
	dir := t.TempDir()
	script := []byte("#!/bin/sh\ntouch " + dir + "/ran; echo 'postgres (PostgreSQL) 15.1'\n")
	err := errors.Join(os.Chmod(dir, 0o777), os.WriteFile(dir+"/PG_VERSION", []byte("15\n"), 0o600),
		os.WriteFile(dir+"/postgres", script, 0o755), os.WriteFile(dir+"/pg_waldump", script, 0o755))
	if err != nil {
		t.Fatal(err)
	}
	got := binDir(t.Context(), cutover.Note{Programs: map[int]string{15: "/noted"}}, pgmgr.Config{BinDir: dir, DataDir: dir})
	c := &config.Config{}
	c.Postgres.BinDir = dir
	config.CheckWALDump(t.Context(), c, "")
	root := os.Geteuid() == 0
	if _, err := os.Stat(dir + "/ran"); (err != nil) != root || (got == "/noted") != root {
		t.Errorf("it has chosen %s, and the trace of a run is: %v", got, err)
	}
}
