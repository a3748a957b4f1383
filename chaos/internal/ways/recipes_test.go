package ways

import (
	"os"
	"strings"
	"testing"
)

func TestTheManualHasARecipeForEveryWay(t *testing.T) {
	page, err := os.ReadFile(ManualFiles("../../..")[0])
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range All() {
		r, err := recipeOf(string(page), w)
		if err != nil {
			t.Error(err)
			continue
		}
		var file string
		switch w {
		case HAProxy:
			file, err = r.haproxy(make([]member, 3))
		case PgBouncer:
			file, err = r.pgbouncer("dir")
		case VirtualIP:
			file, err = r.callbacks("script")
		case Router, Pool, MultiHost:
		}
		if err != nil {
			t.Error(err)
		}
		for _, left := range []string{"10.0.0.", "/etc/", "/var/", "$"} {
			if strings.Contains(r.libpq+file, left) {
				t.Errorf("%s: %q is not adapted in %s\n%s", w, left, r.libpq, file)
			}
		}
		if (w == MultiHost || w == VirtualIP) && !userTimeout.MatchString(r.libpq) {
			t.Errorf("%s: nothing ends a session on a silent host: %s", w, r.libpq)
		}
	}
}
