package store

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// The recovered node's WAL decides what is lost, so the prompt shows it.
func TestRecoveryTellsHowMuchWALThereIs(t *testing.T) {
	dir := t.TempDir()
	c := &config.Config{Postgres: config.Postgres{DataDir: filepath.Join(dir, "data"), BinDir: filepath.Join(dir, "bin")}}
	if got := heldWAL(t.Context(), c); !strings.Contains(got, "cannot find out") || !strings.Contains(got, "no such file") {
		t.Errorf("without a data directory: %s", got)
	}
	header := make([]byte, 16)
	binary.NativeEndian.PutUint64(header[8:], 0x5000000)
	for name, content := range map[string]string{
		"data/global/pg_control": "", "data/pg_wal/000000020000000000000005": string(header),
		"bin/pg_controldata": "#!/bin/sh\ncat <<.\n" + controlData + ".\n",
		"bin/pg_waldump":     "#!/bin/sh\ncase $* in *--start=0/50F*) echo could not find a valid record after >&2; exit 1;; esac; cat $0.out\n",
		"bin/pg_waldump.out": "",
	} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	if got := heldWAL(t.Context(), c); !strings.Contains(got, "timeline 2, has WAL up to 0/5000100 for sure, perhaps more: ") {
		t.Errorf("with WAL that nobody can read: %s", got)
	}
	record := "rmgr: Heap        len (rec/tot):     59/    59, tx:        740, lsn: 0/05045680, prev 0/05045648, desc: INSERT off 2\n"
	record += strings.Replace(record, "05045680", "050F0000", 1) // a user's text in the last record may look like another
	if err := os.WriteFile(filepath.Join(dir, "bin/pg_waldump.out"), []byte(record), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := heldWAL(t.Context(), c); !strings.HasPrefix(got, "timeline 2, WAL up to 0/50456C0 (0/5000100 for sure)\n") {
		t.Errorf("with WAL: %s", got)
	}
}

const controlData = `Database system identifier:           7300000000000000001
Database cluster state:               in archive recovery
Latest checkpoint location:           0/5000060
Latest checkpoint's REDO location:    0/5000028
Latest checkpoint's TimeLineID:       2
Minimum recovery ending location:     0/5000100
Min recovery ending loc's timeline:   2
Backup start location:                0/0
max_connections setting:              100
max_worker_processes setting:         8
max_wal_senders setting:              10
max_prepared_xacts setting:           0
max_locks_per_xact setting:           64
wal_log_hints setting:                on
Data page checksum version:           0
WAL block size:                       8192
Bytes per WAL segment:                16777216
`
