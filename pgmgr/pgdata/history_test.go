package pgdata

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// FuzzTimelineHistory checks that the timelines of an accepted history ascend, and that it is read the same after it is
// written again.
func FuzzTimelineHistory(f *testing.F) {
	f.Add("1\t0/3000000\tno recovery target specified\n\n# x\n2 FFFFFFFF/1\n")
	f.Fuzz(func(t *testing.T, content string) {
		l, err := ParseHistory(content)
		if err != nil {
			return
		}
		var written strings.Builder
		for i, h := range l {
			if fork, ok := l.ForkOf(h.Timeline); !ok || fork != h.LSN || len(l.Before(h.Timeline)) != i {
				t.Errorf("timeline %d is out of place in %v", h.Timeline, l)
			}
			fmt.Fprintf(&written, "%d\t%s\t%s\n", h.Timeline, h.LSN, h.Reason)
		}
		if again, err := ParseHistory(written.String()); err != nil || !slices.Equal(l, again) {
			t.Errorf("%v is read again as %v: %v", l, again, err)
		}
	})
}

func TestParseHistory(t *testing.T) {
	t.Parallel()
	l, err := ParseHistory("1\t0/5045748\tno recovery target specified\n\n2\t0/6000000\tbefore 2000-01-01\n")
	if err != nil || len(l) != 2 || l[0].LSN != 0x5045748 || l[1].Timeline != 2 || l[0].Reason != "no recovery target specified" {
		t.Fatalf("parsed %+v, %v", l, err)
	}
	if at, ok := l.ForkOf(2); !ok || at != 0x6000000 {
		t.Errorf("fork of 2: %s %t", at, ok)
	}
	if _, ok := l.ForkOf(3); ok {
		t.Error("3 is an ancestor")
	}
	if b := l.Before(2); len(b) != 1 || len(l.Before(9)) != 2 || len(l.Before(1)) != 0 {
		t.Errorf("before: %v", b)
	}
	for _, bad := range []string{"x\t0/1\n", "1\n", "2\t0/1\n1\t0/2\n", "1\tzero\n"} {
		if l, err := ParseHistory(bad); err == nil {
			t.Errorf("%q was parsed as %v", bad, l)
		}
	}
}
