package pgmgr

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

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
		parameterComplaints(dump, map[string]string{"port": "1"})
		c, err := pgdata.ParseControl(control)
		if err != nil {
			return
		}
		name := c.WALFile(c.Timeline(), c.RedoLSN)
		if start, err := pgdata.SegmentStart(name,
			uint64(c.WALSegmentSize)); err != nil || uint64(c.RedoLSN)-start >= uint64(c.WALSegmentSize) {
			t.Errorf("%s is not in segment %s: %v", c.RedoLSN, name, err)
		}
		if r, err := parseWALRecord(dump, c); err == nil && r.End < r.Start && r.Start < 1<<63 {
			t.Errorf("a record from %s to %s", r.Start, r.End)
		}
	})
}
