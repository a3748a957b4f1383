package servertest

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr"
)

func TestOnlyTheServersOwnBackupLabelIsSetAside(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	label := a.Config().DataPath(pgmgr.BackupLabel)
	version, err := a.ServerVersion(a.ctx())
	a.must("find the version", err)
	const text = "START WAL LOCATION: 0/2000028 (file 000000010000000000000002)\nCHECKPOINT LOCATION: 0/2000060\n" +
		"BACKUP METHOD: pg_start_backup\nBACKUP FROM: primary\nLABEL: x\n"
	begin := func() {
		if version < 150000 {
			a.sql("SELECT pg_start_backup('x', true)")
		} else { // it has no exclusive backups
			a.must("write the label", os.WriteFile(label, []byte(text), 0o600))
		}
	}
	for _, observed := range []bool{true, false} {
		id := a.observe().Data.ID
		begin()
		if observed && a.observe().Data.Restored {
			t.Error("a running primary counts as a restored backup")
		}
		a.kill()
		if observed {
			a.Label.Noted = "" // the agent was restarted too
		}
		if d := a.observe().Data; d.Restored || d.ID != id {
			t.Errorf("after the crash: %+v", d)
		}
		a.must("check the identity", a.MustHaveIdentity(id))
		a.startPrimary()
	}

	a.observe()
	a.kill()
	refused := func(what string, err error) {
		t.Helper()
		a.must(what, err)
		if !a.observe().Data.Restored {
			t.Errorf("%s lost its label", what)
		}
		a.wantClass(what, a.Start(a.ctx(), pgmgr.StartOptions{Grant: longGrant()}), pgmgr.ErrRefused)
		a.must("remove the label", os.Remove(label))
	}
	restore := func() error { return os.WriteFile(label, []byte(text), 0o600) }
	later := time.Now().Add(time.Second)
	refused("a copy of only the files that differ", errors.Join(restore(), os.Chtimes(label, time.Time{}, later)))
	refused("a copy with its times", errors.Join(restore(), os.Chtimes(label, time.Time{}, time.Now().Add(-time.Minute))))
	refused("a copy without", errors.Join(restore(), os.Chtimes(a.Config().DataPath("PG_VERSION"), time.Time{}, time.Now())))
}
