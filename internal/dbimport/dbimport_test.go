package dbimport

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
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
		s, err := ParseSource(uri, func(name string) string { return variables[name] })
		got := conninfo(s.params)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: %s; want %s", uri, got, want)
		}
	}
}

func TestOnlySmallTablesShareATransaction(t *testing.T) {
	for _, c := range []struct {
		sizes []int64
		want  []int
	}{
		{nil, nil}, {[]int64{1 << 40, smallTable + 1, 1, 0}, []int{1, 1, 2}}, {slices.Repeat([]int64{8192}, 250), []int{100, 100, 50}},
		{slices.Repeat([]int64{smallTable / 2}, 3), []int{2, 1}},
	} {
		var tables []table
		for _, size := range c.sizes {
			tables = append(tables, table{bytes: size})
		}
		var got []int
		for _, batch := range batches(tables) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v: batches of %v; want %v", c.sizes, got, c.want)
		}
	}
}

func TestRangesLeaveNoGap(t *testing.T) {
	for pages, want := range map[int64]string{
		2*rangePages - 1: "",
		100000:           "WHERE ctid >= '(0,0)' AND ctid < '(33333,0)'WHERE ctid >= '(33333,0)' AND ctid < '(66666,0)'WHERE ctid >= '(66666,0)'",
	} {
		var got string
		for _, part := range (table{pages: pages}).ranges(8) {
			got += part.filter
		}
		if got != want {
			t.Errorf("%d pages: %s", pages, got)
		}
	}
}

func TestOwnersAreCorrectedFirstAndGrantsLast(t *testing.T) {
	theirs := map[string]right{"GRANT a": {undo: "REVOKE a"}, "ALTER b": {}, "REVOKE c": {undo: "GRANT c"}, "GRANT same": {undo: "x"}}
	ours := map[string]right{"GRANT d": {undo: "REVOKE d"}, "ALTER other": {}, "GRANT same": {undo: "x"}}
	if got, _ := corrections(theirs, ours); !slices.Equal(got, []string{"ALTER b", "REVOKE c", "REVOKE d", "GRANT a"}) {
		t.Error(got)
	}
}

func TestTheProofAdmitsGrantsThatWereLeftOut(t *testing.T) {
	if text := (&proof{rightsLeftOut: 2}).String(); strings.Contains(text, "all owners") || !strings.Contains(text, "except 2") {
		t.Error(text)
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
	flicker := func(second int) string { return map[bool]string{true: strings.Repeat("1", second+1)}[second%5 == 0] }
	for name, c := range map[string]struct {
		at      func(second int) look
		stalled bool
	}{
		"a long transaction":    {func(int) look { return look{applier: "1", errors: 7} }, false},
		"a late start":          {func(s int) look { return look{applier: map[bool]string{true: "1"}[s > 10]} }, false},
		"no applier":            {func(int) look { return look{} }, true},
		"an applier that fails": {func(s int) look { return look{applier: flicker(s)} }, true},
		"one that fails slowly": {func(s int) look { return look{applier: "1", errors: int64(s / 10)} }, true},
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
	got := fingerprint{"a": "1", "b": "2", "c": "3", "type pg_temp_3.e": "5"}.changesSince(fingerprint{"a": "1", "b": "9", "d": "4"})
	if want := []string{"b (changed)", "c (new)", "d (gone)"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// jobWithTools returns a job whose bin_dir and PATH each have a pg_dump. Other users can change what is below the temporary directory.
func jobWithTools(t *testing.T) (j *job, binDir, inPath string) {
	t.Helper()
	binDir, inPath = t.TempDir(), t.TempDir()
	for _, dir := range []string{binDir, inPath} {
		if err := errors.Join(os.Chmod(dir, 0o777), os.WriteFile(dir+"/pg_dump", nil, 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	j = &job{app: &session.App{Env: session.Env{Environ: []string{"PATH=" + inPath}}}, session: &session.Session{Config: &config.Config{}}}
	j.session.Config.Postgres.BinDir = binDir
	return j, binDir, inPath
}

func TestAToolIsFromBinDirUnlessRootCannotTrustThat(t *testing.T) {
	j, want, inPath := jobWithTools(t)
	if os.Geteuid() == 0 {
		want = inPath
	}
	if cmd, err := j.tool(t.Context(), "pg_dump", nil); err != nil || cmd.Path != want+"/pg_dump" {
		t.Errorf("%v, %v; want it in %s", cmd, err, want)
	}
}

func TestThePasswordStaysOutOfTheProcessList(t *testing.T) {
	j, _, _ := jobWithTools(t)
	cmd, err := j.tool(t.Context(), "pg_dump", pgclient.Params{"host": "h", "password": "hush", "sslpassword": "hush"})
	if err != nil {
		t.Fatal(err)
	}
	line := cmd.String()
	if strings.Contains(line, "hush") || !strings.Contains(line, "host='h'") || !slices.Contains(cmd.Env, "PGPASSWORD=hush") {
		t.Errorf("%s, with %q", line, cmd.Env)
	}
}

func TestASourceThatAnswersIsNotGone(t *testing.T) {
	refusing := func(code string) func(net.Conn) {
		return func(c net.Conn) {
			message, _ := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: code}).Encode(nil) // it is short
			_, _ = c.Write(message)
		}
	}
	for name, c := range map[string]struct {
		sslmode string
		serve   func(net.Conn)
		gone    bool
	}{
		"a wrong password":         {"disable", refusing("28P01"), false},
		"a restart":                {"disable", refusing("57P03"), false},
		"too many sessions":        {"disable", refusing("53300"), false},
		"no TLS":                   {"require", func(c net.Conn) { _, _ = c.Write([]byte("N")) }, false},
		"a proxy without a server": {"disable", func(net.Conn) {}, true},
		"silence":                  {"disable", func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }, true},
		"a closed port":            {"prefer", nil, true},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if c.serve == nil {
			_ = l.Close()
		}
		go func() {
			for peer, err := l.Accept(); err == nil; peer, err = l.Accept() {
				_, _ = peer.Read(make([]byte, 4096))
				c.serve(peer)
				_ = peer.Close()
			}
		}()
		j := job{app: &session.App{Env: session.Env{Err: io.Discard}}, Force: true}
		j.from, _ = ParseSource("postgresql://a@"+l.Addr().String()+"/d?sslmode="+c.sslmode, func(string) string { return "" }) // it is valid
		j.from.password = "hush"
		within := map[bool]time.Duration{true: 100 * time.Millisecond, false: time.Minute}[name == "silence"]
		ctx, cancel := context.WithTimeout(t.Context(), within)
		cause := j.connectSide(ctx)
		if err := j.askWithoutSource(t.Context(), cause, "Go on?"); cause == nil || (err == nil) != c.gone {
			t.Errorf("%s: after %v: %v", name, cause, err)
		}
		cancel()
		_ = l.Close()
	}
}
