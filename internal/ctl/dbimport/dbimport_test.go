package dbimport

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The command is tested with real servers in chaos/e2e/imports.

func TestASourceIsAURIWithoutAPassword(t *testing.T) {
	variables := map[string]string{"PGSSLMODE": "require", "PGPASSWORD": "hush"}
	for uri, want := range map[string]string{
		"postgresql://a@h/d":                            "dbname='d' host='h' port='5432' sslmode='require' user='a'",
		"postgres://a%27b@h:7/d?sslmode=verify-full":    `dbname='d' host='h' port='7' sslmode='verify-full' user='a\'b'`,
		"postgresql://a:hush@h/d":                       "leave out the password",
		"postgresql://a@h/d?password=hush":              "leave out the password",
		"postgresql://a@h/d?sslpassword=hush":           "only the parameters",
		"postgresql://a:hush%@h/d":                      "must be a URI",
		"host=h user=a dbname=d password=hush":          "must be a URI",
		"postgresql://h/d":                              "must be a URI",
		"postgresql://a@h,other/d":                      "one host",
		"postgresql://a@h/d?options=-crow_security%3D1": "only the parameters",
	} {
		s, err := parseSource(uri, func(name string) string { return variables[name] })
		got := conninfo(s.params)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: %s; want %s", uri, got, want)
		}
	}
}

func TestAnInterruptionRepeatsOnlyABoundedPart(t *testing.T) {
	for _, c := range []struct {
		sizes []int64
		small int
	}{
		{nil, 0}, {[]int64{0, smallTable}, 2}, {[]int64{1, smallTable + 1, 1 << 40}, 1},
		{slices.Repeat([]int64{smallTable}, 100), smallTables / smallTable},
	} {
		var tables []table
		for _, size := range c.sizes {
			tables = append(tables, table{bytes: size})
		}
		if small, large := split(tables); len(small) != c.small || len(large) != len(tables)-c.small {
			t.Errorf("%v: %d small and %d large tables; want %d small ones", c.sizes, len(small), len(large), c.small)
		}
	}
}

func TestTooLittleRoomIsRefused(t *testing.T) {
	for free, want := range map[int64][2]int{99: {1, 0}, 100: {0, 1}, 199: {0, 1}, 200: {0, 0}} {
		p := plan{bytes: 100}
		p.compareRoom("/data", free)
		if [2]int{len(p.problems), len(p.warnings)} != want {
			t.Errorf("%d free: %v, %v", free, p.problems, p.warnings)
		}
	}
}

func TestAStallIsToldFromSlowWork(t *testing.T) {
	one := []string{"t"}
	flicker := func(second int) string { return map[bool]string{true: strings.Repeat("1", second+1)}[second%5 == 0] }
	for name, c := range map[string]struct {
		at      func(second int) look
		stalled bool
	}{
		"a long transaction":          {func(int) look { return look{applier: "1", errors: 7} }, false},
		"a long copy":                 {func(int) look { return look{applier: "1", copiers: "2", pending: one} }, false},
		"a late start":                {func(s int) look { return look{applier: map[bool]string{true: "1"}[s > 10]} }, false},
		"many short copies":           {func(s int) look { return look{applier: "1", pending: make([]string, 100-s)} }, false},
		"an applier that is behind":   {func(int) look { return look{applier: "1", behind: 1 << 30, pending: one} }, false},
		"no applier":                  {func(int) look { return look{} }, true},
		"an applier that fails":       {func(s int) look { return look{applier: flicker(s)} }, true},
		"a copier that fails":         {func(s int) look { return look{applier: "1", copiers: flicker(s), pending: one} }, true},
		"a copier that fails slowly":  {func(s int) look { return look{applier: "1", copiers: "2", pending: one, errors: int64(s / 10)} }, true},
		"no free worker for the copy": {func(int) look { return look{applier: "1", pending: one} }, true},
	} {
		var watch stallWatch
		stalled := false
		for second := range 60 {
			stalled = watch.stalled(c.at(second), time.Unix(int64(1000+second), 0)) || stalled
		}
		if stalled != c.stalled {
			t.Errorf("%s: stalled: %t", name, stalled)
		}
	}
}

func TestTheWorkersErrorIsFoundAmongOthers(t *testing.T) {
	const log = `03:00:00 [11] ERROR:  duplicate key
03:00:00 [1] LOG:  background worker "logical replication worker" (PID 11) exited with exit code 1
03:00:05 [12] ERROR:  duplicate key
03:00:05 [120] ERROR:  an application's
03:00:05 [1] LOG:  background worker "logical replication apply worker" (PID 12) exited with exit code 1
03:00:06 [121] ERROR:  another one
`
	for text, want := range map[string]string{log: "03:00:00 [11] ERROR:  duplicate key", "03:00:06 [121] ERROR:  another one": "", "": ""} {
		if got := workerError(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAStoredSettingIsSetAsItWas(t *testing.T) {
	for _, c := range [][3]string{
		{"search_path", `"$user", "a, ""b'", public`, `'$user', 'a, "b''', 'public'`},
		{"search_path", `""`, `''`},
		{"DateStyle", `ISO, DMY`, `'ISO, DMY'`},
	} {
		if got := settingValue(c[0], c[1]); got != c[2] {
			t.Errorf("%s = %s: %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestSchemasDifferByWhatIsNewChangedOrGone(t *testing.T) {
	got := fingerprint{"a": "1", "b": "2", "c": "3"}.changesSince(fingerprint{"a": "1", "b": "9", "d": "4"})
	if want := []string{"b (changed)", "c (new)", "d (gone)"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
