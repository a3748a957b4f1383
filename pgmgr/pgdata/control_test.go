package pgdata

import (
	"errors"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestParseControlDataWantsEveryField(t *testing.T) {
	t.Parallel()
	if _, err := ParseControl("Database cluster state: shut down\n"); err == nil {
		t.Error("half of the output was accepted")
	}
	for _, word := range []string{"WARNING", "pg_controldata: warning"} {
		if _, err := ParseControl(word +
			": Calculated CRC checksum does not match value stored in file.\n"); !errors.Is(err, ErrTornControl) {
			t.Errorf("%s of a torn file gives %v", word, err)
		}
	}
}

func TestARestoredBackupIsNotTakenForTheBeginningOfHistory(t *testing.T) {
	t.Parallel()
	out := "Database system identifier: 1\nDatabase cluster state: in production\nLatest checkpoint location: 0/DEAD\n" +
		"Latest checkpoint's REDO location: 0/23000028\nMinimum recovery ending location: 0/0\nBackup start location: 0/0\n" +
		"Time of latest checkpoint: Tue Jan  5 11:23:41 2027\nwal_log_hints setting: on\n"
	for _, name := range []string{
		"Latest checkpoint's TimeLineID", "Min recovery ending loc's timeline", "max_connections setting", "max_worker_processes setting",
		"max_wal_senders setting", "max_prepared_xacts setting", "max_locks_per_xact setting", "Data page checksum version",
		"WAL block size", "Bytes per WAL segment",
	} {
		out += name + ": 8192\n"
	}
	if c, err := ParseControl(out); err != nil || c.CheckpointLSN != 0x23000028 || c.ShutdownAt != 0 {
		t.Errorf("got %+v and %v", c, err)
	}
}

func TestRecordEnd(t *testing.T) {
	t.Parallel()
	c := Control{WALBlockSize: 8192, WALSegmentSize: 16 << 20}
	for _, r := range []struct {
		start events.LSN
		total uint64
		want  events.LSN
	}{
		{0x50456D0, 114, 0x5045748},           // inside a page
		{0x5000028, 114, 0x50000A0},           // right behind a segment's long header
		{0x5001F88, 120, 0x5002000},           // fills its page: ends at the page's end
		{0x5001FF8, 114, 0x5002018 + 112},     // 8 bytes here, 106 behind a short header
		{0x5FFFFF8, 114, 0x6000028 + 112},     // the rest behind a long header
		{0x5001FF8, 8192 + 8, 0x5004018 + 24}, // over three pages
	} {
		if got := c.RecordEnd(r.start, r.total); got != r.want {
			t.Errorf("record of %d bytes at %s ends at %s, want %s", r.total, r.start, got, r.want)
		}
	}
	if got := c.WALFile(2, 0x1_0300_0000); got != "000000020000000100000003" {
		t.Errorf("segment %s", got)
	}
}
