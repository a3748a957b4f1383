package install

import (
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
)

func TestARestoreIsRefusedWhileAFormerMemberAnswers(t *testing.T) {
	for status, refused := range map[string]bool{
		`{"state":"running","role":"primary","database_system_identifier":"7","patroni":{"scope":"shop"}}`:  true,
		`{"state":"stopped","role":"replica","database_system_identifier":"7","patroni":{"scope":"shop"}}`:  true,
		`{"state":"running","role":"primary","database_system_identifier":"7","patroni":{"scope":"drill"}}`: false,
		`{"state":"stopped","role":"uninitialized","patroni":{"scope":"shop"}}`:                             false,
	} {
		member := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, status) }))
		defer member.Close()
		address := member.Listener.Addr().String()
		byBackup, byPlan := &join{Restore: true}, &join{Restore: true, Former: []string{address}}
		byBackup.repository.latest.Annotation = map[string]string{plan.MembersAnnotation: url.QueryEscape(address)}
		for _, j := range []*join{byBackup, byPlan} {
			j.Cluster.Name = "shop"
			if err := j.checkLost(t.Context()); (err != nil) != refused || refused && !strings.Contains(err.Error(), "--clone-of shop") {
				t.Errorf("%s: %v", status, err)
			}
		}
	}
}

func TestARestoreIsRefusedWhileAMembersPortIsOpenAndGivesNoStatus(t *testing.T) {
	hangs := orPanic(net.Listen("tcp", "127.0.0.1:0"))
	defer hangs.Close()
	fails := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "busy", http.StatusServiceUnavailable)
	}))
	defer fails.Close()
	gone := orPanic(net.Listen("tcp", "127.0.0.1:0"))
	_ = gone.Close()
	for l, refused := range map[net.Listener]bool{hangs: true, fails.Listener: true, gone: false} {
		err := CheckLost(t.Context(), plan.Cluster{Name: "shop"}, []string{l.Addr().String()})
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "may still run at "+l.Addr().String()) {
			t.Errorf("to be refused: %t, got %v", refused, err)
		}
	}

	j := &join{Restore: true, For: "pg1"} // that host has stayed in the plan
	j.Cluster.Hosts, j.Cluster.Ports.REST = []plan.Host{{Name: "pg2", Address: "127.0.0.1"}}, hangs.Addr().(*net.TCPAddr).Port
	j.peers = orPanic(j.askPeers(t.Context()))
	if err := j.checkLost(t.Context()); err == nil || !strings.Contains(err.Error(), "may still run") {
		t.Errorf("a planned member hangs: %v", err)
	}
}

func TestARestoreWaitsOnlyForAnArchiveThatMayStillGrow(t *testing.T) {
	const never, s = time.Hour, time.Second
	info := func(segment int) string {
		return fmt.Sprintf(`[{"name":"shop","db":[{"id":1,"version":"15"}],"backup":[{"database":{"id":1}}],
"archive":[{"database":{"id":1},"max":"0000000100000000%08X"}]}]`, segment)
	}
	for name, c := range map[string]struct {
		age, next, takes time.Duration
		grows, fails     bool
		unlisted, away   bool
	}{
		"lost long ago":        {age: time.Hour, next: never},
		"lost just now":        {age: 20 * s, next: never, takes: 50 * s},
		"a clock is ahead":     {age: -time.Hour, next: never, takes: 70 * s},
		"it writes":            {age: 20 * s, next: 40 * s, takes: 40 * s, grows: true},
		"it has just written":  {age: 71 * s, grows: true},
		"the time is unknown":  {unlisted: true, next: 40 * s, takes: 40 * s, grows: true},
		"the share goes away":  {age: 20 * s, next: 10 * s, takes: 10 * s, away: true, fails: true},
		"the repository fails": {age: 20 * s, next: 10 * s, takes: 10 * s, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			j, begun := &join{app: session.New(session.Env{Out: io.Discard})}, time.Now()
			j.repository, _ = parseInfo([]byte(info(3)))
			sign, err := j.growth(t.Context(), func(args ...string) (string, error) {
				switch {
				case args[0] == "repo-ls" && c.unlisted:
					return "{}", nil
				case args[0] == "repo-ls" && args[1] == "archive/shop/15-1/0000000100000000":
					return fmt.Sprintf(`{"000000010000000000000003-a1.gz":{"time":%d}}`, begun.Add(-c.age).Unix()), nil
				case time.Since(begun) < c.next:
					return info(3), nil
				case c.away:
					return `[{"name":"shop","status":{"code":1}}]`, nil
				case c.fails:
					return "", fs.ErrPermission
				}
				return info(4), nil
			})
			if (sign != "") != c.grows || (err != nil) != c.fails || time.Since(begun) != c.takes {
				t.Errorf("%s: %q and %v after %s", name, sign, err, time.Since(begun))
			}
		})
	}
}

func TestTheWaitForTheArchiveFollowsThePlan(t *testing.T) {
	for value, want := range map[string]time.Duration{"0": 70, "120": 130, "5min": 310, "2 min": 130, "1h": 910, "soon": 70} {
		j := new(join)
		j.Cluster.PostgreSQL.Parameters = plan.Values{{Name: "archive_timeout", Text: value}}
		if got := j.quietArchive(); got != want*time.Second {
			t.Errorf("%s: %s", value, got)
		}
	}
}
