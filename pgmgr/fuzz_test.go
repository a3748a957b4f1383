package pgmgr

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// FuzzHostPort checks that no connection string causes a panic.
func FuzzHostPort(f *testing.F) {
	for _, s := range []string{`a b='c' \`, "host=a,b port=1,", "host='", "\u00a0=\x85"} {
		f.Add(s)
	}
	f.Fuzz(func(_ *testing.T, text string) { hostPort(text) })
}

const controlOutput = `Database system identifier: 7711118317991320207
Database cluster state: shut down
Latest checkpoint location: 0/3000028
Latest checkpoint's REDO location: 0/3000028
Latest checkpoint's TimeLineID: 2
Minimum recovery ending location: 0/0
Min recovery ending loc's timeline: 0
Backup start location: 0/0
wal_log_hints setting: on
max_connections setting: 100
max_worker_processes setting: 8
max_wal_senders setting: 10
max_prepared_xacts setting: 0
max_locks_per_xact setting: 64
Data page checksum version: 1
`

// FuzzProgramOutput checks that positions can be computed from any accepted output of pg_controldata and pg_waldump.
func FuzzProgramOutput(f *testing.F) {
	const record = "rmgr: XLOG  len (rec/tot): 114/ 9114, tx: 0, lsn: 0/050456D0, prev 0/0, desc: SWITCH"
	for _, sizes := range [][2]int{{8192, 16 << 20}, {0, 16 << 20}, {8192, 0}, {8, 64}, {8192, 1 << 33}} {
		f.Add(controlOutput+fmt.Sprintf("WAL block size: %d\nBytes per WAL segment: %d\n", sizes[0], sizes[1]), record)
	}
	f.Fuzz(func(t *testing.T, control, dump string) {
		_, _ = parseVersion(dump) // any answer but a panic will do
		complaints(dump, map[string]string{"port": "1"})
		c, err := pgdata.ParseControl(control)
		if err != nil {
			return
		}
		name := c.WALFile(c.Timeline(), c.RedoLSN)
		if start, err := pgdata.SegmentStart(name,
			uint64(c.WALSegmentSize)); err != nil || uint64(c.RedoLSN)-start >= uint64(c.WALSegmentSize) {
			t.Errorf("%s is not in segment %s: %v", c.RedoLSN, name, err)
		}
		if r, err := parseWALRecord(dump, c); err == nil && r.end < r.start && r.start < 1<<63 {
			t.Errorf("a record from %s to %s", r.start, r.end)
		}
	})
}

// FuzzDataDirectoryFiles gives the same bytes to the readers of postmaster.pid, postmaster.opts, backup_label and pg_control.
func FuzzDataDirectoryFiles(f *testing.F) {
	f.Add([]byte("4711\n/data\n1795388400\n5432\n/tmp\n*\n  1 2\nstarting\n"))
	f.Add([]byte("START WAL LOCATION: 0/2000028\nLABEL: x\n"))
	f.Add([]byte(`/usr/bin/postgres "-D" "/data" "--port=1"`))
	f.Add(binary.NativeEndian.AppendUint32(make([]byte, 288), crc32.Checksum(make([]byte, 288), castagnoli)))
	dir := f.TempDir()
	path := filepath.Join(dir, "postmaster.pid")
	for _, name := range []string{postmasterOpts, backupLabel} {
		if err := os.Symlink(path, filepath.Join(dir, name)); err != nil {
			f.Fatal(err)
		}
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if at := listensAt(dir); at.port < 0 || at.port > 65535 || strings.Contains(at.socketDir+at.address, "\n") {
			t.Errorf("it listens at %+v", at)
		}
		if starting(dir, pidFile(dir)) && !bytes.Contains(content, []byte("starting")) {
			t.Error("the server counts as starting")
		}
		if (Config{DataDir: dir}).ranOrCopiedHere() && !bytes.Contains(content, []byte(`"-D"`)) {
			t.Error("the server counts as having run here")
		}
		if (marker{DataDir: dir}).copied(dir) && holdsBackup(dir) {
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

// FuzzMemberName checks that a valid name of a synchronous standby is read back unchanged from postgresql.conf and from
// the sync key.
func FuzzMemberName(f *testing.F) {
	for _, s := range []string{"any", "Knöten", `a"b'c\`, "%C3", "(", "1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name := events.NodeName(text)
		if name == "" || events.WhyNeverSync(name) != "" {
			return
		}
		setting, _ := pgconf.LastSetting(heldNames{on: true, text: events.SyncNames{Names: []events.NodeName{name}}.Text()}.lines(),
			gucSyncNames)
		key := dcs.Decode(dcs.View{
			KVs: []dcs.KV{{Key: dcs.KeySync, Version: 1, Value: dcs.EncodeSync("p", 0, []events.NodeName{name})}},
		}).Sync
		for _, got := range [][]events.NodeName{events.ReadSyncNames(setting).Names, key.Standbys} {
			if !slices.Equal(got, []events.NodeName{name}) {
				t.Errorf("%q comes back as %q", name, got)
			}
		}
	})
}
