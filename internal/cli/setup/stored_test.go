package setup_test

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/provision/plan"
)

// storedBy0eb5a2f returns the admins of a cluster and of its standby cluster. The first has every kind of setting in its
// cluster.yml, and is in round 2 of a rotation. The sample's authority and secrets protect nothing.
func storedBy0eb5a2f(t *testing.T) (a, dr *admin) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../provision/testdata/0eb5a2f")); err != nil {
		t.Fatal(err)
	}
	a = &admin{T: t, dir: filepath.Join(dir, "shop")}
	a.now = a.bundleOf("pg1").Made.Add(time.Hour)
	return a, &admin{T: t, dir: a.dir + "-dr", now: a.now}
}

func TestThePlansOf0eb5a2fOpenWhole(t *testing.T) {
	a, dr := storedBy0eb5a2f(t)
	before := a.files()
	said := a.init("shop") + dr.init("shop-dr")
	if !maps.Equal(before, a.files()) {
		t.Errorf("a run without options has changed something: %s", said)
	}
	a.init("shop pg5=10.0.0.15") // which rewrites cluster.yml
	all := strings.Join(slices.Collect(maps.Values(a.rendered("pg1", facts))), "")
	for _, setting := range []string{
		`shared_buffers: "64MB"`, `work_mem: "8MB"`, "%m [%p] ", "10.8.0.0/16 reject", "reports 10.9.0.0/16", "noloadbalance:", "clonefrom:",
		`max_age: "100h"`, "repo1-retention-full=30", "exclude=junk/\nexclude=more/", "OnCalendar=Wed 03:00", "RandomizedDelaySec=10min",
	} {
		if !strings.Contains(all, setting) {
			t.Errorf("the member's files lack %q:\n%s", setting, all)
		}
	}
}

func TestARotationOf0eb5a2fGoesOnOrBack(t *testing.T) {
	for round, roots := range map[string]int{"1": 2, "3": 1} {
		a, _ := storedBy0eb5a2f(t)
		was := a.bundleOf("pg1")
		a.init("shop --rotate " + round)
		now := a.bundleOf("pg1")
		_, err := plan.VerifyCert(now.Files[plan.CAFile], was.Files[plan.CertFile], was.Files[plan.KeyFile], a.now)
		if err != nil || bytes.Count(now.Files[plan.CAFile], []byte("BEGIN")) != roots {
			t.Errorf("round %s has these authorities (%v):\n%s", round, err, now.Files[plan.CAFile])
		}
		old, s := was.Secrets, now.Secrets
		back := s.Raft == old.RaftAccepted && s.RaftAccepted == old.Raft && s.REST == old.REST
		on := s.Raft == old.Raft && s.RaftAccepted == "" && s.REST != old.REST
		if back != (round == "1") || on != (round == "3") {
			t.Errorf("round %s has the passwords %+v, after %+v", round, s, old)
		}
	}
}
