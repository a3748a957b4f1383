package pgmgr

import (
	"errors"
	"regexp"
	"testing"
)

func TestOnlyKnownMessagesBlameTheData(t *testing.T) {
	const unread = "\npg_rewind: error: could not find previous WAL record at 0/2000100"
	for _, c := range []struct {
		output  string
		reasons *regexp.Regexp
		want    bool
	}{
		{`could not open file "pg_wal/000000010000000000000002": No such file or directory` + unread, cannotRewind, true},
		{`could not open file "pg_wal/000000010000000000000002": Permission denied` + unread, cannotRewind, false},
		{"ERROR:  permission denied for function pg_read_binary_file", cannotRewind, false},
		{"server closed the connection unexpectedly", cannotRewind, false},
		{"unrecognized option '--config-file'", cannotRewind, false},
		{"PANIC:  could not locate a valid checkpoint record", cannotRecover, true},
		{"FATAL:  could not extend file: No space left on device\nCONTEXT:  WAL redo at 0/3000060", cannotRecover, false},
		{`FATAL:  2 invalid pages among blocks 0..3 of relation "base/1/1259"`, cannotRecover, true},
		{"FATAL:  could not open file: No such file\nDETAIL:  Could not access commit status of transaction 700.", cannotRecover, true},
		{"FATAL:  could not open file: Permission denied\nDETAIL:  Could not access commit status of transaction 700.", cannotRecover, false},
		{"FATAL:  could not create any TCP/IP sockets", cannotRecover, false},
	} {
		if got := errors.Is(blameData(errors.New("it failed"), c.output, c.reasons), ErrUnusable); got != c.want {
			t.Errorf("%q blames the data: %t", c.output, got)
		}
	}
}
