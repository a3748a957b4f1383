package pgmgr

import (
	"testing"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestAUsersTextMovesNoRecord(t *testing.T) {
	const line = `rmgr: XLOG len (rec/tot): 98/ 98, tx: 0, lsn: 0/03000028, prev 0/02000100, desc: RESTORE_POINT x lsn: 0/28, desc: SWITCH`
	r, err := parseWALRecord(line, pgdata.Control{WALBlockSize: 8192, WALSegmentSize: 1 << 24})
	if err != nil || r != (walRecord{Start: 0x3000028, End: 0x3000090}) {
		t.Errorf("read %+v (%v)", r, err)
	}
}
