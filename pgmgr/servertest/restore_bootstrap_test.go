package servertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestABootstrapWithATargetIsCheckedLikeARestore(t *testing.T) {
	testset.OnlyAll(t)
	p, b := backedUp(t)
	p.nextSecond()
	p.sql("CREATE TABLE diary (letter text)")
	d := &diary{node: p}
	var times, segments []string
	for _, letter := range []string{"a", "b", "c"} {
		at, lsn := d.write(letter)
		times, segments = append(times, at), append(segments, p.sql("SELECT pg_walfile_name('"+lsn+"')"))
		p.archiveSettles()
	}
	// want is the restored diary, or a part of the error.
	create := func(to events.RestoreOptions, check, want string) {
		t.Helper()
		n := emptyNode(t, "n")
		n.with(func(c *pgmgr.Config) {
			c.Bootstrap = pgmgr.Method{Name: "source", Command: b.conf(n) + " restore", NoParams: true, KeepRecoveryConf: true}
			c.BootstrapTarget, c.BootstrapCheck = &to, check
		})
		if err := n.Bootstrap(n.ctx()); err != nil {
			if !strings.Contains(want, " ") || !strings.Contains(err.Error(), want) || n.Config().DataVersion() != 0 {
				t.Errorf("%+v: want %q and no data, got %v", to, want, err)
			}
			return
		}
		if got := n.startPrimary().sql(wholeDiary); got != want {
			t.Errorf("%+v: restored %q, want %q", to, got, want)
		}
		wantFinding(t, n.CheckRestore(n.ctx(), events.RestoreOptions{}, true).Problems, "no method is configured")
		n.stop()
	}
	var latest events.RestoreOptions
	create(latest, "true", "abc")
	create(toTime(times[0]), "", "a")
	create(latest, "sh -c 'echo it is in use; false'", "it is in use")
	create(toTime("2020-01-01 00:00:00+00"), "", "not before the target")
	create(toTime(times[2]), "", "later than the last archived commit")
	lost, _ := filepath.Glob(b.repo + "/archive/shop/*/*/" + segments[1] + "*")
	p.must("lose a segment", os.Remove(lost[0]))
	create(latest, "", "lacks segment "+segments[1])

	upgraded := emptyNode(t, "u") // to pgBackRest, another system identifier is an upgrade too
	upgraded.must("bootstrap", upgraded.Bootstrap(upgraded.ctx()))
	shop{node: upgraded, call: b.conf(upgraded)}.backRest("--no-online stanza-upgrade")
	create(latest, "", "from before the cluster's upgrade")
}
