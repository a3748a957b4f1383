package install

import (
	"errors"
	"testing"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
)

func TestPgBouncersVersionIsRead(t *testing.T) {
	for said, want := range map[string]int{
		"PgBouncer 1.18.0\nlibevent 2.1.12-stable\n": 18, "PgBouncer 1.21.0": 21, "pgbouncer version 1.9.0\n": 9,
		"PgBouncer 2.0": 1000, "usage": 0,
	} {
		if _, minor := pgBouncerVersion(said); minor != want {
			t.Errorf("%q: %d", said, minor)
		}
	}
}

func TestAStandbysAnswerIsNotTakenForThePrimarys(t *testing.T) {
	for recovering, want := range map[bool]error{false: nil, true: errStandby} {
		dir := t.TempDir()
		fakepg.Server{Recovering: recovering}.Listen(t, dir)
		config, err := pgclient.Params{"host": dir, "port": "5432", "user": "shop"}.Config()
		if err == nil {
			err = tryQuery(t.Context(), config)
		}
		if !errors.Is(err, want) {
			t.Errorf("in recovery: %v, and the result is %v", recovering, err)
		}
	}
}

// A restored member's file lacks the application's password, from which the sidecars' follows.
func TestAnEditedFileGetsTheSidecarsNewPassword(t *testing.T) {
	m := newMember(t)
	r, err := readRecord(m.tree)
	m.expect(err)
	r.Host.Facts.Restore, m.Cluster.Pool = true, true
	m.expect(r.save(m.tree))
	_, err = m.rejoin()
	m.expect(err)
	m.edit(plan.MemberFile, "shared_buffers: 6025MB", "shared_buffers: 1GB")
	before := m.read(plan.MemberFile)
	m.Secrets.Application = "second"
	if _, err = m.rejoin(); err != nil || m.read(plan.MemberFile) == before {
		t.Fatalf("%v:\n%s", err, before)
	}
	m.has(plan.MemberFile, "shared_buffers: 1GB", "sidecar_password")
}
