package upgrade

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// FuzzDataDirectoryFiles gives the same bytes to the readers of postmaster.pid, postmaster.opts, backup_label and pg_control.
func FuzzDataDirectoryFiles(f *testing.F) {
	f.Add([]byte("4711\n/data\n1795388400\n5432\n/tmp\n*\n  1 2\nstarting\n"))
	f.Add([]byte("START WAL LOCATION: 0/2000028\nLABEL: x\n"))
	f.Add([]byte(`/usr/bin/postgres "-D" "/data" "--port=1"`))
	f.Add(binary.NativeEndian.AppendUint32(make([]byte, 288), crc32.Checksum(make([]byte, 288), Castagnoli)))
	dir := f.TempDir()
	path := filepath.Join(dir, "postmaster.pid")
	for _, name := range []string{pgmgr.PostmasterOpts, pgmgr.BackupLabel} {
		if err := os.Symlink(path, filepath.Join(dir, name)); err != nil {
			f.Fatal(err)
		}
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if at := pgmgr.ListensAt(dir); at.Port < 0 || at.Port > 65535 || strings.Contains(at.SocketDir+at.Address, "\n") {
			t.Errorf("it listens at %+v", at)
		}
		if pgmgr.PostmasterStarting(dir, pgmgr.PIDFile(dir)) && !bytes.Contains(content, []byte("starting")) {
			t.Error("the server counts as starting")
		}
		if pgmgr.RanOrCopiedHere(pgmgr.Config{DataDir: dir}) && !bytes.Contains(content, []byte(`"-D"`)) {
			t.Error("the server counts as having run here")
		}
		if (pgmgr.Marker{DataDir: dir}).Copied(dir) && pgmgr.HoldsBackup(dir) {
			t.Error("somebody's backup counts as an interrupted copy, which may be removed")
		}
		if control, err := pgdata.ReadControlFile(path, 15); err == nil {
			if err := os.WriteFile(path, control.AsStandby(), 0o600); err != nil {
				t.Fatal(err)
			}
			if again, err := pgdata.ReadControlFile(path,
				15); err != nil || again.System() != control.System() || !again.ShutDownInRecovery() {
				t.Errorf("as a standby's the control file is another one: %v", err)
			}
		}
	})
}
