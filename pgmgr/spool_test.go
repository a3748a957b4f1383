package pgmgr

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Timeline 1 ends within segment 5, timeline 2 began and ended within it, and timeline 3 was abandoned.
func TestOnlyTheSurvivingHistoryIsNamed(t *testing.T) {
	const mb = 1 << 20
	h := walHistory{timeline: 4, size: mb, lineage: pgdata.Lineage{{Timeline: 1, LSN: 5*mb + 100}, {Timeline: 2, LSN: 5*mb + 900}}}
	for at, want := range map[events.LSN]string{5*mb - 1: "000000010000000000000004", 5 * mb: "000000040000000000000005"} {
		if got := h.segment(at); got != want {
			t.Errorf("%s is in %s, not %s", at, want, got)
		}
	}
	if got := h.within(events.Archived{Timeline: 3, From: mb, To: 9 * mb}); got != (events.Archived{}) {
		t.Errorf("a timeline that was given up tells of %+v", got)
	}
	known := h.within(events.Archived{Timeline: 1, From: 2 * mb, To: 9 * mb}) // its primary went on beyond the fork
	for name, want := range map[string]bool{
		"000000010000000000000001": false, "000000010000000000000002": true, "000000010000000000000004": true,
		"000000010000000000000005": false, "000000040000000000000005": false, "000000030000000000000004": false,
		"00000002.history": false, "000000010000000000000004.partial": false,
	} {
		if h.covers(known, name) != want {
			t.Errorf("%s is known to be archived: %t", name, !want)
		}
	}
}

func TestOnlyTheBeginningOfTheSameFileIsCompleted(t *testing.T) {
	segment := bytes.Repeat([]byte("0123456789"), 1000)
	for name, c := range map[string]struct{ before, after []byte }{
		"empty": {[]byte{}, segment}, "cut off": {segment[:4321], segment}, "another": {[]byte("9876"), []byte("9876")},
	} {
		ours, theirs := filepath.Join(t.TempDir(), "ours"), filepath.Join(t.TempDir(), "theirs")
		for path, content := range map[string][]byte{ours: segment, theirs: c.before} {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		completeCopy(ours, theirs)
		if got, _ := os.ReadFile(theirs); !bytes.Equal(got, c.after) || sameWALFile(ours, theirs) != bytes.Equal(got, segment) {
			t.Errorf("%s: it has %d bytes, and counts as the same: %t", name, len(got), sameWALFile(ours, theirs))
		}
	}
}

func TestTheArchivesPathIsTakenFromARefusalOnly(t *testing.T) {
	for command, want := range map[string]string{
		"test ! -f /a/%f && cp %p /a/%f":                    "/a/%f",
		`sleep 1; [ ! -e "/a/%f.gz" ] && gzip < %p > /a/%f`: "/a/%f.gz",
		"ssh far test ! -f /a/%f && scp %p far:/a/%f":       "",
		"cp %p /staging/%f && upload /staging/%f":           "",
	} {
		if got := append(noOverwriteTest.FindStringSubmatch(command), "", "")[1]; got != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
}
